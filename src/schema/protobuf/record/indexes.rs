//! The indexes before a payload. They name its message by its position in the file.

use crate::description::Mismatch;
use crate::fault::listed;
use crate::protobuf::types::{Id, Types};
use crate::varint;

/// `top` are the messages at the top level. A long list fails at the first index without a message.
pub fn read(types: &Types, top: &[Id], payload: &mut &[u8]) -> Result<Id, Mismatch> {
    let mut next = || {
        let number = varint::read(payload).ok().map(varint::unzigzag);
        let number = number.and_then(|it| usize::try_from(it).ok());
        number
            .ok_or_else(|| Mismatch("the record does not start with valid message indexes".into()))
    };
    let count = next()?;
    let mut id = at(top, if count == 0 { 0 } else { next()? })?;
    for _ in 1..count {
        id = at(&types.message(id).nested, next()?)?;
    }
    Ok(id)
}

pub fn at(messages: &[Id], index: usize) -> Result<Id, Mismatch> {
    let missing = || Mismatch(format!("the schema has no message at index {index}"));
    messages.get(index).copied().ok_or_else(missing)
}

pub fn write(types: &Types, top: &[Id], mut id: Id, out: &mut Vec<u8>) {
    let mut indexes = Vec::new();
    while top.first() != Some(&id) || !indexes.is_empty() {
        if let Some(index) = top.iter().position(|&it| it == id) {
            indexes.push(index);
            break;
        }
        let parent = types.nodes[id].parent;
        let index = types.message(parent).nested.iter().position(|&it| it == id);
        indexes.push(index.expect("the message was found below the top level"));
        id = parent;
    }
    // The first message has no indexes.
    indexes.push(indexes.len());
    for &number in indexes.iter().rev() {
        varint::write_signed(number as i64, out);
    }
}

/// The messages that indexes can name, each before those inside it.
pub fn all(types: &Types, top: &[Id]) -> Vec<Id> {
    let mut seen = std::collections::HashSet::new();
    let mut pending: Vec<_> = top.iter().rev().copied().collect();
    let mut all = Vec::new();
    while let Some(id) = pending.pop() {
        if types.entry(id).is_none() && seen.insert(id) {
            all.push(id);
            pending.extend(types.message(id).nested.iter().rev());
        }
    }
    all
}

/// Finds a message by its full name, or by the end of it if that is unique.
pub fn named(types: &Types, top: &[Id], name: &str) -> Result<Id, Mismatch> {
    let all = all(types, top);
    let name = name.trim_start_matches('.');
    let exact =
        |spelling: fn(&Types, Id) -> &str| all.iter().find(|&&id| spelling(types, id) == name);
    if let Some(&id) = exact(Types::name).or_else(|| exact(Types::local_name)) {
        return Ok(id);
    }
    let ends = |id: &Id| {
        types
            .name(*id)
            .strip_suffix(name)
            .is_some_and(|it| it.ends_with('.'))
    };
    let found: Vec<_> = all.iter().copied().filter(ends).collect();
    let (problem, choices) = match found[..] {
        [id] => return Ok(id),
        [] => ("no message", &all),
        _ => ("several messages", &found),
    };

    Err(Mismatch(format!(
        "the schema has {problem} named '{name:.200}'; use one of: {}",
        listed(choices.iter().map(|&id| types.name(id)))
    )))
}
