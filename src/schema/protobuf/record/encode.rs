//! Encodes a record from Protobuf's JSON mapping. Fields are written in the order of their numbers.

use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use prost_reflect::prost_types::{Duration, Timestamp};

use super::numbers;
use super::wire::{self, DELIMITED, END_GROUP, START_GROUP, Special, VARINT};
use crate::description::Mismatch;
use crate::fault::{Fault, Outcome, fault, listed, too_deep};
use crate::limits::DEPTH;
use crate::protobuf::tree::{Label, Scalar};
use crate::protobuf::types::{Id, Kind, MessageType, Slot, Types};
use crate::value::Value;

pub fn encode(types: &Types, id: Id, json: &str, out: &mut Vec<u8>) -> Result<(), Mismatch> {
    let value = Value::parse_record(json)?;
    let encoded = Encoder {
        types,
        out,
        depth: 0,
    }
    .message(id, &value);
    encoded.map_err(|it| it.of_message(types.name(id)))
}

struct Encoder<'a> {
    types: &'a Types,
    out: &'a mut Vec<u8>,
    depth: usize,
}

fn expected(what: &str, found: &Value) -> Fault {
    let found = match found {
        Value::Array(_) => "an array".into(),
        Value::Object(_) => "an object".into(),
        other => other.shown(),
    };
    fault(format!("expected {what}, found {found}"))
}

fn object(value: &Value) -> Outcome<&[(String, Value)]> {
    value
        .as_object()
        .ok_or_else(|| expected("an object", value))
}

fn string(value: &Value) -> Outcome<&str> {
    value.as_str().ok_or_else(|| expected("a string", value))
}

/// A time or a duration. The parser would cut off digits after the ninth, and a leap second.
fn exact_time<T: FromStr>(text: &str) -> Option<T> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = fraction.bytes().take_while(u8::is_ascii_digit);
    let is_cut = digits.skip(9).any(|digit| digit != b'0') || whole.contains(":60");
    text.parse().ok().filter(|_| !is_cut)
}

/// The field that a member means. The decoder uses the number of a field whose names belong to others.
fn slot_of<'a>(message: &'a MessageType, key: &str) -> Option<&'a Slot> {
    message.named(key).or_else(|| {
        let slot = message.numbered(key.parse().ok()?)?;
        wire::member_name(message, slot).is_none().then_some(slot)
    })
}

fn bits(scalar: Scalar, value: &Value) -> Option<u64> {
    match value {
        Value::Bool(flag) if scalar == Scalar::Bool => Some(u64::from(*flag)),
        Value::String(text) | Value::Number(text) => numbers::from_text(scalar, text),
        _ => None,
    }
}

