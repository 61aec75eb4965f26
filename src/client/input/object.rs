//! A record from a JSON object, as `consume` prints it or the console downloads it. Pure.
//!
//! A string stands for its text, and null for null. Any other JSON is stored as it is written, with its
//! digits and the order of its members.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::error::Category;
use serde_json::value::RawValue;

use crate::producer::accumulator::NewRecord;
use crate::records::{hex, json_text};
use crate::registry::Part;
use crate::times;
use klamm_base::base64;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_schema::framing::SchemaId;

#[derive(Debug)]
pub struct Object<'a> {
    /// With the topic and the partition, the record's old position. It does not determine the new one.
    pub offset: Option<Offset>,
    pub topic: Option<Cow<'a, str>>,
    pub partition: Option<i32>,
    pub timestamp: Option<TimestampMs>,
    /// The context of the schema ids.
    pub schema_context: Option<Cow<'a, str>>,
    pub record: NewRecord,
    /// Of the key and of the value.
    pub given: [Given<'a>; 2],
}

/// What an object says about its key or its value.
#[derive(Debug, Default)]
pub struct Given<'a> {
    /// `None` for null, and for bytes.
    pub json: Option<&'a str>,
    /// The schema with which the JSON was decoded.
    pub schema_id: Option<SchemaId>,
    pub message: Option<String>,
    /// The bytes from which the JSON was decoded.
    pub original: Option<Bytes>,
    /// Set for stored bytes that could not be decoded. They are not JSON.
    pub is_undecoded: bool,
    /// Set for what the console may have decoded. Its downloads name no schema.
    pub may_be_decoded: bool,
}

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object such as {\"key\": \"k\", \"value\": \"v\"}"
)]
struct Fields<'a> {
    #[serde(borrow)]
    topic: Option<&'a RawValue>,
    #[serde(borrow)]
    offset: Option<&'a RawValue>,
    partition: Option<i32>,
    #[serde(borrow)]
    timestamp: Option<&'a RawValue>,
    #[serde(borrow)]
    schema_context: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    key: Option<&'a RawValue>,
    key_base64: Option<String>,
    key_hex: Option<String>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    value_hex: Option<String>,
    #[serde(borrow)]
    key_schema_id: Option<&'a RawValue>,
    #[serde(borrow)]
    value_schema_id: Option<&'a RawValue>,
    key_message: Option<String>,
    value_message: Option<String>,
    key_original_base64: Option<String>,
    value_original_base64: Option<String>,
    key_error: Option<IgnoredAny>,
    value_error: Option<IgnoredAny>,
    /// The console's downloads have the state of a record's transaction.
    #[serde(rename = "transaction")]
    _transaction: Option<IgnoredAny>,
    #[serde(borrow, default, deserialize_with = "headers")]
    headers: Vec<Header<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    key: String,
    /// Replaces `key`, which cannot show a name that is not UTF-8.
    key_base64: Option<String>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    value_hex: Option<String>,
}

/// The fields for the key, or those for the value.
struct PartFields<'a> {
    json: Option<&'a RawValue>,
    base64: Option<String>,
    hex: Option<String>,
    schema_id: Option<&'a RawValue>,
    message: Option<String>,
    original: Option<String>,
    has_error: bool,
}

/// The text of an object, and what its layout shows about its source.
struct Source<'a> {
    text: &'a [u8],
    in_array: bool,
    has_position: bool,
    /// The console adds no white space, so all of it belongs to the keys and values.
    is_download: bool,
}

