//! Tells a group that keeps rebalancing from one that starts, grows or is deployed. Pure.
//!
//! The number of rebalances cannot do that, because each member of a healthy group causes some. But a
//! deployment replaces each member once. So a new member counts its short-lived predecessors.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::client::Named;
use super::record::owned;
use crate::group::pace::SMALL_GROUP;
use klamm_base::events::{self, Event};
use klamm_base::findings::{ClientName, Finding, Kind};
use klamm_base::time::Mono;
use klamm_base::words::{argument, duration};

/// Twice the default of `max.poll.interval.ms`, after which a slow member leaves.
const SHORT_LIFE: Duration = Duration::from_secs(600);
/// A program that has its group to itself may simply be started again. Only a quick return is a loop.
const QUICK_RETURN: Duration = Duration::from_secs(10);
/// Replacements of one member that are a finding.
const REPLACEMENTS: u32 = 3;
/// Rebalances of unchanged members that are a finding.
const REPETITIONS: u32 = 10;
/// A series of rebalances has ended after this pause, or after twice its usual one.
const PAUSE: Duration = Duration::from_secs(60);
/// Scripts run `klamm consume` many times in a row.
const COMMAND: &str = "klamm-cli";

#[derive(Debug, Default)]
pub struct Churn {
    groups: BTreeMap<StrBytes, History>,
    touched: Vec<Touched>,
}

/// A group whose members may have changed.
#[derive(Debug)]
pub struct Touched {
    pub group: StrBytes,
    is_rebalancing: bool,
}

#[derive(Debug, Default)]
struct History {
    members: BTreeMap<StrBytes, Tenure>,
    /// A member that has left at this time, and has no successor yet.
    vacancy: Option<(Tenure, Mono)>,
    compared_at: Mono,
    /// Rebalances since the members last changed.
    repetitions: Series,
    /// The last member with enough predecessors for a finding.
    restless: Option<Box<Tenure>>,
}

#[derive(Clone, Debug)]
struct Tenure {
    client: ClientName,
    /// The joins of this member and its predecessors.
    joins: Series,
}

#[derive(Clone, Copy, Debug, Default)]
struct Series {
    count: u32,
    first: Mono,
    last: Mono,
}

impl Series {
    fn and(self, now: Mono) -> Self {
        Self {
            count: self.count.saturating_add(1),
            first: if self.count == 0 { now } else { self.first },
            last: now,
        }
    }

    fn continues(&self, now: Mono) -> bool {
        now.since(self.last) < PAUSE.max(self.last.since(self.first) * 2 / self.count.max(1))
    }
}

impl Churn {
    pub fn note_event(&mut self, event: &Event) {
        if let (events::Kind::GroupRebalance | events::Kind::MemberRemoved, Some(group)) =
            (event.kind, &event.group)
        {
            // The request that has caused the event may be noted already.
            self.touched.pop_if(|it| it.group.as_str() == group);
            self.touched.push(Touched {
                group: owned(group),
                is_rebalancing: true,
            });
        }
    }

    /// A classic member that joins or leaves during a rebalance causes no event.
    pub fn note_request(&mut self, group: &str) {
        self.touched.push(Touched {
            group: owned(group),
            is_rebalancing: false,
        });
    }

    pub fn next_touched(&mut self) -> Option<Touched> {
        self.touched.pop()
    }

    pub fn forget(&mut self, group: &StrBytes) {
        self.groups.remove(group);
    }

