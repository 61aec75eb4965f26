//! Reads options. Their names and values are not checked against any declaration.

use std::collections::HashMap;

use super::scanner::{Parsed, Scanner};
use crate::protobuf::tree::{Setting, Value};

/// The rest of a statement after the word `option`.
pub fn statement(s: &mut Scanner) -> Parsed<Setting> {
    let setting = assignment(s, false)?;
    s.require(';')?;
    Ok(setting)
}

/// The options in brackets after a constant or a range, if there are any.
pub fn bracketed(s: &mut Scanner) -> Parsed<Vec<Setting>> {
    of_field(s, false)
}

pub fn of_field(s: &mut Scanner, has_bytes: bool) -> Parsed<Vec<Setting>> {
    let mut options = Vec::new();
    if s.eat('[') {
        while !s.eat(']') {
            options.push(assignment(s, has_bytes)?);
            if !s.eat(',') && s.peek() != Some(']') {
                return s.expected("',' or ']'");
            }
        }
    }
    Ok(options)
}

fn assignment(s: &mut Scanner, has_bytes: bool) -> Parsed<Setting> {
    let custom = s.eat('(');
    let name = s.dotted("the name of an option")?;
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
    let value = if has_bytes && !custom && name == "default" && s.at_string() {
        s.literal()?.into_bytes_value()
    } else {
        value(s)?
    };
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
    let mut name = s.dotted("the name of an extension")?;
    // The type in an `Any`, as in `[type.googleapis.com/shop.Order]`.
    if open == '[' && s.eat('/') {
        name = format!("{name}/{}", s.dotted("the name of a message")?);
    }
    s.require(close)?;
    Ok(Some(format!("{open}{name}{close}")))
}

fn value(s: &mut Scanner) -> Parsed<Value> {
    if s.at_string() {
        return Ok(s.literal()?.into_value());
    }
    let rest: fn(&mut Scanner) -> Parsed<Value> = if s.eat('{') {
        |s| map(s, '}')
    } else if s.eat('<') {
        |s| map(s, '>')
    } else if s.eat('[') {
        list
    } else {
        return s.constant("a value").map(Value::Word);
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
fn map(s: &mut Scanner, close: char) -> Parsed<Value> {
    let mut entries: Vec<(String, Value)> = Vec::new();
    let mut positions = HashMap::new();
    while !s.eat(close) {
        let key = match enclosed(s, '[', ']')? {
            Some(key) => key,
            None => match enclosed(s, '(', ')')? {
                Some(key) => key,
                None => s.dotted(&format!("a key or '{close}'"))?,
            },
        };
        if !matches!(s.peek(), Some('{' | '<' | '[')) {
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