impl Encoder<'_> {
    fn message(&mut self, id: Id, value: &Value) -> Outcome {
        self.depth += 1;
        if self.depth > DEPTH {
            return Err(too_deep());
        }
        let message = self.types.message(id);
        match wire::special(self.types, id) {
            Some(special) => self.special(special, message, value)?,
            None => self.members(message, object(value)?, None)?,
        }
        self.depth -= 1;
        Ok(())
    }

    fn members(
        &mut self,
        message: &MessageType,
        members: &[(String, Value)],
        ignored: Option<&str>,
    ) -> Outcome {
        let mut given = Vec::with_capacity(members.len());
        for (key, value) in members.iter().filter(|it| Some(&*it.0) != ignored) {
            let unknown = || fault("the schema has no such field").in_field(key);
            let slot = slot_of(message, key).ok_or_else(unknown)?;
            if *value != Value::Null || self.accepts_null(slot) {
                given.push((slot, value));
            }
        }
        // A oneof sorts as one field, so that its members become neighbours.
        let place = |slot: &Slot| slot.oneof.ok_or(slot.number);
        given.sort_by_key(|it| place(it.0));
        if let Some(pair) = given.windows(2).find(|it| place(it[0].0) == place(it[1].0)) {
            let problem = format!(
                "'{}' is set already, as the same field or in the same oneof",
                pair[0].0.name
            );
            return Err(fault(problem).in_field(&pair[1].0.name));
        }
        given.sort_by_key(|it| it.0.number);
        for &i in &message.required {
            let slot = &message.slots[i];
            if given
                .binary_search_by_key(&slot.number, |it| it.0.number)
                .is_err()
            {
                return Err(fault("the required field is missing").in_field(&slot.name));
            }
        }
        for (slot, value) in given {
            self.field(slot, value)
                .map_err(|it| it.in_field(&slot.name))?;
        }
        Ok(())
    }

    /// For other fields, `null` means that the field is absent.
    fn accepts_null(&self, slot: &Slot) -> bool {
        !slot.is_repeated()
            && match slot.kind {
                Kind::Message(id) => wire::special(self.types, id) == Some(Special::Value),
                Kind::Enum(id) => wire::is_null_value(self.types, id),
                _ => false,
            }
    }

    fn field(&mut self, slot: &Slot, value: &Value) -> Outcome {
        if let Kind::Map(kinds) = &slot.kind {
            for (key, value) in object(value)? {
                self.entry(slot.number, kinds, key, value)
                    .map_err(|it| it.in_field(key))?;
            }
            return Ok(());
        }
        if slot.is_repeated() {
            return self.list(
                slot,
                value
                    .as_array()
                    .ok_or_else(|| expected("an array", value))?,
            );
        }
        let before = self.out.len();
        let start = self.tagged(slot.number, &slot.kind, value)?;
        let implicit = slot.proto3 && slot.label != Some(Label::Optional) && slot.oneof.is_none();
        let is_message = matches!(slot.kind, Kind::Message(_) | Kind::Group(_));
        if implicit && !is_message && self.out[start..].iter().all(|&it| it == 0) {
            self.out.truncate(before);
        }
        Ok(())
    }

    fn entry(&mut self, number: u32, kinds: &[Kind; 2], key: &str, value: &Value) -> Outcome {
        let start = self.tag(number, DELIMITED);
        self.tagged(1, &kinds[0], &Value::String(key.into()))?;
        self.tagged(2, &kinds[1], value)?;
        wire::put_length(start, self.out);
        Ok(())
    }

    fn list(&mut self, slot: &Slot, items: &[Value]) -> Outcome {
        let packed =
            slot.packed && wire::is_number(wire::wire_type(&slot.kind)) && !items.is_empty();
        let start = packed.then(|| self.tag(slot.number, DELIMITED));
        for (i, item) in items.iter().enumerate() {
            let written = if packed {
                self.bare(&slot.kind, item)
            } else {
                self.tagged(slot.number, &slot.kind, item).map(drop)
            };
            written.map_err(|it| it.in_item(i))?;
        }
        if let Some(start) = start {
            wire::put_length(start, self.out);
        }
        Ok(())
    }

    /// Returns the position after the tag.
    fn tag(&mut self, number: u32, wire: u8) -> usize {
        wire::put_tag(number, wire, self.out);
        self.out.len()
    }

    /// Writes a whole field, and returns the position after its tag.
    fn tagged(&mut self, number: u32, kind: &Kind, value: &Value) -> Outcome<usize> {
        let wire = wire::wire_type(kind);
        let start = self.tag(number, wire);
        self.bare(kind, value)?;
        match wire {
            DELIMITED => wire::put_length(start, self.out),
            START_GROUP => wire::put_tag(number, END_GROUP, self.out),
            _ => {}
        }
        Ok(start)
    }

    /// Writes a value without its tag and length.
    fn bare(&mut self, kind: &Kind, value: &Value) -> Outcome {
        match *kind {
            Kind::Message(id) | Kind::Group(id) => self.message(id, value)?,
            Kind::Scalar(Scalar::String) => self.out.extend_from_slice(string(value)?.as_bytes()),
            Kind::Scalar(Scalar::Bytes) => {
                let standard = string(value)?
                    .trim_end_matches('=')
                    .replace('-', "+")
                    .replace('_', "/");
                let decoded = BASE64_STANDARD_NO_PAD.decode_vec(standard, self.out);
                decoded.map_err(|_| expected("bytes in base64", value))?;
            }
            Kind::Scalar(scalar) => {
                let bits = bits(scalar, value).ok_or_else(|| {
                    expected(&format!("a value of type {}", scalar.name()), value)
                })?;
                wire::put_bits(bits, wire::wire_type(kind), self.out);
            }
            Kind::Enum(id) => wire::put_bits(self.constant(id, value)?, VARINT, self.out),
            Kind::Map(_) | Kind::Unknown(_) => {
                return Err(wire::undefined(&self.types.qualified(kind)));
            }
        }
        Ok(())
    }

    fn constant(&self, id: Id, value: &Value) -> Outcome<u64> {
        let constants = self.types.enumeration(id);
        match value.as_str().and_then(|it| constants.numbers.get(it)) {
            Some(&number) => Ok(number as u64),
            None if *value == Value::Null && wire::is_null_value(self.types, id) => Ok(0),
            None => bits(Scalar::Int32, value).ok_or_else(|| {
                let names = listed(constants.names.values().map(String::as_str));
                expected(
                    &format!("a constant of {} ({names})", self.types.name(id)),
                    value,
                )
            }),
        }
    }

    fn special(&mut self, special: Special, message: &MessageType, value: &Value) -> Outcome {
        match special {
            Special::Any => self.any(value),
            Special::Wrapper => self.field(&message.slots[0], value),
            Special::Value => {
                let number = match value {
                    Value::Null => 1,
                    // This type stands for any JSON, so senders do not expect an id to be rounded.
                    Value::Number(text)
                        if !text.contains(['.', 'e', 'E'])
                            && numbers::exact_double(text).is_none() =>
                    {
                        let what = "an integer that a double can hold, or a string";
                        return Err(expected(what, value));
                    }
                    Value::Number(_) => 2,
                    Value::String(_) => 3,
                    Value::Bool(_) => 4,
                    Value::Object(_) => 5,
                    Value::Array(_) => 6,
                };
                let slot = message.numbered(number);
                self.field(
                    slot.ok_or_else(|| wire::undefined("google.protobuf.Value"))?,
                    value,
                )
            }
            Special::FieldMask => match value {
                Value::Object(members) => self.members(message, members, None),
                _ => self.field_mask(string(value)?),
            },
            Special::Timestamp => {
                let time = exact_time(string(value)?)
                    .filter(|it: &Timestamp| wire::TIMESTAMP_SECONDS.contains(&it.seconds));
                let time =
                    time.ok_or_else(|| expected("a time such as \"2030-01-31T12:00:00Z\"", value))?;
                self.time(time.seconds, time.nanos)
            }
            Special::Duration => {
                let time = exact_time(string(value)?)
                    .filter(|it: &Duration| wire::DURATION_SECONDS.contains(&it.seconds));
                let time = time.ok_or_else(|| expected("a duration such as \"1.5s\"", value))?;
                self.time(time.seconds, time.nanos)
            }
        }
    }

    fn time(&mut self, seconds: i64, nanos: i32) -> Outcome {
        for (number, part) in [(1, seconds), (2, nanos.into())] {
            if part != 0 {
                self.tagged(
                    number,
                    &Kind::Scalar(Scalar::Int64),
                    &Value::Number(part.to_string()),
                )?;
            }
        }
        Ok(())
    }

    fn field_mask(&mut self, paths: &str) -> Outcome {
        for path in paths.split(',').filter(|it| !it.is_empty()) {
            let start = self.tag(1, DELIMITED);
            self.out.extend(wire::snake_case(path));
            wire::put_length(start, self.out);
        }
        Ok(())
    }

    /// A message that the schema does not define is accepted in base64, as the decoder prints it.
    fn any(&mut self, any: &Value) -> Outcome {
        let members = object(any)?;
        if members.is_empty() {
            return Ok(());
        }
        let url = any
            .get("@type")
            .ok_or_else(|| fault("an Any needs the member \"@type\""))?;
        self.tagged(1, &Kind::Scalar(Scalar::String), url)?;
        let url = string(url)?;
        let value = any.get("value").filter(|_| members.len() == 2);
        match (wire::packed_type(self.types, url), value) {
            (Some(id), _) if wire::special(self.types, id).is_none() => {
                let start = self.tag(2, DELIMITED);
                self.members(self.types.message(id), members, Some("@type"))?;
                wire::put_length(start, self.out);
            }
            (Some(id), Some(value)) => _ = self.tagged(2, &Kind::Message(id), value)?,
            (None, Some(value)) => _ = self.tagged(2, &Kind::Scalar(Scalar::Bytes), value)?,
            (Some(_), None) => {
                return Err(fault(
                    "this Any needs exactly the members \"@type\" and \"value\"",
                ));
            }
            (None, None) => return Err(wire::undefined(url)),
        }
        Ok(())
    }
}
