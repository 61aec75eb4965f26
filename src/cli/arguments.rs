//! Prepares the command line for clap, and corrects clap's tips. Pure.
//!
//! Kafka's tools take topics, groups and transactional ids as options. klamm's commands take them
//! as arguments and also accept the options: `topic describe --topic orders` is the same as `topic
//! describe orders`.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

/// First word of an argument's name in the help, and the option of Kafka's tools for it.
const OPTIONS: [(&str, &str); 3] = [
    ("TOPIC", "topic"),
    ("GROUP", "group"),
    ("ID", "transactional-id"),
];

/// Options that mean more than their similar, mistyped one. Tips never suggest them.
const WIDER: [&str; 4] = ["all", "all-groups", "all-topics", "force"];

/// Replaces Kafka's options by the arguments that they stand for.
pub fn with_kafkas_options(
    klamm: &Command,
    words: impl IntoIterator<Item = OsString>,
) -> Vec<OsString> {
    let mut before = Vec::new();
    let mut words = words.into_iter().peekable();
    before.extend(words.next());
    let mut command = klamm;
    while let Some(word) = words.next_if(|_| command.has_subcommands()) {
        if let Some(inner) = word.to_str().and_then(|word| command.find_subcommand(word)) {
            command = inner;
        }
        before.push(word);
    }
    let argument = OPTIONS.into_iter().find(|(name, option)| {
        let is_named = |arg: &clap::Arg| {
            let names = arg.get_value_names().unwrap_or_default();
            arg.is_positional() && names.iter().any(|value| value.starts_with(name))
        };
        command.get_positionals().any(is_named)
            && !command
                .get_arguments()
                .any(|arg| arg.get_long() == Some(option))
    });
    let Some((_, option)) = argument else {
        return before.into_iter().chain(words).collect();
    };
    let (long, with_value) = (format!("--{option}"), format!("--{option}="));
    let mut after = Vec::new();
    while let Some(word) = words.next() {
        match word.to_str() {
            Some("--") => {
                after.push(word);
                after.extend(words.by_ref());
            }
            Some(text) if text == long && words.peek().is_some() => before.extend(words.next()),
            Some(text) if text.starts_with(&with_value) => {
                before.push(text[with_value.len()..].into())
            }
            _ => after.push(word),
        }
    }
    before.into_iter().chain(after).collect()
}

/// Removes tips that suggest a more powerful option, or nothing useful.
pub fn without_misleading_tips(mut error: clap::Error) -> clap::Error {
    let is_wider = |value: &ContextValue| {
        let ContextValue::String(option) = value else {
            return false;
        };
        WIDER.contains(&option.trim_start_matches('-'))
    };
    if error.get(ContextKind::SuggestedArg).is_some_and(is_wider) {
        error.remove(ContextKind::SuggestedArg);
    }
    if let Some(ContextValue::StyledStrs(mut tips)) = error.remove(ContextKind::Suggested) {
        // "to pass '--topic' as a value, use '-- --topic'": topics cannot have such names.
        tips.retain(|tip| !tip.to_string().contains("as a value"));
        if !tips.is_empty() {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(line: &str) -> String {
        let klamm = crate::command();
        let words = line.split(' ').map(OsString::from);
        let words = with_kafkas_options(&klamm, words);
        words
            .iter()
            .map(|word| word.to_str().expect("it was text"))
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn options_of_kafkas_tools_become_arguments() {
        for (typed, meant) in [
            (
                "klamm topic delete --topic a --if-exists",
                "klamm topic delete a --if-exists",
            ),
            (
                "klamm topic -b h:1 describe --topic=a b",
                "klamm topic -b h:1 describe a b",
            ),
            ("klamm produce file --topic a", "klamm produce a file"),
            (
                "klamm consume --topic a --group g",
                "klamm consume a --group g",
            ),
            (
                "klamm group reset-offsets --topic a --to-earliest --group g",
                "klamm group reset-offsets g --topic a --to-earliest",
            ),
            (
                "klamm transaction describe --transactional-id t",
                "klamm transaction describe t",
            ),
        ] {
            assert_eq!(rewritten(typed), meant);
        }
        for unchanged in [
            "klamm",
            "klamm --help",
            "klamm topic delete --topic",
            "klamm topic delete -- --topic a",
            "klamm config describe --topic a",
            "klamm cluster log-dirs --topic a",
            "klamm nonsense --topic a",
        ] {
            assert_eq!(rewritten(unchanged), unchanged);
        }
    }

    #[test]
    fn tips_never_suggest_a_more_powerful_option() {
        for (line, wider) in [
            ("klamm group describe --al-groups", "--all-groups"),
            ("klamm group delete --groups billing", "--all-groups"),
            ("klamm topic delete-records t --al", "'--all'"),
            ("klamm topic delete t --forc", "--force"),
        ] {
            let refused = crate::command().try_get_matches_from(line.split(' '));
            let error = without_misleading_tips(refused.expect_err("the option does not exist"));
            let says = error.to_string();
            assert!(
                !says.contains(&format!("{wider}' exists")) && !says.contains("-- --"),
                "{says}"
            );
            assert!(!says.contains(&format!("exists: '{wider}")), "{says}");
        }
    }
}