    pub fn compare<'a>(
        &mut self,
        now: Mono,
        touched: Touched,
        members: impl ExactSizeIterator<Item = Named<'a>>,
    ) {
        let history = self.groups.entry(touched.group).or_default();
        let is_same_size = members.len() == history.members.len();
        let is_early = members.len() > SMALL_GROUP && now.since(history.compared_at).as_secs() == 0;
        if is_early || (is_same_size && !touched.is_rebalancing) {
            return;
        }
        history.compared_at = now;
        let members = members.map(|it| (it.id, it)).collect::<BTreeMap<_, _>>();
        let is_unchanged = history.members.keys().eq(members.keys().copied());
        if !is_unchanged || !history.repetitions.continues(now) {
            history.repetitions = Series::default();
        }
        history.repetitions = history.repetitions.and(now);
        history.remove_absent(now, &members);
        for member in members.into_values() {
            if !history.members.contains_key(member.id) {
                history.add(now, member);
            }
        }
    }

    pub fn finding(&self, now: Mono, group: &StrBytes) -> Option<Finding> {
        let history = self.groups.get(group)?;
        let restless = history
            .restless
            .as_ref()
            .filter(|it| it.joins.continues(now));
        let series = restless.map_or(history.repetitions, |it| it.joins);
        if restless.is_none() && !(series.count > REPETITIONS && series.continues(now)) {
            return None;
        }
        let count = series.count - 1;
        let time = duration(now.since(series.first).as_millis() as i64 + 1000);
        let events = format!(
            "`klamm cluster events --group {}` shows each cause.",
            argument(group, "GROUP")
        );
        let finding = match restless {
            Some(member) => {
                let client = &member.client;
                let cause = format!(
                    "The group keeps rebalancing: a member of {client} has left and joined again {count} times in {time}."
                );
                let advice = format!(
                    "If its work between two polls is slow, raise max.poll.interval.ms or lower max.poll.records. Otherwise find out why it restarts. {events}"
                );
                Finding::new(Kind::RepeatedRebalances, cause, advice).client(client.clone())
            }
            None => {
                let cause = format!(
                    "The group keeps rebalancing: {count} times in {time}, with the same members."
                );
                let advice = format!("Members should subscribe only once. {events}");
                Finding::new(Kind::RepeatedRebalances, cause, advice)
            }
        };
        Some(finding.count(count))
    }
}

impl History {
    fn remove_absent(&mut self, now: Mono, present: &BTreeMap<&StrBytes, Named<'_>>) {
        self.vacancy
            .take_if(|(_, left)| now.since(*left) >= SHORT_LIFE);
        for (_, gone) in self
            .members
            .extract_if(.., |id, _| !present.contains_key(id))
        {
            let longest = self.vacancy.as_ref().map_or(0, |(it, _)| it.joins.count);
            if now.since(gone.joins.last) < SHORT_LIFE && gone.joins.count >= longest {
                self.vacancy = Some((gone, now));
            }
        }
    }

    fn add(&mut self, now: Mono, member: Named<'_>) {
        let client = member.client();
        // Java numbers the consumers of a process.
        let program = |client: &ClientName| client.id.replace(|it: char| it.is_ascii_digit(), "");
        let predecessor = self.vacancy.take().filter(|(gone, left)| {
            let is_loop =
                now.since(*left) < QUICK_RETURN && program(&gone.client) == program(&client);
            !self.members.is_empty() || (is_loop && client.id != COMMAND)
        });
        let earlier = predecessor.map_or(Series::default(), |(gone, _)| gone.joins);
        let tenure = Tenure {
            client,
            joins: earlier.and(now),
        };
        if earlier.count >= REPLACEMENTS {
            self.restless = Some(Box::new(tenure.clone()));
        }
        self.members.insert(member.id.clone(), tenure);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word has the members after one rebalance. Returns whether there is a finding after the last.
    fn is_found(story: &str, seconds_between: u64) -> bool {
        let mut churn = Churn::default();
        let mut now = Mono::ZERO;
        let name = owned("g");
        for members in story.split(' ') {
            now = now + Duration::from_secs(seconds_between);
            let ids = Vec::from_iter(members.matches(char::is_alphabetic).map(owned));
            let members = ids.iter().map(|id| Named {
                id,
                client_id: &name,
                host: &name,
            });
            let touched = Touched {
                group: name.clone(),
                is_rebalancing: true,
            };
            churn.compare(now, touched, members);
        }
        assert_eq!(churn.finding(now + Duration::from_secs(3600), &name), None);
        churn.finding(now, &name).is_some()
    }

    #[test]
    fn starts_and_deployments_are_no_finding() {
        assert!(!is_found(
            "a ab ab abc abc abcd abcd abcde abcde abcdef abcdef abcdefg",
            1
        ));
        assert!(!is_found("abcd bcd bcdA cdA cdAB dAB dABC ABC ABCD", 1));
        assert!(!is_found(
            "abcd abcdA bcdA bcdAB cdAB cdABC dABC dABCD ABCD",
            1
        ));
        assert!(!is_found("ab a ac a ad a ae", 3600));
        assert!(!is_found("a - b - c - d - e", 30));
    }

    #[test]
    fn loops_are_found_at_any_speed() {
        assert!(is_found("ab a ac a ad a ae", 1));
        assert!(is_found("ab a ab a ab a ab", 310));
        assert!(is_found("a - b - c - d", 2));
        assert!(is_found(&["ab"; 11].join(" "), 5));
    }
}
