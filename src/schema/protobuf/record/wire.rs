//! The binary encoding, and what encoder and decoder share.

use crate::fault::{Fault, Outcome, excerpt, fault, too_deep};
use crate::limits::DEPTH;
use crate::protobuf::tree::Scalar;
use crate::protobuf::types::{Id, Kind, MessageType, ROOT, Slot, Types};
use crate::varint;

pub const VARINT: u8 = 0;
pub const FIXED64: u8 = 1;
pub const DELIMITED: u8 = 2;
pub const START_GROUP: u8 = 3;
pub const END_GROUP: u8 = 4;
pub const FIXED32: u8 = 5;

/// The years 1 to 9999.
pub const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// About 10,000 years.
pub const DURATION_SECONDS: std::ops::RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;

pub fn undefined(name: &str) -> Fault {
    fault(format!(
        "the schema does not define the type {}",
        excerpt(name)
    ))
}

/// The messages of Google that have their own JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Special {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Value,
    /// Written as its only field: the wrappers, `Struct` and `ListValue`.
    Wrapper,
}

pub fn special(types: &Types, id: Id) -> Option<Special> {
    Some(match types.name(id).strip_prefix("google.protobuf.")? {
        "Any" => Special::Any,
        "Timestamp" => Special::Timestamp,
        "Duration" => Special::Duration,
        "FieldMask" => Special::FieldMask,
        "Value" => Special::Value,
        "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value"
        | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue"
            if types.message(id).slots.len() == 1 =>
        {
            Special::Wrapper
        }
        _ => return None,
    })
}

pub fn is_null_value(types: &Types, id: Id) -> bool {
    types.name(id) == "google.protobuf.NullValue"
}

/// The message that the URL in an `Any` names.
pub fn packed_type(types: &Types, url: &str) -> Option<Id> {
    match types.kind(ROOT, url.rsplit('/').next()?) {
        Kind::Message(id) => Some(id),
        _ => None,
    }
}

/// The name of a field in JSON. In proto2, `a_b` and `aB` can be two fields with one JSON name.
pub fn member_name<'a>(message: &MessageType, slot: &'a Slot) -> Option<&'a str> {
    let is_own = |name: &&str| message.named(name).map(|it| it.number) == Some(slot.number);
    [&*slot.json_name, &*slot.name].into_iter().find(is_own)
}

/// A path of a `FieldMask`, from its spelling in JSON.
pub fn snake_case(path: &str) -> impl Iterator<Item = u8> {
    path.bytes().flat_map(|byte| {
        let underscore = byte.is_ascii_uppercase().then_some(b'_');
        underscore.into_iter().chain([byte.to_ascii_lowercase()])
    })
}

pub fn wire_type(kind: &Kind) -> u8 {
    use Scalar::*;
    match kind {
        Kind::Scalar(Double | Fixed64 | Sfixed64) => FIXED64,
        Kind::Scalar(Float | Fixed32 | Sfixed32) => FIXED32,
        Kind::Scalar(String | Bytes) | Kind::Message(_) | Kind::Map(_) | Kind::Unknown(_) => {
            DELIMITED
        }
        Kind::Scalar(_) | Kind::Enum(_) => VARINT,
        Kind::Group(_) => START_GROUP,
    }
}

pub fn is_number(wire: u8) -> bool {
    matches!(wire, VARINT | FIXED32 | FIXED64)
}

/// One occurrence of a field.
#[derive(Clone, Copy, Default)]
pub struct Item<'a> {
    pub number: u32,
    pub wire: u8,
    /// Without the tag, the length, or the end of the group.
    pub bytes: &'a [u8],
}

impl Item<'_> {
    /// The bits of a number. Zero if there are no bytes.
    pub fn bits(mut self) -> u64 {
        if self.wire == VARINT {
            return varint::read(&mut self.bytes).unwrap_or(0);
        }
        self.bytes
            .iter()
            .rev()
            .fold(0, |bits, &byte| bits << 8 | u64::from(byte))
    }
}

/// Reads a tag and its value.
pub fn item<'a>(input: &mut &'a [u8], depth: usize) -> Outcome<Item<'a>> {
    let tag = varint::read(input)?;
    let (number, wire) = (u32::try_from(tag).unwrap_or(0) >> 3, tag as u8 & 7);
    if number == 0 {
        return Err(fault(
            "the bytes are not Protobuf: a field has an invalid number",
        ));
    }
    if wire != START_GROUP {
        return value(input, number, wire);
    }
    if depth > DEPTH {
        return Err(too_deep());
    }
    let start = *input;
    loop {
        let bytes = &start[..start.len() - input.len()];
        let inner = item(input, depth + 1)?;
        if inner.wire == END_GROUP && inner.number == number {
            return Ok(Item {
                number,
                wire,
                bytes,
            });
        }
    }
}

/// Reads a value that is not a group.
pub fn value<'a>(input: &mut &'a [u8], number: u32, wire: u8) -> Outcome<Item<'a>> {
    let length = match wire {
        VARINT => {
            let mut rest = *input;
            varint::read(&mut rest)?;
            input.len() - rest.len()
        }
        FIXED64 => 8,
        FIXED32 => 4,
        DELIMITED => usize::try_from(varint::read(input)?).unwrap_or(usize::MAX),
        END_GROUP => 0,
        _ => {
            return Err(fault(format!(
                "the bytes are not Protobuf: {wire} is not a wire type"
            )));
        }
    };
    let bytes = input.split_off(..length);
    let bytes =
        bytes.ok_or_else(|| fault(format!("the bytes end inside field number {number}")))?;
    Ok(Item {
        number,
        wire,
        bytes,
    })
}

pub fn put_tag(number: u32, wire: u8, out: &mut Vec<u8>) {
    varint::write(u64::from(number) << 3 | u64::from(wire), out);
}

pub fn put_bits(bits: u64, wire: u8, out: &mut Vec<u8>) {
    match wire {
        FIXED64 => out.extend(bits.to_le_bytes()),
        FIXED32 => out.extend((bits as u32).to_le_bytes()),
        _ => varint::write(bits, out),
    }
}

/// Inserts the length of the bytes from `start` before them.
pub fn put_length(start: usize, out: &mut Vec<u8>) {
    let end = out.len();
    varint::write((end - start) as u64, out);
    let added = out.len() - end;
    out[start..].rotate_right(added);
}
