//! Shows a message of Protobuf without its schema, as JSON with the numbers of its fields as names. Pure.
//!
//! The encoding tells only the length of each field, so the types are guesses.

use std::iter::from_fn;
use std::ops::Range;

use serde::Serialize;

use klamm_client::records::hex;

/// The JSON can be several times as long as its message.
const BYTES_MAX: usize = 4 << 20;
/// Deeper messages are shown as bytes.
const DEPTH: usize = 32;
const NUMBERS: Range<u64> = 1..1 << 29;
/// Integers of a fixed size rarely look like a float in this range.
const USUAL_FLOATS: Range<f64> = 1e-9..1e15;

enum Value<'a> {
    Varint(u64),
    Fixed32([u8; 4]),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
}

pub fn decode(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
    if bytes.len() > BYTES_MAX {
        return Err("Protobuf without a schema is decoded only up to 4 MiB");
    }
    let message = without_schema_id(bytes).filter(|it| is_message(it));
    write_message(message.ok_or("the bytes are not Protobuf")?, DEPTH, out);
    Ok(())
}

/// Skips what a serializer with a registry writes first. No field begins with a zero.
fn without_schema_id(bytes: &[u8]) -> Option<&[u8]> {
    if !bytes.starts_with(&[0]) {
        return Some(bytes);
    }
    let mut rest = bytes.get(5..)?;
    for _ in 0..varint(&mut rest)? / 2 {
        varint(&mut rest)?;
    }
    Some(rest)
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().take(10).position(|it| *it < 0x80)?;
    let groups = rest.split_off(..=last)?.iter().rev();
    Some(groups.fold(0, |number, it| number << 7 | u64::from(it & 0x7f)))
}

fn field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let tag = varint(rest).filter(|it| NUMBERS.contains(&(it >> 3)))?;
    let value = match tag & 7 {
        0 => Value::Varint(varint(rest)?),
        1 => Value::Fixed64(rest.split_off(..8)?.try_into().ok()?),
        2 => {
            let length = usize::try_from(varint(rest)?).ok()?;
            Value::Bytes(rest.split_off(..length)?)
        }
        5 => Value::Fixed32(rest.split_off(..4)?.try_into().ok()?),
        _ => return None,
    };
    Some((tag >> 3, value))
}

fn is_message(mut rest: &[u8]) -> bool {
    while !rest.is_empty() {
        if field(&mut rest).is_none() {
            return false;
        }
    }
    true
}

/// A field that repeats at once becomes an array.
fn write_message(mut rest: &[u8], depth: usize, out: &mut Vec<u8>) {
    let mut fields = from_fn(|| field(&mut rest)).peekable();
    out.push(b'{');
    while let Some((number, first)) = fields.next() {
        let is_repeated = fields.peek().is_some_and(|it| it.0 == number);
        out.push(b'"');
        write(&number, out);
        out.extend(b"\":");
        out.extend(is_repeated.then_some(b'['));
        write_value(first, depth, out);
        while let Some((_, next)) = fields.next_if(|it| it.0 == number) {
            out.push(b',');
            write_value(next, depth, out);
        }
        out.extend(is_repeated.then_some(b']'));
        out.extend(fields.peek().map(|_| b','));
    }
    out.push(b'}');
}

fn write_value(value: Value<'_>, depth: usize, out: &mut Vec<u8>) {
    let is_usual = |float: f64| USUAL_FLOATS.contains(&float.abs());
    match value {
        Value::Varint(bits) => write(&bits.cast_signed(), out),
        Value::Fixed32(bytes) if is_usual(f32::from_le_bytes(bytes).into()) => {
            write(&f32::from_le_bytes(bytes), out);
        }
        Value::Fixed64(bytes) if is_usual(f64::from_le_bytes(bytes)) => {
            write(&f64::from_le_bytes(bytes), out);
        }
        Value::Fixed32(bytes) => write(&i32::from_le_bytes(bytes), out),
        Value::Fixed64(bytes) => write(&i64::from_le_bytes(bytes), out),
        Value::Bytes(bytes) => write_bytes(bytes, depth, out),
    }
}

fn write_bytes(bytes: &[u8], depth: usize, out: &mut Vec<u8>) {
    let text = hex::as_text(bytes);
    // Many words are valid messages, too. But a message whose first field is a string begins with a line feed.
    let is_word = text.is_some_and(|it| !it.starts_with(char::is_control));
    if !is_word && depth > 0 && is_message(bytes) {
        write_message(bytes, depth - 1, out);
    } else if let Some(text) = text {
        write(&text, out);
    } else {
        out.extend(b"\"0x");
        out.extend(hex::digits(bytes));
        out.push(b'"');
    }
}

fn write(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("a vector takes every write");
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn decoded(bytes: &[u8]) -> Option<String> {
        let mut out = Vec::new();
        decode(bytes, &mut out).ok()?;
        Some(String::from_utf8(out).unwrap())
    }

    #[test]
    fn fields_are_shown_with_their_likely_types() {
        for (digits, json) in [
            ("", Some("{}")),
            ("089601 12026869", Some(r#"{"1":150,"2":"hi"}"#)),
            ("08ffffffffffffffffff01", Some(r#"{"1":-1}"#)),
            (
                "1a020801 1a020802 2200",
                Some(r#"{"3":[{"1":1},{"1":2}],"4":""}"#),
            ),
            (
                "090000000000002940 150000c03f",
                Some(r#"{"1":12.5,"2":1.5}"#),
            ),
            ("090700000000000000 15feffffff", Some(r#"{"1":7,"2":-2}"#)),
            ("0a02ff00", Some(r#"{"1":"0xff00"}"#)),
            ("000000000700 0801", Some(r#"{"1":1}"#)),
            ("00000000070202 0801", Some(r#"{"1":1}"#)),
            ("0a05ff", None),
            ("08", None),
            ("0f", None),
            ("0000000007ffffffffffffffff7f", None),
        ] {
            let bytes = hex::decode(digits).unwrap();
            assert_eq!(decoded(&bytes).as_deref(), json, "{digits}");
        }
    }

    #[test]
    fn deep_messages_end_in_bytes() {
        let mut bytes = vec![8, 1];
        for _ in 0..60 {
            bytes.splice(..0, [10, bytes.len() as u8]);
        }
        assert_eq!(decoded(&bytes).unwrap().matches('{').count(), DEPTH + 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 3000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_refused_or_become_json(
            bytes in prop::collection::vec(prop::sample::select(&[0u8, 1, 2, 4, 8, 9, 10, 13, 18, 34, 92, 127, 255][..]), 0..14),
        ) {
            let json = decoded(&bytes);
            prop_assert!(json.is_none_or(|it| serde_json::from_str::<serde_json::Value>(&it).is_ok()));
        }
    }
}
