//! A record as one line of JSON. `consume` writes this format, and `produce` reads it. Pure.
//!
//! `key` and `value` are strings or null. Bytes that are not UTF-8 are in `key_base64` and
//! `value_base64` instead. `produce` also accepts any other JSON as a value, and sends its text.
//!
//! A decoded key or value is JSON, with its `key_schema_id` or `value_schema_id`, and for Protobuf its
//! `key_message` or `value_message`. One that could not be decoded has a `key_error` or `value_error`.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::error::Category;
use serde_json::value::RawValue;

use super::decoder::Outcome;
use crate::producer::accumulator::NewRecord;
use crate::registry::Part;
use crate::times;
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
    key: Option<Shown<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema_id: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_message: Option<&'a str>,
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
    ) -> Self {
        let (key, key_base64) = text_or_base64(record.key.as_ref());
        let (value, value_base64) = text_or_base64(record.value.as_ref());
        let (key, key_schema_id, key_error) = shown(key, &outcomes[0]);
        let (value, value_schema_id, value_error) = shown(value, &outcomes[1]);
        let header = |(key, value): &'a (Bytes, Option<Bytes>)| {
            let (text, value_base64) = text_or_base64(value.as_ref());
            OutputHeader {
                key: String::from_utf8_lossy(key),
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
            key,
            key_base64,
            key_schema_id,
            key_message: message(&outcomes[0]),
            key_error,
            value,
            value_base64,
            value_schema_id,
            value_message: message(&outcomes[1]),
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

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object such as {\"key\": \"k\", \"value\": \"v\"}"
)]
struct InputRecord {
    // `consume` adds the record's old position, which does not determine its new one.
    #[serde(rename = "topic")]
    _topic: Option<Value>,
    offset: Option<Value>,
    partition: Option<i32>,
    timestamp: Option<TimestampMs>,
    #[serde(default, deserialize_with = "present")]
    key: Option<Value>,
    key_base64: Option<String>,
    #[serde(default, deserialize_with = "present")]
    value: Option<Value>,
    value_base64: Option<String>,
    key_schema_id: Option<IgnoredAny>,
    value_schema_id: Option<IgnoredAny>,
    // The encoder reads these two.
    #[serde(rename = "key_message")]
    _key_message: Option<IgnoredAny>,
    #[serde(rename = "value_message")]
    _value_message: Option<IgnoredAny>,
    #[serde(rename = "key_error")]
    _key_error: Option<IgnoredAny>,
    #[serde(rename = "value_error")]
    _value_error: Option<IgnoredAny>,
    #[serde(default)]
    headers: InputHeaders,
}

/// Distinguishes null from a missing field.
fn present<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(input).map(Some)
}

#[derive(Deserialize)]
#[serde(untagged)]
enum InputHeaders {
    List(Vec<InputHeader>),
    Map(serde_json::Map<String, Value>),
}

