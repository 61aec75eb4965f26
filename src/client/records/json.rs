//! A record as one line of JSON. `consume` writes this format, and `input/object.rs` reads it. Pure.
//!
//! `key` and `value` are strings or null. Bytes that are not UTF-8 are in `key_base64` and
//! `value_base64` instead.
//!
//! A decoded key or value is JSON, with its `key_schema_id` or `value_schema_id`, and for Protobuf its
//! `key_message` or `value_message`. One that could not be decoded has a `key_error` or `value_error`.
//! If its JSON would not restore it, `key_original_base64` or `value_original_base64` has its bytes.

use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::decoder::Outcome;
use klamm_base::base64;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::owned::Record;
use klamm_schema::framing::SchemaId;

#[derive(Serialize)]
pub struct OutputRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: Offset,
    timestamp: TimestampMs,
    /// The context in which the ids were looked up, if the user has chosen one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema_context: Option<&'a str>,
    key: Option<Shown<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema_id: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_message: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_original_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_error: Option<&'a str>,
    value: Option<Shown<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_schema_id: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_message: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_original_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_error: Option<&'a str>,
    headers: Vec<OutputHeader<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Shown<'a> {
    Text(&'a str),
    Json(&'a RawValue),
}

#[derive(Serialize)]
struct OutputHeader<'a> {
    key: std::borrow::Cow<'a, str>,
    /// Only for a name that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl<'a> OutputRecord<'a> {
    pub fn new(
        topic: &'a str,
        partition: i32,
        record: &'a Record,
        outcomes: &'a [Outcome; 2],
        originals: [Option<&[u8]>; 2],
    ) -> Self {
        let (key, key_base64) = text_or_base64(record.key.as_ref());
        let (value, value_base64) = text_or_base64(record.value.as_ref());
        let (key, key_schema_id, key_error) = shown(key, &outcomes[0]);
        let (value, value_schema_id, value_error) = shown(value, &outcomes[1]);
        let header = |(key, value): &'a (Bytes, Option<Bytes>)| {
            let (text, value_base64) = text_or_base64(value.as_ref());
            OutputHeader {
                key: String::from_utf8_lossy(key),
                key_base64: text_or_base64(Some(key)).1,
                value: text,
                value_base64,
            }
        };
        let headers = record.headers.iter().map(header).collect();
        let Record {
            offset, timestamp, ..
        } = *record;
        Self {
            topic,
            partition,
            offset,
            timestamp,
            schema_context: None,
            key,
            key_base64,
            key_schema_id,
            key_message: message(&outcomes[0]),
            key_original_base64: originals[0].map(base64::encode),
            key_error,
            value,
            value_base64,
            value_schema_id,
            value_message: message(&outcomes[1]),
            value_original_base64: originals[1].map(base64::encode),
            value_error,
            headers,
        }
    }
}

/// A key or value, the id of its schema, and why it was not decoded.
fn shown<'a>(
    text: Option<&'a str>,
    outcome: &'a Outcome,
) -> (Option<Shown<'a>>, Option<Value>, Option<&'a str>) {
    let id = match outcome {
        Outcome::Unchanged => return (text.map(Shown::Text), None, None),
        Outcome::Failed(why) => return (text.map(Shown::Text), None, Some(why)),
        Outcome::Decoded(SchemaId::Number(id), _) => Value::from(*id),
        Outcome::Decoded(guid, _) => Value::from(guid.to_string()),
    };
    let json = |text| serde_json::from_str(text).map_or(Shown::Text(text), Shown::Json);
    (text.map(json), Some(id), None)
}

fn message(outcome: &Outcome) -> Option<&str> {
    match outcome {
        Outcome::Decoded(_, Some(name)) => str::from_utf8(name).ok(),
        _ => None,
    }
}

fn text_or_base64(bytes: Option<&Bytes>) -> (Option<&str>, Option<String>) {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => (None, None),
        Some((Ok(text), _)) => (Some(text), None),
        Some((Err(_), bytes)) => (None, Some(base64::encode(bytes))),
    }
}