impl<'a> Object<'a> {
    /// `in_array` says that the input is an array of objects.
    pub fn parse(text: &'a [u8], in_array: bool) -> Result<Self, String> {
        let fields: Fields<'a> = serde_json::from_slice(text).map_err(explained)?;
        let has_position = fields.topic.is_some() && fields.offset.is_some();
        let source = Source {
            text,
            in_array,
            has_position,
            is_download: in_array && has_position && text.starts_with(br#"{"topic":""#),
        };
        // `consume` writes milliseconds, so the number of digits does not matter.
        let timestamp = fields.timestamp.map(|it| {
            let millis = it.get().parse().ok();
            let with_unit =
                times::millis_of(it.get()).filter(|_| fields.offset.is_none() || millis.is_none());
            with_unit
                .or(millis)
                .ok_or("the timestamp must be a number of seconds or milliseconds since 1970")
        });
        let timestamp = timestamp.transpose()?;
        let key = PartFields {
            json: fields.key,
            base64: fields.key_base64,
            hex: fields.key_hex,
            schema_id: fields.key_schema_id,
            message: fields.key_message,
            original: fields.key_original_base64,
            has_error: fields.key_error.is_some(),
        };
        let value = PartFields {
            json: fields.value,
            base64: fields.value_base64,
            hex: fields.value_hex,
            schema_id: fields.value_schema_id,
            message: fields.value_message,
            original: fields.value_original_base64,
            has_error: fields.value_error.is_some(),
        };
        let (key, given_key) = source.part("key", key)?;
        let (value, given_value) = source.part("value", value)?;
        let headers = fields.headers.into_iter().map(|it| source.header(it));
        Ok(Self {
            offset: fields.offset.and_then(|it| it.get().parse().ok()),
            topic: fields.topic.and_then(|it| json_text::string(it.get())),
            partition: fields.partition,
            timestamp,
            schema_context: fields
                .schema_context
                .and_then(|it| json_text::string(it.get())),
            record: NewRecord {
                timestamp: timestamp.unwrap_or_default(),
                key,
                value,
                headers: headers.collect::<Result<_, _>>()?,
            },
            given: [given_key, given_value],
        })
    }

    pub fn replace_key(&mut self, key: Bytes) {
        let replaced = std::mem::take(&mut self.given[Part::Key as usize]);
        if replaced.schema_id.is_some() {
            let headers = &mut self.record.headers;
            headers.retain(|(name, _)| name != Part::Key.header());
        }
        self.record.key = Some(key);
    }
}

impl<'a> Source<'a> {
    fn part(
        &self,
        what: &str,
        fields: PartFields<'a>,
    ) -> Result<(Option<Bytes>, Given<'a>), String> {
        // A null with a schema id was decoded from bytes, so it is not a tombstone.
        let json = fields.json.map(RawValue::get);
        let json = json.filter(|it| *it != "null" || fields.schema_id.is_some());
        let schema_id = fields.schema_id.map(|it| schema_id(what, it.get()));
        let original = fields.original.map(|it| from_base64(what, &it));
        let given = Given {
            json,
            schema_id: schema_id.transpose()?.filter(|_| json.is_some()),
            message: fields.message,
            original: original.transpose()?,
            is_undecoded: fields.has_error || fields.hex.is_some(),
            // `consume` prints lines, and only strings unless it names a schema.
            may_be_decoded: self.has_position
                && fields.schema_id.is_none()
                && !fields.has_error
                && json.is_some_and(|it| self.in_array || !it.starts_with('"')),
        };
        Ok((self.bytes(what, json, fields.base64, fields.hex)?, given))
    }

    fn header(&self, header: Header<'a>) -> Result<(Bytes, Option<Bytes>), String> {
        let name = match header.key_base64 {
            Some(encoded) => from_base64("a header's name", &encoded)?,
            None => header.key.into(),
        };
        let json = header.value.map(RawValue::get);
        let value = self.bytes("a header", json, header.value_base64, header.value_hex)?;
        Ok((name, value))
    }

