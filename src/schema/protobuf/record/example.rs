//! A record in JSON with a value for every field, and for the first field of each oneof.

use serde_json::Value;

use super::wire::{self, Special};
use crate::limits::DEPTH;
use crate::protobuf::tree::{Label, Scalar};
use crate::protobuf::types::{Id, Kind, Slot, Types};

/// The example stops growing at about this size, in bytes. Shared messages multiply quickly.
const SIZE: usize = 64 << 10;
/// Most fields that are considered, including those that are not shown.
const FIELDS: usize = 20_000;

pub fn example(types: &Types, id: Id) -> String {
    let mut example = Example {
        types,
        out: String::new(),
        open: Vec::new(),
        fields: 0,
    };
    example.single(&Kind::Message(id));
    example.out
}

struct Example<'a> {
    types: &'a Types,
    out: String,
    /// The messages around the current value. They are not entered again.
    open: Vec<Id>,
    fields: usize,
}

impl Example<'_> {
    fn can_show(&self, kind: &Kind) -> bool {
        match kind {
            Kind::Message(id) | Kind::Group(id) => {
                !self.open.contains(id) && self.open.len() < DEPTH / 2
            }
            Kind::Map(kinds) => kinds.iter().all(|it| self.can_show(it)),
            Kind::Unknown(_) => false,
            Kind::Scalar(_) | Kind::Enum(_) => true,
        }
    }

    fn message(&mut self, id: Id) {
        let message = self.types.message(id);
        let mut chosen = std::collections::HashSet::new();
        self.out.push('{');
        for slot in &message.slots {
            self.fields += 1;
            if self.out.len() > SIZE || self.fields > FIELDS {
                break;
            }
            let shown = slot.is_repeated() || self.can_show(&slot.kind);
            if shown && slot.oneof.is_none_or(|it| chosen.insert(it)) {
                if !self.out.ends_with('{') {
                    self.out.push(',');
                }
                self.out += &format!("{}:", Value::from(&*slot.json_name));
                self.field(slot);
            }
        }
        self.out.push('}');
    }

    fn field(&mut self, slot: &Slot) {
        let shown = self.can_show(&slot.kind);
        match &slot.kind {
            Kind::Map(kinds) if shown => {
                self.out += match kinds[0] {
                    Kind::Scalar(Scalar::String) => "{\"key\":",
                    Kind::Scalar(Scalar::Bool) => "{\"false\":",
                    _ => "{\"0\":",
                };
                self.single(&kinds[1]);
                self.out.push('}');
            }
            Kind::Map(_) => self.out += "{}",
            kind if slot.label == Some(Label::Repeated) => {
                self.out.push('[');
                if shown {
                    self.single(kind);
                }
                self.out.push(']');
            }
            kind if shown => self.single(kind),
            _ => self.out += "null",
        }
    }

    fn single(&mut self, kind: &Kind) {
        match *kind {
            Kind::Scalar(Scalar::String | Scalar::Bytes) => self.out += "\"\"",
            Kind::Scalar(Scalar::Bool) => self.out += "false",
            Kind::Enum(id) => {
                let it = self.types.enumeration(id);
                self.out += &it
                    .names
                    .get(&it.default)
                    .map_or("0".into(), |name| format!("\"{name}\""));
            }
            Kind::Message(id) | Kind::Group(id) => {
                self.open.push(id);
                match wire::special(self.types, id) {
                    None => self.message(id),
                    Some(Special::Wrapper) => self.field(&self.types.message(id).slots[0]),
                    Some(Special::Timestamp) => self.out += "\"1970-01-01T00:00:00Z\"",
                    Some(Special::Duration) => self.out += "\"0s\"",
                    Some(Special::FieldMask | Special::Value) => self.out += "\"\"",
                    Some(Special::Any) => self.out += "{}",
                }
                self.open.pop();
            }
            _ => self.out.push('0'),
        }
    }
}
