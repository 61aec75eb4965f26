//! Reads options. Their names and values are not checked against any declaration.

use std::collections::HashMap;

use super::scanner::{Parsed, Scanner};
use crate::protobuf::tree::{Setting, Value};

/// The rest of a statement after the word `option`.
pub fn statement(s: &mut Scanner) -> Parsed<Setting> {
    let setting = assignment(s)?;
    s.require(';')?;
    Ok(setting)
}

/// The options in brackets after a field, if there are any.
pub fn bracketed(s: &mut Scanner) -> Parsed<Vec<Setting>> {
    let mut options = Vec::new();
    if s.eat('[') {
        while !s.eat(']') {
            options.push(assignment(s)?);
            if !s.eat(',') && s.peek() != Some(']') {
                return s.expected("',' or ']'");
            }
        }
    }
    Ok(options)
}

fn assignment(s: &mut Scanner) -> Parsed<Setting> {
    let custom = s.eat('(');
    let name = s.word("the name of an option")?;
    let mut path = Vec::new();
    if custom {
        s.require(')')?;
        while s.eat('.') {
            s.enter()?;
            path.push(match enclosed(s, '(', ')')? {
                Some(extension) => extension,
                None => s.name()?,
            });
        }
    }
    s.require('=')?;
    let value = value(s)?;
    path.iter().for_each(|_| s.leave());
    Ok(Setting {
        name,
        custom,
        path,
        value,
    })
}

/// The name of an extension, with its brackets.
fn enclosed(s: &mut Scanner, open: char, close: char) -> Parsed<Option<String>> {
    if !s.eat(open) {
        return Ok(None);
    }
    let name = s.word("the name of an extension")?;
    s.require(close)?;
    Ok(Some(format!("{open}{name}{close}")))
}

fn value(s: &mut Scanner) -> Parsed<Value> {
    if s.at_string() {
        return s.string().map(Value::Text);
    }
    let rest = if s.eat('{') {
        map
    } else if s.eat('[') {
        list
    } else {
        return s.word("a value").map(Value::Word);
    };
    s.enter()?;
    let value = rest(s)?;
    s.leave();
    Ok(value)
}

fn list(s: &mut Scanner) -> Parsed<Value> {
    let mut items = Vec::new();
    while !s.eat(']') {
        items.push(value(s)?);
        if !s.eat(',') && s.peek() != Some(']') {
            return s.expected("',' or ']'");
        }
    }
    Ok(Value::List(items))
}

/// The values of a repeated key are collected in a list.
fn map(s: &mut Scanner) -> Parsed<Value> {
    let mut entries: Vec<(String, Value)> = Vec::new();
    let mut positions = HashMap::new();
    while !s.eat('}') {
        let key = match enclosed(s, '[', ']')? {
            Some(key) => key,
            None => match enclosed(s, '(', ')')? {
                Some(key) => key,
                None => s.word("a key or '}'")?,
            },
        };
        if s.peek() != Some('{') {
            s.require(':')?;
        }
        let value = value(s)?;
        let position = *positions.entry(key.clone()).or_insert(entries.len());
        if let Some((_, earlier)) = entries.get_mut(position) {
            let mut all = items(std::mem::replace(earlier, Value::List(Vec::new())));
            all.extend(items(value));
            *earlier = Value::List(all);
        } else {
            entries.push((key, value));
        }
        let _ = s.eat(',') || s.eat(';');
    }
    Ok(Value::Map(entries))
}

/// The items of a list, or the value alone.
pub fn items(value: Value) -> Vec<Value> {
    match value {
        Value::List(items) => items,
        other => vec![other],
    }
}
