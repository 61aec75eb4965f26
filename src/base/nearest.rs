//! Suggestions for mistyped names.

/// The candidate that is most similar to `name`, if it is similar enough. A request may have thousands
/// of unknown keys, so the exact distance is computed only for the few candidates with the most bytes
/// in common.
pub fn nearest<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // The counts below are bytes. Topic names have at most 249.
    const LONGEST: usize = 255;
    const NEAR_ENOUGH: f64 = 0.7;
    const COMPARED: usize = 5;
    if name.len() > LONGEST {
        return None;
    }
    let mut own = [0_u8; 256];
    name.bytes().for_each(|byte| own[usize::from(byte)] += 1);
    // No likeness is higher than the share of common bytes.
    let common = |candidate: &str| {
        let (mut left, mut common) = (own, 0);
        for byte in candidate.bytes().map(usize::from) {
            common += left[byte].min(1);
            left[byte] = left[byte].saturating_sub(1);
        }
        f64::from(common) / candidate.len().max(name.chars().count()) as f64
    };
    let mut near: Vec<_> = candidates
        .map(|it| (common(it), it))
        .filter(|(common, _)| *common >= NEAR_ENOUGH)
        .collect();
    near.sort_by(|a, b| a.0.total_cmp(&b.0));
    near.into_iter()
        .rev()
        .take(COMPARED)
        .rev()
        .map(|(_, candidate)| {
            (
                strsim::normalized_damerau_levenshtein(name, candidate),
                candidate,
            )
        })
        .filter(|(likeness, _)| *likeness >= NEAR_ENOUGH)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = ["orders", "payments", "orders-dlq"];
        for (typed, meant) in [
            ("ordres", Some("orders")),
            ("order-dlq", Some("orders-dlq")),
            ("users", None),
            ("", None),
        ] {
            assert_eq!(nearest(typed, names.into_iter()), meant, "{typed}");
        }
    }
}
