//! Converts the JSON of a key or a value to the bytes of a record. Pure.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use serde_json::value::RawValue;

use super::records::Span;
use klamm_registry::Parsed;
use klamm_schema::{Spelling, framing};

#[derive(Clone, Copy)]
pub enum Encoding<'a> {
    Binary,
    Json,
    String,
    Schema(&'a Parsed),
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
            Self::Schema(Parsed { id, schema, .. }) => {
                out.extend_from_slice(&framing::prefix(*id));
                let encoded = schema.encode(json, Spelling::Avro, None, out);
                encoded.map_err(|why| format!("does not match schema {id}: {why}"))?;
            }
        }
        Ok(Some(start..out.len()))
    }
}

/// The text of valid JSON, if it is a string.
pub fn string(json: &str) -> Option<Cow<'_, str>> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    match text.contains('\\') {
        true => serde_json::from_str(json).ok().map(Cow::Owned),
        false => Some(text.into()),
    }
}

/// Appends valid JSON without spaces and needless escapes, as Confluent's proxy does. Otherwise, the
/// partition of a key would depend on the JSON library of the client.
fn compact(json: &str, out: &mut Vec<u8>) {
    let bytes = json.as_bytes();
    let (mut copied, mut at) = (0, 0);
    while let Some(byte) = bytes.get(at) {
        let start = at;
        at += 1;
        if *byte <= b' ' {
            out.extend_from_slice(&bytes[copied..start]);
            copied = at;
        } else if *byte == b'"' {
            let mut has_needless_escape = false;
            while bytes[at] != b'"' {
                if bytes[at] == b'\\' {
                    at += 1;
                    has_needless_escape |= matches!(bytes[at], b'u' | b'/');
                }
                at += 1;
            }
            at += 1;
            // Half of a surrogate pair cannot be decoded, and stays as it is.
            if has_needless_escape && let Some(text) = string(&json[start..at]) {
                out.extend_from_slice(&bytes[copied..start]);
                serde_json::to_writer(&mut *out, &text).expect("a Vec takes everything");
                copied = at;
            }
        }
    }
    out.extend_from_slice(&bytes[copied..]);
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
