//! Prints a record as JSON, as Confluent's console consumer does: fields by number, with their JSON
//! names, and with defaults for absent fields that are not messages, in a oneof or optional in proto3.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::{Duration, Timestamp};

use super::numbers;
use super::wire::{self, DELIMITED, END_GROUP, Item, START_GROUP, Special};
use crate::description::Mismatch;
use crate::fault::{Outcome, fault, too_deep, too_large};
use crate::limits::{DECODED_BYTES, DEPTH, RECORD_STEPS};
use crate::protobuf::tree::{Label, Scalar, bytes, camel_case, integer};
use crate::protobuf::types::{Id, Kind, MessageType, Slot, Types};
use crate::value::{fits_escaped, write_string};
use crate::work::Work;

pub fn decode(types: &Types, id: Id, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    let end = out.len() + DECODED_BYTES;
    let mut decoder = Decoder {
        types,
        out,
        end,
        work: Work::new(RECORD_STEPS),
        depth: 0,
    };
    let decoded = decoder.message(
        id,
        &[Item {
            bytes,
            ..Item::default()
        }],
    );
    decoded
        .and_then(|()| decoder.spend(0))
        .map_err(|it| it.of_message(types.name(id)))
}

/// The steps for a field that is read or looked for.
const FIELD_STEPS: usize = 4;
/// The further steps for a field that is kept. They bound the memory.
const ITEM_STEPS: usize = 16;

struct Decoder<'a> {
    types: &'a Types,
    out: &'a mut Vec<u8>,
    end: usize,
    work: Work,
    depth: usize,
}

/// The occurrences of one field among sorted items.
fn numbered<'a, 'b>(items: &'a [Item<'b>], number: u32) -> &'a [Item<'b>] {
    let rest = &items[items.partition_point(|it| it.number < number)..];
    &rest[..rest.partition_point(|it| it.number == number)]
}

fn last<'a>(items: &[Item<'a>], number: u32) -> Item<'a> {
    numbered(items, number).last().copied().unwrap_or_default()
}

fn text(item: Item<'_>) -> Outcome<&str> {
    std::str::from_utf8(item.bytes).map_err(|_| fault("the string is not valid UTF-8"))
}

/// A value with another wire type counts as an unknown field.
fn accepts(kind: &Kind, repeated: bool, wire: u8) -> bool {
    match kind {
        Kind::Unknown(_) => true,
        // A schema that was registered as a descriptor has messages in place of its groups.
        Kind::Message(_) | Kind::Group(_) => matches!(wire, DELIMITED | START_GROUP),
        _ => wire == wire::wire_type(kind) || repeated && wire == DELIMITED,
    }
}

