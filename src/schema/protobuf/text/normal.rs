//! The normal form of options: full names, sorted keys, decimal numbers, and one value for an option
//! that was set in several parts.

use std::collections::{BTreeMap, HashSet};

use super::options::items;
use crate::protobuf::tree::{Setting, Value, integer};
use crate::protobuf::types::{Id, Kind, Slot, Types};

/// With `is_exact`, no value is rounded or dropped.
pub fn options(written: &[Setting], types: &Types, scope: Id, is_exact: bool) -> Vec<Setting> {
    let mut by_name: BTreeMap<&str, (Option<&Slot>, Vec<&Setting>)> = BTreeMap::new();
    for option in written {
        let declared = types
            .extension(scope, &option.name)
            .filter(|_| option.custom);
        let name = declared.map_or(&*option.name, |it| it.0);
        let group = by_name.entry(name).or_default();
        group.0 = group.0.or(declared.map(|it| it.1));
        group.1.push(option);
    }
    let mut all = Vec::new();
    for (name, (slot, group)) in by_name {
        let Some(slot) = slot else {
            all.extend(group.into_iter().cloned());
            continue;
        };
        let mut values: Vec<_> = group.into_iter().map(in_braces).collect();
        if !slot.is_repeated() {
            values = vec![merged(values, Some(slot), types, is_exact)];
        }
        all.extend(values.into_iter().map(|value| Setting {
            name: name.into(),
            custom: true,
            path: Vec::new(),
            value,
        }));
    }
    for option in &mut all {
        match &mut option.value {
            Value::List(list) => list
                .iter_mut()
                .for_each(|it| tidy(it, types, scope, is_exact)),
            other => tidy(other, types, scope, is_exact),
        }
    }
    all
}

/// The value of an option with its path. For protoc, the integer `-0` has a sign only in braces.
fn in_braces(option: &Setting) -> Value {
    let mut option = option.clone();
    if matches!(&option.value, Value::Word(word) if integer(word) == Some(0)) {
        option.value = Value::Word("0".into());
    }
    option.nested_value()
}

/// Combines the values of one field. An unknown field counts as repeated, so that no value is lost.
fn merged(mut values: Vec<Value>, slot: Option<&Slot>, types: &Types, is_exact: bool) -> Value {
    if values.len() == 1 {
        return values.remove(0);
    }
    let Some(slot) = slot.filter(|it| !it.is_repeated()) else {
        let mut seen = HashSet::new();
        let all = values.into_iter().flat_map(items);
        return Value::List(
            all.filter(|it| is_exact || seen.insert(it.clone()))
                .collect(),
        );
    };
    if !matches!(values.last(), Some(Value::Map(_))) {
        return values.pop().expect("an option has a value");
    }
    let mut by_key: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for value in values {
        let Value::Map(entries) = value else { continue };
        for (key, value) in entries {
            by_key.entry(key).or_default().push(value);
        }
    }
    let entries = by_key.into_iter().map(|(key, values)| {
        let inner = match slot.kind {
            Kind::Message(id) | Kind::Group(id) => types.message(id).named(&key),
            _ => None,
        };
        (key, merged(values, inner, types, is_exact))
    });
    Value::Map(entries.collect())
}

fn tidy(value: &mut Value, types: &Types, scope: Id, is_exact: bool) {
    match value {
        Value::Text(_) | Value::Bytes(_) => {}
        Value::Word(word) => {
            if let Some(number) = decimal(word, is_exact) {
                *word = number;
            }
        }
        Value::List(list) => {
            list.iter_mut()
                .for_each(|it| tidy(it, types, scope, is_exact));
            if list.len() == 1 {
                *value = list.remove(0);
            }
        }
        Value::Map(entries) => {
            for (key, value) in entries.iter_mut() {
                // A path has an extension in parentheses, but protoc needs brackets in a value.
                let enclosed =
                    |open: char, close: char| key.strip_prefix(open)?.strip_suffix(close);
                let name = enclosed('[', ']').or(enclosed('(', ')').filter(|_| is_exact));
                if let Some((full, _)) = name.and_then(|it| types.extension(scope, it)) {
                    *key = format!("[{full}]");
                }
                tidy(value, types, scope, is_exact);
            }
            entries.retain(|it| !matches!(&it.1, Value::List(list) if list.is_empty()));
            entries.sort_by(|a, b| a.0.cmp(&b.0));
            entries.dedup_by(|a, b| a.0 == b.0);
        }
    }
}

/// Confluent's registry rounds to three decimal places, and drops the sign of a zero.
fn decimal(word: &str, is_exact: bool) -> Option<String> {
    if !word.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
        return None;
    }
    if let Some(number) = integer(word) {
        let is_signed_zero = number == 0 && word.starts_with('-');
        if is_exact && is_signed_zero {
            return Some("-0".into());
        }
        return Some(number.to_string());
    }
    let digits = word.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(word);
    let number = digits.parse().ok().filter(|it: &f64| it.is_finite())?;
    if is_exact {
        let is_signed_zero = number == 0.0 && number.is_sign_negative();
        return Some(if is_signed_zero {
            "-0.0".into()
        } else {
            number.to_string()
        });
    }
    let rounded: f64 = format!("{number:.3}").parse().ok()?;
    // Adding zero removes the sign of a negative zero.
    Some((rounded + 0.0).to_string())
}
