//! JSON as text: records in one line, keys for equality, and JSON pointers.

use super::decimal::Decimal;
use crate::description::Mismatch;
use crate::limits;
use crate::value::{Value, write_string};

/// Appends `value` without whitespace. Numbers and the order of members stay as they were written.
pub fn write(value: &Value, out: &mut Vec<u8>) {
    print(value, false, out);
}

/// JSON that is the same for two values exactly if JSON Schema calls them equal.
pub fn key(value: &Value) -> String {
    let mut out = Vec::new();
    print(value, true, &mut out);
    String::from_utf8(out).expect("only UTF-8 was written")
}

fn print(value: &Value, as_key: bool, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.extend(b"null"),
        Value::Bool(true) => out.extend(b"true"),
        Value::Bool(false) => out.extend(b"false"),
        Value::Number(text) if as_key => out.extend(Decimal::parse(text).to_string().as_bytes()),
        Value::Number(text) => out.extend(text.as_bytes()),
        Value::String(text) => write_string(text, out),
        Value::Array(items) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                print(item, as_key, out);
            }
            out.push(b']');
        }
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().collect();
            if as_key {
                members.sort_unstable_by_key(|(name, _)| name);
            }
            out.push(b'{');
            for (index, (name, member)) in members.into_iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                write_string(name, out);
                out.push(b':');
                print(member, as_key, out);
            }
            out.push(b'}');
        }
    }
}

/// Appends `payload` without whitespace if it is JSON. It builds no tree.
pub fn append_in_one_line(payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    if payload.len() > limits::DECODED_BYTES {
        let (bytes, limit) = (payload.len(), limits::DECODED_BYTES);
        let problem = format!("the record has {bytes} bytes; the limit is {limit}");
        return Err(Mismatch(problem));
    }
    let text = str::from_utf8(payload).map_err(|error| not_json(&error))?;
    serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(|error| not_json(&error))?;
    let (mut quoted, mut escaped, mut depth) = (false, false, 0);
    out.reserve(payload.len());
    for &byte in payload {
        quoted ^= byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        match byte {
            _ if quoted => {}
            b' ' | b'\t' | b'\n' | b'\r' => continue,
            b'[' | b'{' if depth == limits::DEPTH => {
                let problem = format!("the record is nested deeper than {depth} levels");
                return Err(Mismatch(problem));
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        out.push(byte);
    }
    Ok(())
}

pub fn not_json(error: &dyn std::error::Error) -> Mismatch {
    Mismatch(format!("the record is not valid JSON: {error}"))
}

/// The JSON pointer of `target`, which is identified by its address. `None` if it is not in `root`.
pub fn pointer(root: &Value, target: &Value) -> Option<String> {
    match root {
        _ if std::ptr::eq(root, target) => Some(String::new()),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| pointer(item, target).map(|rest| format!("/{index}{rest}"))),
        Value::Object(members) => members.iter().find_map(|(name, member)| {
            pointer(member, target).map(|rest| format!("/{}{rest}", segment(name)))
        }),
        _ => None,
    }
}

/// A name as a part of a JSON pointer in a message.
pub fn segment(name: &str) -> String {
    excerpt(name).replace('~', "~0").replace('/', "~1")
}

/// The start of a user's text, for a message.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}
