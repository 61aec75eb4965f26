//! JSON as text: records in one line, keys for equality, and JSON pointers.

use super::decimal::Decimal;
use crate::description::Mismatch;
use crate::fault::{excerpt, not_json, too_deep, too_large};
use crate::limits;
use crate::value::{Numbers, Value};

/// JSON that is the same for two values exactly if JSON Schema calls them equal.
pub fn key(value: &Value) -> String {
    if let Value::String(_) = value {
        return value.compact(Numbers::AsWritten);
    }
    let mut value = value.clone();
    value.sort_keys();
    unify_numbers(&mut value);
    value.compact(Numbers::AsWritten)
}

fn unify_numbers(value: &mut Value) {
    match value {
        Value::Number(text) => *text = Decimal::parse(text).to_string(),
        Value::Array(items) => items.iter_mut().for_each(unify_numbers),
        Value::Object(members) => members.iter_mut().for_each(|it| unify_numbers(&mut it.1)),
        _ => {}
    }
}

/// Appends `payload` without whitespace if it is JSON. It builds no tree.
pub fn append_in_one_line(payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    if payload.len() > limits::DECODED_BYTES {
        return Err(too_large().into());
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
            b'[' | b'{' if depth == limits::DEPTH => return Err(too_deep().into()),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        out.push(byte);
    }
    Ok(())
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
