//! What Karapace keeps of a descriptor: its messages, fields and enums. It drops their options, the services, and the
//! mark that makes a message the entry of a map.

use std::fmt::Write;

use super::tree::{File, Label, Message};
use super::types::{Definition, Id, Kind, Slot, Types};

/// Whether a file has nothing in its messages that Karapace would have dropped.
pub fn is_bare(file: &File) -> bool {
    fn has_no_options(message: &Message) -> bool {
        message.options.is_empty()
            && message.members().all(|(field, _)| field.options.is_empty())
            && message.messages.iter().all(has_no_options)
    }
    file.services.is_empty() && file.body.messages.iter().all(has_no_options)
}

/// A text that is the same for files whose records have the same bytes and the same names. `top` has the messages
/// at the top level.
pub fn outline(file: &File, types: &Types, top: &[Id]) -> String {
    let mut out = format!("{} {}\n", file.is_proto3(), order(types, top));
    let mut own: Vec<Id> = (0..types.nodes.len())
        .filter(|&id| types.nodes[id].file == types.file && types.as_entry(id).is_none())
        .collect();
    own.sort_by_key(|&id| types.name(id));
    for id in own {
        let name = types.name(id);
        match &types.nodes[id].definition {
            Definition::Message(message) => {
                _ = writeln!(out, "message {name} {}", order(types, &message.nested));
                for slot in &message.slots {
                    let oneof = slot.oneof.map(|index| &message.oneofs[index]);
                    _ = writeln!(
                        out,
                        "{} {} {} {oneof:?}",
                        slot.number,
                        slot.name,
                        type_of(types, slot)
                    );
                }
            }
            Definition::Enum(it) => {
                _ = writeln!(out, "enum {name} {} {:?}", it.default, it.numbers)
            }
            Definition::None => {}
        }
    }
    out
}

/// A record names its message by its position.
fn order(types: &Types, messages: &[Id]) -> String {
    let names: Vec<&str> = messages.iter().map(|&id| types.name(id)).collect();
    names.join(",")
}

fn type_of(types: &Types, slot: &Slot) -> String {
    let pair = match &slot.kind {
        Kind::Map(pair) => Some([&pair[0], &pair[1]]),
        &Kind::Message(id) if slot.is_repeated() => types.as_entry(id),
        _ => None,
    };
    match pair {
        Some(pair) => format!("map {:?}", pair.map(|kind| types.qualified(kind))),
        None => format!(
            "{:?} {}",
            slot.label.map(Label::name),
            types.qualified(&slot.kind)
        ),
    }
}
