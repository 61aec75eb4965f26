//! The headers that the broker adds to a dead letter of a share group, and that commands read.

use crate::record::owned::Record;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::progress_groups::{OF_REDRIVE, SKIPPED as SKIPPED_SUFFIX};

/// The names of the headers that klamm adds begin with this.
pub const HEADER_PREFIX: &str = "__dlq.errors.";
/// The headers that the broker adds, without the prefix.
pub const HEADERS: [&str; 7] = [
    "topic",
    "partition",
    "offset",
    "group",
    "delivery.count",
    "message",
    "topic.id",
];

/// The header `message` of a job that an operator has skipped. It is sent back only on request.
pub const SKIPPED: &str = "Offset skipped by an operator.";
/// The header `message` of a scheduled job that an operator has cancelled. It is not sent back with the others.
pub const CANCELLED: &str = "Offset cancelled by an operator.";

pub fn is_header_of_broker(name: &[u8]) -> bool {
    let name = name.strip_prefix(HEADER_PREFIX.as_bytes());
    name.is_some_and(|name| HEADERS.iter().any(|it| it.as_bytes() == name))
}

/// The value of a header that the broker has added to a dead letter.
pub fn header<'a>(letter: &'a Record, name: &str) -> Option<&'a str> {
    let mut headers = letter.headers.iter();
    let (_, value) = headers
        .rfind(|(key, _)| key.strip_prefix(HEADER_PREFIX.as_bytes()) == Some(name.as_bytes()))?;
    std::str::from_utf8(value.as_ref()?).ok()
}

/// Whether the letter has a copy of its record.
pub fn has_copy(letter: &Record) -> bool {
    let mut headers = letter.headers.iter();
    letter.key.is_some()
        || letter.value.is_some()
        || headers.any(|(name, _)| !is_header_of_broker(name))
}

/// The partition and the offset of its record.
pub fn origin(letter: &Record) -> Option<(TopicPartition, Offset)> {
    let header = |name| header(letter, name);
    let number = header("partition")?.parse().ok();
    let partition = TopicPartition::new(header("topic")?, number.filter(|it| *it >= 0)?);
    Some((partition, header("offset")?.parse().ok()?))
}

/// The group that stores which dead letters of `group` were sent back.
pub fn progress_group(group: &str) -> String {
    format!("{OF_REDRIVE}{group}")
}

/// The same for the letters of the jobs that an operator has skipped.
pub fn progress_group_of_skipped(group: &str) -> String {
    format!("{OF_REDRIVE}{group}{SKIPPED_SUFFIX}")
}
