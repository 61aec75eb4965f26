//! How clients write things that several calls share: media types, numbers, and records of Avro.

use serde::de::{Deserialize, Deserializer, Error};
use serde_json::Value;

use klamm_schema::Spelling;
use klamm_web::Request;

/// Of all bodies of version 2 without records.
pub const V2: &str = "application/vnd.kafka.v2+json";
pub const BINARY: &str = "application/vnd.kafka.binary.v2+json";
pub const JSON: &str = "application/vnd.kafka.json.v2+json";
pub const AVRO: &str = "application/vnd.kafka.avro.v2+json";
pub const JSON_SCHEMA: &str = "application/vnd.kafka.jsonschema.v2+json";
pub const PROTOBUF: &str = "application/vnd.kafka.protobuf.v2+json";

/// Some editors and Windows tools put it before a text in UTF-8.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The parameter `spelling` of a request that writes records.
pub fn stated(request: &Request) -> Result<Option<Spelling>, klamm_web::Error> {
    match request.query("spelling").as_deref() {
        None => Ok(None),
        Some("avro") => Ok(Some(Spelling::Avro)),
        Some("plain") => Ok(Some(Spelling::Plain)),
        Some(_) => {
            let message = "the parameter spelling must be avro or plain";
            Err(klamm_web::Error::new(400, message))
        }
    }
}

/// A whole number or null. Like Confluent's proxy, it accepts a number in quotes.
pub fn number<'de, D: Deserializer<'de>, T: TryFrom<i64>>(input: D) -> Result<Option<T>, D::Error> {
    let number = match Value::deserialize(input)? {
        Value::Null => return Ok(None),
        Value::String(text) => text.trim().parse().ok(),
        other => other.as_i64(),
    };
    let most = i64::MAX >> (64 - 8 * size_of::<T>());
    let invalid = || D::Error::custom(format!("expected a whole number of at most {most}"));
    let number = number.and_then(|it| T::try_from(it).ok());
    number.map(Some).ok_or_else(invalid)
}

pub fn required_number<'de, D: Deserializer<'de>>(input: D) -> Result<i32, D::Error> {
    number(input)?.ok_or_else(|| D::Error::custom("expected a whole number, not null"))
}
