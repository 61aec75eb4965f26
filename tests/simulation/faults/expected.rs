//! The violation that a deliberate bug must cause.

/// The forms of its message. Each is a part of the message, in which `*` stands for any text.
#[derive(Clone, Copy, Debug)]
pub struct Expected(pub &'static [&'static str]);

impl Expected {
    pub fn matches(self, violation: &str) -> bool {
        self.0.iter().any(|form| {
            let mut parts = form.split('*');
            let rest = parts.try_fold(violation, |rest, part| Some(rest.split_once(part)?.1));
            rest.is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::known;

    #[test]
    fn all_parts_of_one_form_must_appear_in_order() {
        let expected = Expected(&["record * is missing", "skipped"]);
        assert!(expected.matches("plain-0: record 7 is missing at 3"));
        assert!(expected.matches("a consumer skipped it"));
        assert!(!expected.matches("record 7 is repeated"));
        assert!(!expected.matches("it is missing record 7"));
    }

    #[test]
    fn unrelated_failures_count_for_no_deliberate_bug() {
        let unrelated = [
            "queue-0 on node 1: the share group never got record 7 at 3",
            "the process has ended early: exit status: 1",
            "start: not within 100s: all nodes start: node 2 is starting",
            "start: not within 100s: all clients are served: Settings (), producer of plain-0 ()",
            "step 2, Heal: not within 100s: the cluster heals: the quorum has 2 voters",
            "step 2, Serve: not within 100s: all clients are served: consumer of plain-0 ()",
            "not within 100s: node 1 answers: 127.64.0.1:26000 does not answer Fetch",
        ];
        for (bug, expected, _) in known::plans() {
            assert!(!unrelated.iter().any(|it| expected.matches(it)), "{bug:?}");
        }
    }
}
