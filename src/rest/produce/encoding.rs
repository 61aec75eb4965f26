//! Converts the JSON of a key or a value to the bytes of a record. Pure.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use serde_json::value::RawValue;

use super::records::Span;
use klamm_client::records::json_text::compact;
pub use klamm_client::records::json_text::string;
use klamm_registry::Parsed;
use klamm_schema::{Format, Spelling, framing};

#[derive(Clone, Copy)]
pub enum Encoding<'a> {
    Binary,
    Json,
    String,
    Schema(WithSchema<'a>),
}

#[derive(Clone, Copy)]
pub struct WithSchema<'a> {
    pub parsed: &'a Parsed,
    /// Without it, the JSON is Avro's own, and must not have another value in the plain spelling.
    pub spelling: Option<Spelling>,
    /// The name of a Protobuf message, as JSON.
    pub message: Option<&'a RawValue>,
}

impl Encoding<'_> {
    /// Appends the bytes to `out`. The error completes a sentence about the key or the value.
    pub fn append(self, data: Option<&RawValue>, out: &mut Vec<u8>) -> Result<Span, String> {
        let Some(json) = data.map(RawValue::get) else {
            return Ok(None);
        };
        let start = out.len();
        match self {
            Self::Binary => {
                let decoded = string(json).map(|text| BASE64.decode_vec(&*text, out));
                if !matches!(decoded, Some(Ok(()))) {
                    return Err("is not a valid base64 string".into());
                }
            }
            Self::Json => compact(json, out),
            Self::String => {
                out.extend_from_slice(string(json).ok_or("is not a string")?.as_bytes());
            }
            Self::Schema(with_schema) => with_schema.append(json, out)?,
        }
        Ok(Some(start..out.len()))
    }
}

impl WithSchema<'_> {
    fn append(self, json: &str, out: &mut Vec<u8>) -> Result<(), String> {
        let Parsed { id, schema } = self.parsed;
        let message = self.message.map(|it| string(it.get()));
        let message = message.map(|it| it.ok_or("has a message that is not a string"));
        let message = message.transpose()?;
        out.extend_from_slice(&framing::prefix(*id));
        let encoded = match self.spelling {
            Some(spelling) => schema.encode(json, spelling, message.as_deref(), out),
            None => schema.encode_unambiguous(json, message.as_deref(), out),
        };
        encoded.map_err(|why| {
            let fits = |spelling| {
                self.spelling.is_none()
                    && schema.format() == Format::Avro
                    && schema.encode(json, spelling, None, &mut Vec::new()).is_ok()
            };
            let advice = match (fits(Spelling::Plain), fits(Spelling::Avro)) {
                (true, true) => ". Add ?spelling=avro to the URL if the string holds bytes, as with Confluent's proxy, or ?spelling=plain if it is the number that klamm shows by default",
                (true, false) => ". If the value is in the plain JSON encoding, as klamm shows records by default, add ?spelling=plain to the URL",
                (false, true) => ". If the string holds bytes, as with Confluent's proxy, add ?spelling=avro to the URL",
                (false, false) => "",
            };
            format!("does not match schema {id}: {why}{advice}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(encoding: Encoding<'_>, json: &str) -> Result<String, String> {
        let mut out = b"before".to_vec();
        let span = encoding.append(serde_json::from_str(json).unwrap(), &mut out)?;
        Ok(String::from_utf8(out[span.unwrap()].to_vec()).unwrap())
    }

    #[test]
    fn json_loses_only_spaces_and_needless_escapes() {
        for (json, expected) in [
            ("{ \"b\" : 1.50,\n\t\"a\": [ ] }", r#"{"b":1.50,"a":[]}"#),
            (r#"[ "a \" b\\" , " " ]"#, r#"["a \" b\\"," "]"#),
            (r#"{"\u00e9": "a\/b\u000a"}"#, r#"{"é":"a/b\n"}"#),
            (r#"[ "\ud800" ]"#, r#"["\ud800"]"#),
        ] {
            assert_eq!(encoded(Encoding::Json, json).unwrap(), expected);
        }
    }

    #[test]
    fn strings_and_base64_are_decoded() {
        assert_eq!(encoded(Encoding::String, r#""a\nb""#).unwrap(), "a\nb");
        assert_eq!(encoded(Encoding::Binary, r#""Pz8\/YQ""#).unwrap(), "???a");
        assert_eq!(encoded(Encoding::Binary, r#""""#).unwrap(), "");
        for wrong in ["1", "{}", r#""a b""#] {
            assert!(encoded(Encoding::Binary, wrong).is_err());
        }
    }
}
