//! Finds a claim by its name or path. Pure.

use serde_json::{Map, Value};

pub(super) enum Found<'a> {
    Nothing,
    /// The path leads through a value that has no fields.
    NoObject,
    Value(&'a Value),
}

/// The exact name comes first. Each part of a path can have dots itself, as the ids of clients do.
pub(super) fn find<'a>(object: &'a Map<String, Value>, path: &str) -> Found<'a> {
    if let Some(value) = object.get(path) {
        return Found::Value(value);
    }
    let mut found = Found::Nothing;
    for (dot, _) in path.match_indices('.') {
        let inner = match object.get(&path[..dot]) {
            None => continue,
            Some(Value::Object(inner)) => find(inner, &path[dot + 1..]),
            Some(_) => Found::NoObject,
        };
        match inner {
            Found::Value(_) => return inner,
            Found::NoObject => found = inner,
            Found::Nothing => {}
        }
    }
    found
}

/// A single value counts as a list with one element.
pub(in super::super) fn elements_of(value: &Value) -> &[Value] {
    match value {
        Value::Array(all) => all,
        one => std::slice::from_ref(one),
    }
}

/// Whether a claim is this string, number or boolean, or is a list that contains it.
pub(super) fn has_value(claims: &Map<String, Value>, name: &str, wanted: &str) -> bool {
    let is_wanted = |value: &Value| match value {
        Value::String(text) => text == wanted,
        other => wanted.parse::<Value>().is_ok_and(|it| it == *other),
    };
    matches!(find(claims, name), Found::Value(value) if elements_of(value).iter().any(is_wanted))
}