    fn bytes(
        &self,
        what: &str,
        json: Option<&'a str>,
        base64: Option<String>,
        hex: Option<String>,
    ) -> Result<Option<Bytes>, String> {
        Ok(Some(match (json, base64, hex) {
            (None, None, None) => return Ok(None),
            (Some(json), None, None) => self.text_of(json).ok_or_else(|| {
                format!("{what} has half of a surrogate pair, which is not text; use base64")
            })?,
            (None, Some(encoded), None) => from_base64(what, &encoded)?,
            (None, None, Some(digits)) => hex::decode(&digits)
                .map_err(|why| format!("the hex of {what} {why}"))?
                .into(),
            (Some(_), Some(_), _) => {
                return Err(format!("{what} is given both as text and in base64"));
            }
            _ => return Err(format!("{what} is given both in hex and in another way")),
        }))
    }

    /// `json` is a part of the object's text.
    fn text_of(&self, json: &'a str) -> Option<Bytes> {
        if json.starts_with('"') {
            return Some(json_text::string(json)?.into_owned().into());
        }
        if !self.is_download {
            let mut compact = Vec::with_capacity(json.len());
            json_text::compact(json, &mut compact);
            return Some(compact.into());
        }
        let start = json.as_ptr().addr() - self.text.as_ptr().addr();
        let before = self.text[..start].trim_ascii_end().len();
        let after = self.text[start + json.len()..].trim_ascii_start().len();
        Some(Bytes::copy_from_slice(
            &self.text[before..self.text.len() - after],
        ))
    }
}

fn from_base64(what: &str, encoded: &str) -> Result<Bytes, String> {
    let bytes = base64::decode(encoded).map(Bytes::from);
    bytes.ok_or_else(|| format!("the base64 of {what} is malformed"))
}

fn schema_id(what: &str, json: &str) -> Result<SchemaId, String> {
    let text = json.trim_matches('"');
    let number = text.parse().ok().map(SchemaId::Number);
    let id = number.or_else(|| text.parse().ok().map(SchemaId::Guid));
    id.ok_or_else(|| format!("{what}_schema_id must be the id or the guid of a schema"))
}

fn explained(error: serde_json::Error) -> String {
    let text = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let message = match text.strip_suffix(&position) {
        // The caller knows the line number of the object.
        Some(why) if error.line() > 1 => format!("{why}, in line {} of the object", error.line()),
        Some(why) => format!("{why}, at column {}", error.column()),
        None => text,
    };
    match error.classify() {
        // The parser's expectation does not help users who did not know that the input must be JSON.
        Category::Syntax | Category::Eof => format!(
            "this is not valid JSON ({message}); expected an object such as {{\"key\": \"k\", \"value\": \"v\"}}"
        ),
        _ if message.starts_with("unknown field") => {
            // The parser's list of all field names would hide the advice.
            let unknown = message.split(", expected ").next().unwrap_or_default();
            format!(
                "{unknown}; --input json expects objects such as {{\"key\": \"k\", \"value\": \"v\"}}. \
                 To write each line as the value of a record, leave out --input json"
            )
        }
        _ => message,
    }
}

/// Distinguishes null from a missing field.
fn present<'de, D: Deserializer<'de>>(input: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(input).map(Some)
}

fn headers<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Header<'de>>, D::Error> {
    input.deserialize_any(Headers)
}

/// Reads a list, or an object whose members keep their order and may repeat a name.
struct Headers;

impl<'de> Visitor<'de> for Headers {
    type Value = Vec<Header<'de>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"headers such as {"a": "1"} or [{"key": "a", "value": "1"}]"#)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut headers = Vec::new();
        while let Some((key, value)) = members.next_entry()? {
            headers.push(Header {
                key,
                value,
                ..Header::default()
            });
        }
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::json::OutputRecord;
    use klamm_protocol::record::owned::Record;

