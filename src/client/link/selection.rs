//! Which topics and groups a link copies. Pure.

use parking_lot::Mutex;

use klamm_base::audit::topic::AUDIT;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_base::metadata::links::Patterns;
use klamm_base::pattern::{Alphabet, Matcher, Pattern};

const MAX_PATTERNS: usize = 1000;
/// Each cluster has its own.
const INTERNAL: [&str; 6] = [
    AUDIT,
    CONSUMER_OFFSETS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
    "__cluster_metadata",
    "__remote_log_metadata",
];
/// Brokers give this prefix to their own topics, but so do some users.
const RESERVED: &str = "__";
/// The end of a name that no real topic or group has.
const UNUSED: &str = "klamm-link-checks-its-rights";

/// Compiled patterns. Each must match a whole name.
pub struct Selection {
    included: Option<Pattern>,
    excluded: Option<Pattern>,
    /// Includes the names with the reserved prefix.
    reserved: Option<Pattern>,
    is_of_topics: bool,
}

impl Selection {
    /// A name that begins with `__` needs a pattern that does, too.
    pub fn of_topics(patterns: &Patterns) -> Result<Self, String> {
        let all = Self::of_all_topics(patterns)?;
        let parts = patterns.included.iter().flat_map(|it| alternatives(it));
        let reserved: Vec<String> = parts
            .filter(|it| it.starts_with(RESERVED))
            .map(str::to_owned)
            .collect();
        Ok(Self {
            reserved: any_of(&reserved, Alphabet::Ascii)?,
            ..all
        })
    }

    pub(super) fn of_all_topics(patterns: &Patterns) -> Result<Self, String> {
        let mut all = patterns.included.iter().chain(&patterns.excluded);
        if let Some(list) = all.find(|it| it.contains(',') && !it.contains('{')) {
            return Err(format!(
                "{list:?} has a comma, but topic names cannot contain commas. Separate patterns with spaces."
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
        Self::of_all_topics(&Patterns {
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
            reserved: any_of(&patterns.included, alphabet)?,
            is_of_topics,
        })
    }

    /// For the names of one round. Once the patterns have taken too much work, no more names match.
    pub fn test(&self) -> impl Fn(&str) -> bool + Sync {
        let matchers = [&self.included, &self.excluded, &self.reserved]
            .map(|it| it.as_ref().map(Pattern::matcher));
        let matchers = Mutex::new(matchers);
        move |name| {
            let matches =
                |it: &mut Option<Matcher<'_>>| it.as_mut().map_or(Ok(false), |it| it.matches(name));
            let [included, excluded, reserved] = &mut *matchers.lock();
            let included = if name.starts_with(RESERVED) {
                reserved
            } else {
                included
            };
            !(self.is_of_topics && INTERNAL.contains(&name))
                && matches(included) == Ok(true)
                && matches(excluded) == Ok(false)
        }
    }
}

/// Names that stand for a pattern in a check of rights, which are granted by whole names and by prefixes.
pub(super) fn examples(pattern: &str) -> impl Iterator<Item = String> {
    alternatives(pattern)
        .filter(|it| !it.is_empty())
        .map(|part| {
            let mut name = String::new();
            let mut rest = part.strip_suffix('$').unwrap_or(part).chars().peekable();
            while let Some(next) = rest.next() {
                match next {
                    '\\' if rest.peek().is_some_and(char::is_ascii_punctuation) => {
                        name.extend(rest.next())
                    }
                    '*' | '+' | '?' | '{' => {
                        name.pop();
                        return name + UNUSED;
                    }
                    '\\' | '(' | '[' => return name + UNUSED,
                    // A single dot is meant literally.
                    other => name.push(other),
                }
            }
            name
        })
}

/// The parts between the bars that are outside all brackets.
fn alternatives(pattern: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let mut is_escaped = false;
    let parts = pattern.split(move |next| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        is_escaped = next == '\\';
        depth += i32::from("([".contains(next)) - i32::from(")]".contains(next));
        next == '|' && depth == 0
    });
    parts.map(|it| it.trim_start_matches('^'))
}

fn any_of(patterns: &[String], alphabet: Alphabet) -> Result<Option<Pattern>, String> {
    if patterns.len() > MAX_PATTERNS {
        return Err(format!(
            "A link can have {MAX_PATTERNS} patterns of each kind."
        ));
    }
    for pattern in patterns {
        Pattern::measure(pattern, alphabet).map_err(|why| {
            format!("{pattern:?} is not a regular expression: {why}. All names match '.*', and those that begin with orders match 'orders.*'.")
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
    fn reserved_names_are_copied_only_on_request() {
        let topics = Selection::of_topics(&patterns(&[".*", "a|__con.*"], &[])).unwrap();
        assert_eq!(
            ["__connect", "__other", "__consumer_offsets"].map(topics.test()),
            [true, false, false]
        );
    }

    #[test]
    fn examples_keep_what_all_matching_names_begin_with() {
        let found: Vec<String> = examples(r"^a.b$|c\..*|de?|f(g|h)|.+")
            .map(|it| it.replace(UNUSED, "~"))
            .collect();
        assert_eq!(found, ["a.b", "c.~", "d~", "f~", "~"]);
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
