//! Converts numbers and booleans between their bits and their text.

use std::io::Write;

use crate::protobuf::tree::Scalar::{self, *};
use crate::value::same_digits;
use crate::varint::{unzigzag, zigzag};

/// `None` if the text is not a value of this type.
pub fn from_text(scalar: Scalar, text: &str) -> Option<u64> {
    match scalar {
        Bool => text.parse::<bool>().ok().map(u64::from),
        // By way of a double, it would be rounded twice.
        Float => {
            let number = text.parse::<f32>().ok()?;
            is_in_range(text, number.into()).then_some(number.to_bits().into())
        }
        Double => {
            let number = text.parse::<f64>().ok()?;
            is_in_range(text, number).then_some(number.to_bits())
        }
        _ => match text.parse() {
            Ok(number) => from_integer(scalar, number),
            Err(_) => from_float(scalar, exact_double(text)?),
        },
    }
}

/// Only a word, such as `Infinity`, may mean infinity.
fn is_in_range(text: &str, number: f64) -> bool {
    number.is_finite() || !text.contains(|c: char| c.is_ascii_digit())
}

/// `None` if the nearest double is another number, and is printed as another one.
pub fn exact_double(text: &str) -> Option<f64> {
    let number = text.parse::<f64>().ok()?;
    let is_same = |printed: &str| same_digits(text, printed);
    (is_same(&format!("{number:e}")) || is_same(&format!("{number:.0}"))).then_some(number)
}

pub fn from_float(scalar: Scalar, number: f64) -> Option<u64> {
    /// Larger integers may have been rounded on their way into a float.
    const EXACT: f64 = (1u64 << 53) as f64;
    match scalar {
        Double => Some(number.to_bits()),
        Float => {
            let narrow = number as f32;
            (narrow.is_finite() == number.is_finite()).then_some(narrow.to_bits().into())
        }
        _ if number.fract() == 0.0 && number.abs() < EXACT => from_integer(scalar, number as i128),
        _ => None,
    }
}

pub fn from_integer(scalar: Scalar, number: i128) -> Option<u64> {
    let fits = match scalar {
        Float | Double => return from_float(scalar, number as f64),
        Int32 | Sint32 | Sfixed32 => i32::try_from(number).is_ok(),
        Uint32 | Fixed32 => u32::try_from(number).is_ok(),
        Int64 | Sint64 | Sfixed64 => i64::try_from(number).is_ok(),
        Uint64 | Fixed64 => u64::try_from(number).is_ok(),
        Bool | String | Bytes => false,
    };
    fits.then(|| match scalar {
        Sint32 | Sint64 => zigzag(number as i64),
        _ => number as u64,
    })
}

/// Appends JSON. Integers of 64 bits are strings, because JavaScript would round them.
pub fn print(scalar: Scalar, bits: u64, out: &mut Vec<u8>) {
    let written = match scalar {
        Bool => write!(out, "{}", bits != 0),
        Int32 | Sfixed32 => write!(out, "{}", bits as i32),
        Sint32 => write!(out, "{}", unzigzag(u64::from(bits as u32))),
        Uint32 | Fixed32 => write!(out, "{}", bits as u32),
        Int64 | Sfixed64 => write!(out, "\"{}\"", bits as i64),
        Sint64 => write!(out, "\"{}\"", unzigzag(bits)),
        Uint64 | Fixed64 => write!(out, "\"{bits}\""),
        Float => {
            let number = f32::from_bits(bits as u32);
            float(
                number.into(),
                format_args!("{number:?}"),
                format_args!("{number:E}"),
                out,
            )
        }
        Double => {
            let number = f64::from_bits(bits);
            float(
                number,
                format_args!("{number:?}"),
                format_args!("{number:E}"),
                out,
            )
        }
        String | Bytes => unreachable!("not a number"),
    };
    written.expect("a vector accepts all bytes");
}

/// Spells a float as Java does.
fn float(
    number: f64,
    plain: std::fmt::Arguments,
    scientific: std::fmt::Arguments,
    out: &mut Vec<u8>,
) -> std::io::Result<()> {
    if number.is_nan() {
        write!(out, "\"NaN\"")
    } else if number.is_infinite() {
        write!(out, "\"{}Infinity\"", if number < 0.0 { "-" } else { "" })
    } else if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        out.write_fmt(plain)
    } else {
        let text = scientific.to_string();
        let exponent = if text.contains('.') { "E" } else { ".0E" };
        out.write_all(text.replace('E', exponent).as_bytes())
    }
}
