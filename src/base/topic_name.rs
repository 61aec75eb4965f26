//! Validates topic names (`org.apache.kafka.common.internals.Topic`). Pure.

use crate::ApiError;
use crate::ErrorCode;
use crate::ids::TopicId;

const MAX_NAME_LENGTH: usize = 249;

/// The topic name under which Kafka exposes the metadata log. Clients cannot create it.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

/// No valid name has this character.
const TRASH_MARK: char = '~';
/// The name of a log's directory must have room for the id, and for the suffix of a move.
pub const MAX_TRASH_PREFIX: usize = 150;

/// The name that a deleted topic has in the trash. It is unique, and no client can create or use it.
pub fn trash_name(name: &str, id: TopicId) -> String {
    let prefix = &name[..name.floor_char_boundary(MAX_TRASH_PREFIX)];
    format!("{prefix}{TRASH_MARK}{}", id.simple())
}

pub fn is_trash_name(name: &str) -> bool {
    name.contains(TRASH_MARK)
}

/// The id in a [`trash_name`].
pub fn id_in_trash_name(name: &str) -> Option<TopicId> {
    TopicId::try_parse(name.rsplit_once(TRASH_MARK)?.1).ok()
}

/// The names in a sorted set that differ from `name` only in case. `first_from` returns the first name
/// that is not below its argument. Only existing prefixes are searched, so the set needs no second index.
pub fn other_spellings<'a>(
    name: &str,
    first_from: impl Fn(&str) -> Option<&'a str>,
) -> Vec<String> {
    let mut prefixes = vec![String::new()];
    for letter in name.chars() {
        let mut cases = vec![letter.to_ascii_uppercase(), letter.to_ascii_lowercase()];
        cases.dedup();
        prefixes = prefixes
            .iter()
            .flat_map(|prefix| cases.iter().map(move |case| format!("{prefix}{case}")))
            .filter(|prefix| first_from(prefix).is_some_and(|it| it.starts_with(prefix)))
            .collect();
    }
    prefixes.retain(|whole| whole != name && first_from(whole) == Some(whole.as_str()));
    prefixes
}

/// # Errors
/// INVALID_TOPIC_EXCEPTION, with the reason.
pub fn validate_topic_name(name: &str) -> Result<(), ApiError> {
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." => "'.' is not allowed".to_owned(),
        ".." => "'..' is not allowed".to_owned(),
        // Kafka counts UTF-16 units here. This affects only the message, because names with
        // non-ASCII characters are rejected below in any case.
        long if long.encode_utf16().count() > MAX_NAME_LENGTH => {
            format!(
                "the length of '{long}' is longer than the max allowed length {MAX_NAME_LENGTH}"
            )
        }
        other
            if other
                .bytes()
                .all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-')) =>
        {
            return Ok(());
        }
        other => format!(
            "'{other}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ),
    };
    Err(ApiError::new(
        ErrorCode::InvalidTopicException,
        format!("Topic name is invalid: {reason}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_are_whole_names() {
        let sorted = ["A", "A-B", "A-bc", "a-B", "a-b", "a.b"];
        let others = |name| other_spellings(name, |from| sorted.into_iter().find(|it| *it >= from));
        assert_eq!(others("a-b"), ["A-B", "a-B"]);
        assert_eq!(others("a"), ["A"]);
        assert!(others("a-").is_empty() && others("a.b").is_empty() && others("z").is_empty());
    }

    #[test]
    fn names() {
        for name in [
            "a",
            "A-b_c.9",
            "...",
            "__consumer_offsets",
            &"x".repeat(249),
        ] {
            assert_eq!(validate_topic_name(name), Ok(()), "{name}");
        }
        for (name, reason) in [
            ("", "the empty string is not allowed"),
            (".", "'.' is not allowed"),
            ("..", "'..' is not allowed"),
            (
                "a b",
                "'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
            ),
            (
                "ä",
                "'ä' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
            ),
        ] {
            let error = validate_topic_name(name).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidTopicException);
            assert_eq!(
                error.message,
                Some(format!("Topic name is invalid: {reason}"))
            );
        }
        let long = "x".repeat(250);
        assert_eq!(
            validate_topic_name(&long).unwrap_err().message,
            Some(format!(
                "Topic name is invalid: the length of '{long}' is longer than the max allowed length 249"
            ))
        );
    }
}
