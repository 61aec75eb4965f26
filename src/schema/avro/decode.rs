//! From Avro's binary encoding to JSON, written straight to the output.

use std::io::Write;

use super::logical::Logical;
use super::types::{Id, Kind, Record, Shape, Type, Types, Union};
use crate::description::{Mismatch, Spelling};
use crate::fault::{Outcome, fault, too_deep, too_large};
use crate::limits;
use crate::value::{fits_escaped, write_string};
use crate::varint;

pub fn decode(
    types: &Types,
    payload: &[u8],
    spelling: Spelling,
    out: &mut Vec<u8>,
) -> Result<(), Mismatch> {
    let mut decoder = Decoder {
        types,
        rest: Input(payload),
        plain: spelling != Spelling::Avro,
        quotes_decimals: spelling != Spelling::Tabular,
        items_left: payload.len() + limits::AVRO_EMPTY_ITEMS,
        out_limit: out.len() + limits::DECODED_BYTES,
        depth: 0,
        out,
    };
    let root = &types[types.root];
    if let Kind::Bytes = root.kind {
        // Confluent's serializers write no length if the whole schema is `bytes`.
        decoder.bytes(root, payload.len())?;
    } else {
        decoder.value(types.root)?;
    }
    decoder.room()?;
    // Confluent ignores further bytes. But Avro has no tags, so they are often the only sign of a wrong
    // schema, and the JSON would hide them.
    match decoder.rest.0.len() {
        0 => Ok(()),
        extra => Err(Mismatch(format!(
            "{extra} bytes follow the end of the record; it may have been written with another schema"
        ))),
    }
}

#[derive(Clone, Copy)]
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Outcome<&'a [u8]> {
        let left = self.0.len();
        let short = || format!("the record ends early: {length} bytes are needed, {left} are left");
        self.0.split_off(..length).ok_or_else(|| fault(short()))
    }

    fn array<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("took N bytes"))
    }

    fn long(&mut self) -> Outcome<i64> {
        varint::read(&mut self.0).map(varint::unzigzag)
    }

    fn length(&mut self) -> Outcome<usize> {
        let length = self.long()?;
        usize::try_from(length).map_err(|_| fault(format!("the length {length} is negative")))
    }

    fn string(&mut self) -> Outcome<&'a str> {
        let length = self.length()?;
        let text = str::from_utf8(self.take(length)?);
        text.map_err(|why| fault(format!("the string is not UTF-8: {why}")))
    }

    /// The number of items in the next block of an array or a map.
    fn block(&mut self) -> Outcome<u64> {
        let count = self.long()?;
        if count < 0 {
            // The size of the block in bytes, for readers that skip it.
            self.length()?;
        }
        Ok(count.unsigned_abs())
    }

    fn choice<T>(&mut self, choices: &'a [T], what: &str) -> Outcome<&'a T> {
        let (index, count) = (self.long()?, choices.len());
        let found = usize::try_from(index).ok().and_then(|at| choices.get(at));
        let unknown = || format!("the record selects {what} {index}, but the schema has {count}");
        found.ok_or_else(|| fault(unknown()))
    }
}

