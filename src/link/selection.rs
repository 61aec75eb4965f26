//! Which topics and groups a link copies. Pure.

use parking_lot::Mutex;

use klamm_base::metadata::links::Patterns;
use klamm_base::pattern::{Alphabet, Matcher, Pattern};

const MAX_PATTERNS: usize = 1000;

/// Compiled patterns. Each must match a whole name.
pub struct Selection {
    included: Option<Pattern>,
    excluded: Option<Pattern>,
    is_of_topics: bool,
}

impl Selection {
    /// Leaves out names that begin with `__`: each cluster has its own internal topics.
    pub fn of_topics(patterns: &Patterns) -> Result<Self, String> {
        let mut all = patterns.included.iter().chain(&patterns.excluded);
        if let Some(list) = all.find(|it| it.contains(',') && !it.contains('{')) {
            return Err(format!(
                "{list:?} has a comma, and no name of a topic has. Separate patterns with spaces."
            ));
        }
        Self::new(patterns, Alphabet::Ascii, true)
    }

    /// Of topics that are mirrors already. No pattern selects all of them.
    pub fn of_mirrors(patterns: &[String]) -> Result<Self, String> {
        let all = || vec![".*".to_owned()];
        let included = if patterns.is_empty() {
            all()
        } else {
            patterns.to_vec()
        };
        Self::of_topics(&Patterns {
            included,
            excluded: Vec::new(),
        })
    }

    pub fn of_groups(patterns: &Patterns) -> Result<Self, String> {
        Self::new(patterns, Alphabet::Unicode, false)
    }

    fn new(patterns: &Patterns, alphabet: Alphabet, is_of_topics: bool) -> Result<Self, String> {
        Ok(Self {
            included: any_of(&patterns.included, alphabet)?,
            excluded: any_of(&patterns.excluded, alphabet)?,
            is_of_topics,
        })
    }

    /// For the names of one round. Once the patterns have taken too much work, no more names match.
    pub fn test(&self) -> impl Fn(&str) -> bool + Sync {
        let matchers = [&self.included, &self.excluded].map(|it| it.as_ref().map(Pattern::matcher));
        let matchers = Mutex::new(matchers);
        move |name| {
            let matches =
                |it: &mut Option<Matcher<'_>>| it.as_mut().map_or(Ok(false), |it| it.matches(name));
            let [included, excluded] = &mut *matchers.lock();
            !(self.is_of_topics && name.starts_with("__"))
                && matches(included) == Ok(true)
                && matches(excluded) == Ok(false)
        }
    }
}

fn any_of(patterns: &[String], alphabet: Alphabet) -> Result<Option<Pattern>, String> {
    if patterns.len() > MAX_PATTERNS {
        return Err(format!(
            "A link can have {MAX_PATTERNS} patterns of each kind."
        ));
    }
    for pattern in patterns {
        Pattern::measure(pattern, alphabet).map_err(|why| {
            format!("{pattern:?} is no regular expression: {why}. All names match '.*', and those that begin with orders match 'orders.*'.")
        })?;
    }
    let alternatives: Vec<String> = patterns.iter().map(|it| format!("(?s:{it})")).collect();
    let joined = (!patterns.is_empty()).then(|| Pattern::new(&alternatives.join("|"), alphabet));
    joined
        .transpose()
        .map_err(|why| format!("The patterns cannot be used together: {why}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patterns(included: &[&str], excluded: &[&str]) -> Patterns {
        let [included, excluded] =
            [included, excluded].map(|all| all.iter().map(|it| it.to_string()).collect());
        Patterns { included, excluded }
    }

    #[test]
    fn patterns_match_whole_names_and_never_internal_topics() {
        let chosen = patterns(&["a|b", "orders.*", "_.*"], &[".*-tmp"]);
        let names = [
            "a",
            "ab",
            "orders-eu",
            "orders-tmp",
            "my-orders",
            "_schemas",
            "__consumer_offsets",
        ];
        let topics = Selection::of_topics(&chosen).unwrap();
        assert_eq!(
            names.map(topics.test()),
            [true, false, true, false, false, true, false]
        );
        assert!(Selection::of_groups(&chosen).unwrap().test()("__a\ngroup"));
        assert!(Selection::of_topics(&patterns(&["a,b"], &[])).is_err());
        assert!(
            Selection::of_topics(&patterns(&["*"], &[]))
                .err()
                .unwrap()
                .contains("'.*'")
        );
    }
}
