//! JSON as text. It is never parsed into values, so numbers keep their digits and members their order.
//! Pure.

use std::borrow::Cow;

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
pub fn compact(json: &str, out: &mut Vec<u8>) {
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