impl Decoder<'_> {
    fn spend(&mut self, steps: usize) -> Outcome {
        if self.out.len() > self.end {
            return Err(too_large());
        }
        self.work
            .spend(steps)
            .map_err(|_| fault("the record has too many fields to decode"))
    }

    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn string(&mut self, text: &str) {
        write_string(text, self.out);
    }

    /// For text from the record. Escapes multiply its size, so the room is checked first.
    fn checked_string(&mut self, text: &str) -> Outcome {
        let room = self.end.saturating_sub(self.out.len());
        let fits = fits_escaped(text.as_bytes(), |byte| byte < 0x20, room);
        fits.then(|| self.string(text)).ok_or_else(too_large)
    }

    fn comma(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.put(",");
        }
    }

    /// Reads the wanted fields of a message, in the order of the record. Several parts are merged.
    fn split<'b>(
        &mut self,
        parts: &[Item<'b>],
        wanted: &dyn Fn(&Item) -> bool,
    ) -> Outcome<Vec<Item<'b>>> {
        let mut items = Vec::new();
        for part in parts {
            let mut input = part.bytes;
            while !input.is_empty() {
                let item = wire::item(&mut input, self.depth)?;
                // Finding the end of a group reads its content, again for each group around it.
                let scanned = if item.wire == START_GROUP {
                    item.bytes.len()
                } else {
                    0
                };
                self.spend(FIELD_STEPS + scanned)?;
                if item.wire == END_GROUP {
                    return Err(fault(
                        "the bytes are not Protobuf: a group ends without a start",
                    ));
                }
                if wanted(&item) {
                    self.spend(ITEM_STEPS)?;
                    items.push(item);
                }
            }
        }
        Ok(items)
    }

    /// The known fields of a message, sorted by number.
    fn items<'b>(&mut self, message: &MessageType, parts: &[Item<'b>]) -> Outcome<Vec<Item<'b>>> {
        self.spend(FIELD_STEPS * (1 + message.slots.len() + message.oneofs.len()))?;
        let known = |item: &Item| {
            message
                .numbered(item.number)
                .is_some_and(|it| accepts(&it.kind, it.is_repeated(), item.wire))
        };
        let mut items = self.split(parts, &known)?;
        if !message.oneofs.is_empty() {
            drop_replaced_choices(message, &mut items);
        }
        items.sort_by_key(|it| it.number);
        Ok(items)
    }

    fn message(&mut self, id: Id, parts: &[Item]) -> Outcome {
        self.depth += 1;
        if self.depth > DEPTH {
            return Err(too_deep());
        }
        let message = self.types.message(id);
        let items = self.items(message, parts)?;
        if let Some(special) = wire::special(self.types, id) {
            self.special(special, message, &items)?;
        } else {
            self.put("{");
            self.members(message, &items)?;
            self.put("}");
        }
        self.depth -= 1;
        Ok(())
    }

    fn members(&mut self, message: &MessageType, items: &[Item]) -> Outcome {
        for slot in &message.slots {
            let items = numbered(items, slot.number);
            if items.is_empty() && !slot.is_repeated() {
                if slot.label == Some(Label::Required) {
                    return Err(fault("the required field is missing").in_field(&slot.name));
                }
                let has_default = matches!(slot.kind, Kind::Scalar(_) | Kind::Enum(_));
                if !has_default || slot.oneof.is_some() || slot.proto3 && slot.label.is_some() {
                    continue;
                }
            }
            self.comma();
            match wire::member_name(message, slot) {
                Some(name) => self.string(name),
                None => self.string(&slot.number.to_string()),
            }
            self.put(":");
            self.field(slot, items)
                .map_err(|it| it.in_field(&slot.name))?;
        }
        Ok(())
    }

    fn field(&mut self, slot: &Slot, items: &[Item]) -> Outcome {
        match (&slot.kind, &slot.default) {
            (Kind::Map(kinds), _) => self.map(kinds, items),
            (kind, _) if slot.is_repeated() => self.list(kind, items),
            (kind, Some(default)) if items.is_empty() => self.default(kind, default),
            (kind, _) => self.single(kind, items),
        }
    }

    fn list(&mut self, kind: &Kind, items: &[Item]) -> Outcome {
        let wire = wire::wire_type(kind);
        self.put("[");
        for (i, item) in items.iter().enumerate() {
            if wire::is_number(wire) && item.wire == DELIMITED {
                let mut packed = item.bytes;
                while !packed.is_empty() {
                    self.comma();
                    self.single(kind, &[wire::value(&mut packed, item.number, wire)?])?;
                }
            } else {
                self.comma();
                self.single(kind, &[*item]).map_err(|it| it.in_item(i))?;
            }
        }
        self.put("]");
        Ok(())
    }

    /// The last entry for a key counts. Entries keep the order of the record.
    fn map(&mut self, kinds: &[Kind; 2], entries: &[Item]) -> Outcome {
        let known = |it: &Item| {
            kinds
                .get(it.number as usize - 1)
                .is_some_and(|kind| accepts(kind, false, it.wire))
        };
        let mut latest = BTreeMap::new();
        let mut all = Vec::new();
        for entry in entries {
            self.spend(ITEM_STEPS)?;
            let mut items = self.split(&[*entry], &known)?;
            items.sort_by_key(|it| it.number);
            let key = last(&items, 1);
            let numeric = wire::is_number(key.wire);
            let identity = if numeric {
                (key.bits(), &[][..])
            } else {
                (0, key.bytes)
            };
            if let Some(earlier) = latest.insert(identity, all.len()) {
                all[earlier] = None;
            }
            all.push(Some(items));
        }
        self.put("{");
        for items in all.into_iter().flatten() {
            self.comma();
            let start = self.out.len();
            self.single(&kinds[0], numbered(&items, 1))?;
            if self.out[start] != b'"' {
                let key = self.out.split_off(start);
                self.string(&String::from_utf8_lossy(&key));
            }
            self.put(":");
            self.single(&kinds[1], numbered(&items, 2))?;
        }
        self.put("}");
        Ok(())
    }

    /// Prints one value. Without items, it is the default of the type.
    fn single(&mut self, kind: &Kind, items: &[Item]) -> Outcome {
        let item = items.last().copied().unwrap_or_default();
        match *kind {
            Kind::Message(id) | Kind::Group(id) => self.message(id, items)?,
            Kind::Scalar(Scalar::String) => self.checked_string(text(item)?)?,
            Kind::Scalar(Scalar::Bytes) => self.string(&BASE64_STANDARD.encode(item.bytes)),
            Kind::Scalar(scalar) => numbers::print(scalar, item.bits(), self.out),
            Kind::Enum(id) if items.is_empty() => {
                self.constant(id, self.types.enumeration(id).default)
            }
            Kind::Enum(id) => self.constant(id, item.bits() as i32),
            Kind::Map(_) | Kind::Unknown(_) => {
                return Err(wire::undefined(&self.types.qualified(kind)));
            }
        }
        self.spend(0)
    }

    fn constant(&mut self, id: Id, number: i32) {
        match self.types.enumeration(id).names.get(&number) {
            _ if wire::is_null_value(self.types, id) => self.put("null"),
            Some(name) => self.string(name),
            None => numbers::print(Scalar::Int32, number as u64, self.out),
        }
    }

    fn default(&mut self, kind: &Kind, written: &str) -> Outcome {
        match *kind {
            Kind::Scalar(Scalar::String) | Kind::Enum(_) => self.string(written),
            Kind::Scalar(Scalar::Bytes) => self.string(&BASE64_STANDARD.encode(bytes(written))),
            Kind::Scalar(scalar) => {
                let bits = match integer(written) {
                    Some(number) => numbers::from_integer(scalar, number),
                    // For protoc, `1e999` is infinity.
                    None => numbers::from_text(scalar, written)
                        .or_else(|| numbers::from_float(scalar, written.parse().ok()?)),
                };
                numbers::print(scalar, bits.unwrap_or(0), self.out);
            }
            _ => self.single(kind, &[])?,
        }
        self.spend(written.len())
    }

    fn special(&mut self, special: Special, message: &MessageType, items: &[Item]) -> Outcome {
        let (seconds, nanos) = match special {
            Special::Timestamp | Special::Duration => {
                (last(items, 1).bits() as i64, last(items, 2).bits() as i32)
            }
            _ => (0, 0),
        };
        match special {
            Special::Any => self.any(text(last(items, 1))?, last(items, 2))?,
            Special::Wrapper => self.field(&message.slots[0], items)?,
            Special::Value => match items.last().and_then(|it| message.numbered(it.number)) {
                Some(Slot {
                    kind: Kind::Scalar(Scalar::Double),
                    number,
                    ..
                }) if !f64::from_bits(last(items, *number).bits()).is_finite() => {
                    return Err(fault(
                        "the Value is infinite or NaN, and would become a string in JSON",
                    ));
                }
                Some(slot) => self.field(slot, numbered(items, slot.number))?,
                None => self.put("null"),
            },
            Special::FieldMask => self.field_mask(message, items)?,
            Special::Timestamp
                if wire::TIMESTAMP_SECONDS.contains(&seconds)
                    && (0..1_000_000_000).contains(&nanos) =>
            {
                self.string(&Timestamp { seconds, nanos }.to_string());
            }
            Special::Duration
                if wire::DURATION_SECONDS.contains(&seconds)
                    && nanos.unsigned_abs() < 1_000_000_000 =>
            {
                self.string(&Duration { seconds, nanos }.to_string());
            }
            Special::Timestamp | Special::Duration => {
                return Err(fault(format!(
                    "{seconds} seconds and {nanos} nanoseconds are out of range"
                )));
            }
        }
        Ok(())
    }

    /// A mask with a path that its string would change, such as `userId`, is printed as a plain message.
    fn field_mask(&mut self, message: &MessageType, items: &[Item]) -> Outcome {
        let mut paths = Vec::with_capacity(items.len());
        for item in items {
            let stored = text(*item)?;
            let path = camel_case(stored, false);
            if path.is_empty() || path.contains(',') || wire::snake_case(&path).ne(stored.bytes()) {
                self.put("{");
                self.members(message, items)?;
                self.put("}");
                return Ok(());
            }
            paths.push(path);
        }
        self.checked_string(&paths.join(","))
    }

    /// A message that the schema does not define is printed in base64.
    fn any(&mut self, url: &str, value: Item) -> Outcome {
        if url.is_empty() && value.bytes.is_empty() {
            self.put("{}");
            return Ok(());
        }
        self.put("{\"@type\":");
        self.checked_string(url)?;
        match wire::packed_type(self.types, url) {
            Some(id) if wire::special(self.types, id).is_none() => {
                let message = self.types.message(id);
                let items = self.items(message, &[value])?;
                self.members(message, &items)?;
            }
            id => {
                self.put(",\"value\":");
                self.single(
                    &id.map_or(Kind::Scalar(Scalar::Bytes), Kind::Message),
                    &[value],
                )?;
            }
        }
        self.put("}");
        Ok(())
    }
}

/// A field of a oneof replaces the other fields of that oneof before it.
fn drop_replaced_choices(message: &MessageType, items: &mut Vec<Item>) {
    let mut chosen = vec![None; message.oneofs.len()];
    items.reverse();
    items.retain(|item| {
        let Some(oneof) = message.numbered(item.number).and_then(|it| it.oneof) else {
            return true;
        };
        let kept = *chosen[oneof].get_or_insert(item.number) == item.number;
        if !kept {
            // No field has this number, so all earlier items are dropped.
            chosen[oneof] = Some(0);
        }
        kept
    });
    items.reverse();
}