    fn parse(line: &str) -> Result<Object<'_>, String> {
        Object::parse(line.as_bytes(), false)
    }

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
                (Bytes::from_static(b"\xff"), None),
            ],
        };
        let outcomes = Default::default();
        let output = OutputRecord::new("t", 3, &record, &outcomes, [None; 2]);
        let line = serde_json::to_string(&output).unwrap();
        assert!(line.starts_with(
            r#"{"topic":"t","partition":3,"offset":7,"timestamp":1000,"key":"k\"\n","value":null,"value_base64":"/wA=","#
        ));
        let object = parse(&line).unwrap();
        assert_eq!((object.partition, object.timestamp), (Some(3), Some(1000)));
        let parsed = object.record;
        assert_eq!(
            (parsed.key, parsed.value, parsed.headers),
            (record.key, record.value, record.headers)
        );
    }

    #[test]
    fn timestamps_can_be_in_seconds_unless_written_by_consume() {
        for (line, timestamp) in [
            (r#"{"timestamp": 1714557600}"#, 1_714_557_600_000),
            (r#"{"timestamp": 1714557600.1239}"#, 1_714_557_600_123),
            (r#"{"timestamp": 1714557600000}"#, 1_714_557_600_000),
            (r#"{"timestamp": 1000}"#, 1000),
            (r#"{"timestamp": 1714557600, "offset": 0}"#, 1_714_557_600),
        ] {
            assert_eq!(parse(line).unwrap().timestamp, Some(timestamp), "{line}");
        }
    }

    #[test]
    fn values_may_be_any_json() {
        for (line, value) in [
            (r#"{"value": {"a": [1, null]}}"#, Some(r#"{"a":[1,null]}"#)),
            (
                r#"{"value": {"z": 123456789012345678901, "a": [1.50, 1e999, "\u00e9"]}}"#,
                Some(r#"{"z":123456789012345678901,"a":[1.50,1e999,"é"]}"#),
            ),
            (r#"{"value": 5}"#, Some("5")),
            (r#"{"value_hex": "68 69"}"#, Some("hi")),
            (r#"{"value": null}"#, None),
            (r#"{"value": null, "value_schema_id": 1}"#, Some("null")),
            (r#"{"value_schema_id": 1}"#, None),
            ("{}", None),
        ] {
            let parsed = parse(line).unwrap().record.value;
            assert_eq!(parsed.as_deref(), value.map(str::as_bytes), "{line}");
        }
    }

    #[test]
    fn headers_in_an_object_keep_their_order_and_repeated_names() {
        let object = parse(r#"{"headers": {"b": "1", "a": null, "b": 1.50}}"#).unwrap();
        let expected = [("b", Some("1")), ("a", None), ("b", Some("1.50"))];
        let expected = expected.map(|(name, value)| (Bytes::from(name), value.map(Bytes::from)));
        assert_eq!(object.record.headers, expected);
    }

    #[test]
    fn only_a_download_keeps_the_white_space_of_json() {
        let line = "{\"topic\":\"t\",\"offset\":0,\"value\": {\"a\": 1}\n,\"headers\":[]}";
        for (in_array, value) in [(true, " {\"a\": 1}\n"), (false, "{\"a\":1}")] {
            let object = Object::parse(line.as_bytes(), in_array).unwrap();
            assert_eq!(object.record.value.unwrap(), value);
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (line, word) in [
            ("hello", "expected"),
            (r#"{"vlaue": 1}"#, "vlaue"),
            (r#"{"value": "a", "value_base64": "YQ=="}"#, "both"),
            (r#"{"value": "a", "value_hex": "61"}"#, "both"),
            (r#"{"key_base64": "%%"}"#, "malformed"),
            (r#"{"key_hex": "6"}"#, "pairs of hexadecimal digits"),
            (r#"{"key": "\ud800"}"#, "surrogate"),
            (r#"{"key": 1, "key_schema_id": "x"}"#, "key_schema_id"),
            (r#"{"headers": 1}"#, "headers such as"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(word), "{line}: {error}");
        }
    }

    #[test]
    fn plain_json_gets_advice_instead_of_all_field_names() {
        let error = parse(r#"{"id": 1}"#).unwrap_err();
        assert!(error.starts_with("unknown field `id`; "), "{error}");
        assert!(error.ends_with("leave out --input json"), "{error}");
        assert!(!error.contains("value_base64"), "{error}");
    }
}
