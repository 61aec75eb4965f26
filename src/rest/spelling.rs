//! How clients write things that several calls share: media types, and numbers.

use serde::de::{Deserialize, Deserializer, Error};
use serde_json::Value;

/// Of all bodies of version 2 without records.
pub const V2: &str = "application/vnd.kafka.v2+json";
pub const BINARY: &str = "application/vnd.kafka.binary.v2+json";
pub const JSON: &str = "application/vnd.kafka.json.v2+json";
pub const AVRO: &str = "application/vnd.kafka.avro.v2+json";
pub const JSON_SCHEMA: &str = "application/vnd.kafka.jsonschema.v2+json";
pub const PROTOBUF: &str = "application/vnd.kafka.protobuf.v2+json";

/// A whole number or null. Like Confluent's proxy, it accepts a number in quotes.
pub fn number<'de, D: Deserializer<'de>>(input: D) -> Result<Option<i32>, D::Error> {
    let number = match Value::deserialize(input)? {
        Value::Null => return Ok(None),
        Value::String(text) => text.trim().parse().ok(),
        other => other.as_i64().and_then(|it| it.try_into().ok()),
    };
    let invalid = || D::Error::custom("expected a whole number of at most 2147483647");
    number.map(Some).ok_or_else(invalid)
}