impl Default for InputHeaders {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InputHeader {
    key: String,
    value: Option<Value>,
    value_base64: Option<String>,
}

/// A parsed record, and its requested partition.
#[derive(Debug, PartialEq, Eq)]
pub struct Parsed {
    pub partition: Option<i32>,
    /// `None` if the line has no partition.
    pub timestamp: Option<TimestampMs>,
    pub record: NewRecord,
}

/// Parses one line. The partition is ignored without `keep_partition`, because another topic may
/// have fewer.
pub fn parse(line: &[u8], keep_partition: bool) -> Result<Parsed, String> {
    let input: InputRecord = serde_json::from_slice(line).map_err(|error| {
        let text = error.to_string();
        let position = format!(" at line {} column {}", error.line(), error.column());
        let message = match text.strip_suffix(&position) {
            // The caller knows the line number of the object.
            Some(why) if error.line() > 1 => {
                format!("{why}, in line {} of the object", error.line())
            }
            Some(why) => format!("{why}, at column {}", error.column()),
            None => text,
        };
        match error.classify() {
            // The parser's expectation does not help users who did not know that the input must be
            // JSON.
            Category::Syntax | Category::Eof => {
                format!("this is not valid JSON ({message}); expected an object such as {{\"key\": \"k\", \"value\": \"v\"}}")
            }
            _ => message,
        }
    })?;
    // `consume` writes milliseconds, so the number of digits does not matter.
    let timestamp = match input.offset {
        Some(_) => input.timestamp,
        None => input.timestamp.map(times::millis_of),
    };
    let mut headers = match input.headers {
        InputHeaders::Map(map) => map
            .into_iter()
            .map(|(key, value)| (Bytes::from(key), bytes(Some(value))))
            .collect(),
        InputHeaders::List(list) => {
            let header = |h: InputHeader| {
                Ok((
                    Bytes::from(h.key),
                    either(h.value, h.value_base64, "a header")?,
                ))
            };
            list.into_iter()
                .map(header)
                .collect::<Result<Vec<_>, String>>()?
        }
    };
    // A decoded key or value no longer has the schema that its header names.
    for (part, id) in [
        (Part::Key, input.key_schema_id),
        (Part::Value, input.value_schema_id),
    ] {
        headers.retain(|(name, _)| id.is_none() || name != part.header());
    }
    let record = NewRecord {
        timestamp: timestamp.unwrap_or_default(),
        key: either(
            keeping_null(input.key, input.key_schema_id),
            input.key_base64,
            "key",
        )?,
        value: either(
            keeping_null(input.value, input.value_schema_id),
            input.value_base64,
            "value",
        )?,
        headers,
    };
    Ok(Parsed {
        partition: input.partition.filter(|_| keep_partition),
        timestamp,
        record,
    })
}

/// A null with a schema id was decoded from bytes, so it is not a tombstone.
fn keeping_null(value: Option<Value>, schema_id: Option<IgnoredAny>) -> Option<Value> {
    match (value, schema_id) {
        (Some(Value::Null), Some(_)) => Some("null".into()),
        (value, _) => value,
    }
}

fn either(
    value: Option<Value>,
    encoded: Option<String>,
    what: &str,
) -> Result<Option<Bytes>, String> {
    match (bytes(value), encoded) {
        (value, None) => Ok(value),
        (None, Some(encoded)) => match base64::decode(&encoded) {
            Some(bytes) => Ok(Some(bytes.into())),
            None => Err(format!("the base64 of {what} is malformed")),
        },
        (Some(_), Some(_)) => Err(format!("{what} is given both as text and in base64")),
    }
}

fn bytes(value: Option<Value>) -> Option<Bytes> {
    match value? {
        Value::Null => None,
        Value::String(text) => Some(text.into()),
        other => Some(other.to_string().into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn produce_accepts_the_output_of_consume() {
        let record = Record {
            offset: 7,
            timestamp: 1000,
            key: Some(Bytes::from_static(b"k\"\n")),
            value: Some(Bytes::from_static(&[0xff, 0])),
            headers: vec![
                (Bytes::from_static(b"h"), None),
                (Bytes::from_static(b"h"), Some(Bytes::from_static(b"v"))),
            ],
        };
        let line = serde_json::to_string(&OutputRecord::new("t", 3, &record, &Default::default()))
            .unwrap();
        assert!(line.starts_with(
            r#"{"topic":"t","partition":3,"offset":7,"timestamp":1000,"key":"k\"\n","value":null,"value_base64":"/wA=","#
        ));
        let parsed = parse(line.as_bytes(), true).unwrap();
        assert_eq!((parsed.partition, parsed.timestamp), (Some(3), Some(1000)));
        let NewRecord {
            key,
            value,
            headers,
            ..
        } = parsed.record;
        assert_eq!(
            (key, value, headers),
            (record.key, record.value, record.headers)
        );
        assert_eq!(parse(line.as_bytes(), false).unwrap().partition, None);
    }

    #[test]
    fn timestamps_can_be_in_seconds_unless_written_by_consume() {
        for (line, timestamp) in [
            (r#"{"timestamp": 1714557600}"#, 1_714_557_600_000),
            (r#"{"timestamp": 1714557600000}"#, 1_714_557_600_000),
            (r#"{"timestamp": 1000}"#, 1000),
            (r#"{"timestamp": 1714557600, "offset": 0}"#, 1_714_557_600),
        ] {
            let parsed = parse(line.as_bytes(), true).unwrap();
            assert_eq!(parsed.timestamp, Some(timestamp), "{line}");
        }
    }

    #[test]
    fn values_may_be_any_json() {
        for (line, value) in [
            (r#"{"value": {"a": [1, null]}}"#, Some(r#"{"a":[1,null]}"#)),
            (r#"{"value": 5}"#, Some("5")),
            (r#"{"value": null}"#, None),
            (r#"{"value": null, "value_schema_id": 1}"#, Some("null")),
            (r#"{"value_schema_id": 1}"#, None),
            ("{}", None),
        ] {
            let parsed = parse(line.as_bytes(), true).unwrap();
            assert_eq!(
                parsed.record.value.as_deref(),
                value.map(str::as_bytes),
                "{line}"
            );
        }
        let parsed = parse(
            br#"{"key": "k", "value": "v", "headers": {"a": "1", "b": null}}"#,
            true,
        )
        .unwrap();
        assert_eq!(
            parsed.record.headers,
            [("a".into(), Some("1".into())), ("b".into(), None)]
        );
    }

    #[test]
    fn mistakes_are_named() {
        for (line, word) in [
            ("hello", "expected"),
            (r#"{"vlaue": 1}"#, "vlaue"),
            (r#"{"value": "a", "value_base64": "YQ=="}"#, "both"),
            (r#"{"key_base64": "%%"}"#, "malformed"),
        ] {
            let error = parse(line.as_bytes(), true).unwrap_err();
            assert!(error.contains(word), "{line}: {error}");
        }
    }
}