struct Decoder<'a> {
    types: &'a Types,
    rest: Input<'a>,
    plain: bool,
    quotes_decimals: bool,
    items_left: usize,
    out_limit: usize,
    depth: usize,
    out: &'a mut Vec<u8>,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: Id) -> Outcome {
        self.room()?;
        let it = &self.types[id];
        match &it.kind {
            Kind::Null => self.out.extend_from_slice(b"null"),
            Kind::Boolean => match self.rest.array()? {
                [0] => self.out.extend_from_slice(b"false"),
                [1] => self.out.extend_from_slice(b"true"),
                [byte] => return Err(fault(format!("a boolean is 0 or 1, not {byte}"))),
            },
            Kind::Int | Kind::Long => self.integer(it)?,
            Kind::Float => {
                let number = f32::from_le_bytes(self.rest.array()?);
                self.fraction(number.into(), &number);
            }
            Kind::Double => {
                let number = f64::from_le_bytes(self.rest.array()?);
                self.fraction(number, &number);
            }
            Kind::String => self.string().map(drop)?,
            Kind::Bytes => {
                let length = self.rest.length()?;
                self.bytes(it, length)?;
            }
            Kind::Fixed(size) => self.bytes(it, *size)?,
            Kind::Enum(it) => write_string(self.rest.choice(&it.symbols, "symbol")?, self.out),
            Kind::Array(items) => self.collection(*items, false)?,
            Kind::Map(values) => self.collection(*values, true)?,
            Kind::Record(record) => self.record(record)?,
            Kind::Union(union) => self.union(union)?,
        }
        Ok(())
    }

    fn room(&self) -> Outcome<usize> {
        self.out_limit
            .checked_sub(self.out.len())
            .ok_or_else(too_large)
    }

    fn open(&mut self, bracket: u8) -> Outcome {
        self.depth += 1;
        if self.depth > limits::DEPTH {
            return Err(too_deep());
        }
        self.out.push(bracket);
        Ok(())
    }

    fn close(&mut self, bracket: u8) {
        self.depth -= 1;
        self.out.push(bracket);
    }

    fn integer(&mut self, it: &Type) -> Outcome {
        let number = self.rest.long()?;
        if matches!(it.kind, Kind::Int) && i32::try_from(number).is_err() {
            return Err(fault(format!("{number} is out of range for an int")));
        }
        match it.logical {
            Some(Logical::Time(time)) if self.plain && time.write(number, self.out) => {}
            _ => serde_json::to_writer(&mut *self.out, &number).expect("a Vec accepts every write"),
        }
        Ok(())
    }

    /// `exact` is the number in its own type, which decides how many digits are printed.
    fn fraction(&mut self, number: f64, exact: &impl serde::Serialize) {
        match number {
            f64::INFINITY => write_string("Infinity", self.out),
            f64::NEG_INFINITY => write_string("-Infinity", self.out),
            _ if number.is_nan() => write_string("NaN", self.out),
            _ => serde_json::to_writer(&mut *self.out, exact).expect("a Vec accepts every write"),
        }
    }

    fn string(&mut self) -> Outcome<&'a str> {
        let text = self.rest.string()?;
        self.check_escaped(text.as_bytes(), |byte| byte < 0x20)?;
        write_string(text, self.out);
        Ok(text)
    }

    /// Escapes multiply the size, so the room is checked before they are written.
    fn check_escaped(&self, bytes: &[u8], is_escaped: fn(u8) -> bool) -> Outcome {
        let fits = fits_escaped(bytes, is_escaped, self.room()?);
        fits.then_some(()).ok_or_else(too_large)
    }

    fn bytes(&mut self, it: &Type, length: usize) -> Outcome {
        let bytes = self.rest.take(length)?;
        let logical = it.logical.filter(|it| self.plain && it.has_text());
        if let Some(Logical::Decimal(decimal)) = logical
            && !self.quotes_decimals
        {
            return decimal.write(bytes, self.out).map_err(fault);
        }
        self.out.push(b'"');
        match logical {
            Some(Logical::Decimal(decimal)) => decimal.write(bytes, self.out).map_err(fault)?,
            Some(Logical::Uuid) => {
                let uuid = uuid::Uuid::from_slice(bytes).expect("the fixed has 16 bytes");
                write!(self.out, "{uuid}").expect("a Vec accepts every write");
            }
            _ => {
                let is_escaped = |byte| !matches!(byte, b' '..=b'~');
                self.check_escaped(bytes, is_escaped)?;
                let hex = |digit: u8| b"0123456789ABCDEF"[usize::from(digit)];
                for &byte in bytes {
                    match byte {
                        b'"' | b'\\' => self.out.extend([b'\\', byte]),
                        _ if !is_escaped(byte) => self.out.push(byte),
                        _ => {
                            self.out.extend(b"\\u00");
                            self.out.extend([hex(byte >> 4), hex(byte & 15)]);
                        }
                    }
                }
            }
        }
        self.out.push(b'"');
        Ok(())
    }

    fn collection(&mut self, id: Id, is_map: bool) -> Outcome {
        self.open(if is_map { b'{' } else { b'[' })?;
        let mut index = 0;
        while let count @ 1.. = self.rest.block()? {
            let left = usize::try_from(count)
                .ok()
                .and_then(|it| self.items_left.checked_sub(it));
            let too_many = || format!("the record claims {count} items, too many for its size");
            self.items_left = left.ok_or_else(|| fault(too_many()))?;
            for _ in 0..count {
                self.out.extend((index > 0).then_some(b','));
                if is_map {
                    let key = self.string()?;
                    self.out.push(b':');
                    self.value(id).map_err(|fault| fault.in_field(key))?;
                } else {
                    self.value(id).map_err(|fault| fault.in_item(index))?;
                }
                index += 1;
            }
        }
        self.close(if is_map { b'}' } else { b']' });
        Ok(())
    }

    fn record(&mut self, record: &Record) -> Outcome {
        self.open(b'{')?;
        for (index, field) in record.fields.iter().enumerate() {
            self.out.extend((index > 0).then_some(b','));
            write_string(&field.name, self.out);
            self.out.push(b':');
            self.value(field.id)
                .map_err(|fault| fault.in_field(&field.name))?;
        }
        self.close(b'}');
        Ok(())
    }

    /// The plain spelling names the branch only if the encoder could otherwise select another one.
    fn union(&mut self, union: &'a Union) -> Outcome {
        let branch = self.rest.choice(&union.branches, "branch")?;
        let it = &self.types[branch.id];
        let bare = match it.kind {
            Kind::Null => true,
            Kind::Map(_) => self.plain && branch.bare && !self.map_looks_named(union),
            _ => self.plain && branch.bare,
        };
        if bare {
            let (rest, start) = (self.rest, self.out.len());
            self.value(branch.id)?;
            // NaN is a string, and a timestamp after the year 9999 is a number.
            let printed = &self.out[start..];
            let is_unusual = (printed[0] == b'"') != (it.shape() == Some(Shape::String))
                || matches!(it.logical, Some(Logical::Decimal(it)) if it.is_exceeded_by(printed));
            let is_alone =
                || union.branches.len() == 1 + usize::from(union.positions.contains_key("null"));
            if !is_unusual || is_alone() {
                return Ok(());
            }
            self.rest = rest;
            self.out.truncate(start);
        }
        self.open(b'{')?;
        write_string(it.label(), self.out);
        self.out.push(b':');
        self.value(branch.id)?;
        self.close(b'}');
        Ok(())
    }

    /// Whether the first key of the next map is the name of a branch.
    fn map_looks_named(&self, union: &Union) -> bool {
        let mut ahead = self.rest;
        matches!(ahead.block(), Ok(1..))
            && ahead
                .string()
                .is_ok_and(|key| union.positions.contains_key(key))
    }
}
