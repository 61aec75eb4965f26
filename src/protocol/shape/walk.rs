//! Checks one body: goes from field to field and rejects invalid lengths.
//!
//! Invariant: `rest` has the bytes after the last checked field. It never grows.

use super::{Body, Field, Kind, MAX_REPEATED_BYTES, ShapeError, USUAL_NAME_BYTES, Walked};

/// The weight of an unknown tagged field in [`super::MAX_ELEMENTS`].
const TAGGED_FIELD_WEIGHT: usize = 4;
/// Maximum length of a string in bytes (`MessageDataGenerator`: "string field had invalid length").
const MAX_STRING: usize = i16::MAX as usize;

pub(super) fn weight(elements: usize, tagged_fields: usize) -> usize {
    elements + TAGGED_FIELD_WEIGHT * tagged_fields
}

pub(super) fn walk(
    layout: &Body,
    version: i16,
    body: &[u8],
    max_elements: usize,
) -> Result<Walked, ShapeError> {
    let flexible = version >= layout.flexible;
    let mut walk = Walk {
        len: body.len(),
        rest: body,
        version,
        flexible,
        elements: 0,
        max_elements,
        tagged_fields: 0,
        names: 0,
        string_bytes: 0,
        long_names: 0,
        repeated: 0,
    };
    walk.fields(layout.fields)?;
    Ok(Walked {
        len: walk.at(),
        elements: walk.elements,
        tagged_fields: walk.tagged_fields,
        string_bytes: walk.string_bytes,
    })
}

struct Walk<'a> {
    /// Length of the whole body, to compute positions.
    len: usize,
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    elements: usize,
    max_elements: usize,
    tagged_fields: usize,
    /// The length of the strings of the enclosing structs.
    names: usize,
    string_bytes: usize,
    /// The bytes beyond [`USUAL_NAME_BYTES`] in the strings of the enclosing structs.
    long_names: usize,
    /// The sum of `long_names` over all elements.
    repeated: usize,
}

impl<'a> Walk<'a> {
    fn at(&self) -> usize {
        self.len - self.rest.len()
    }

    /// Checks the fields of a struct. The recursion is as deep as the schema: at most four structs.
    fn fields(&mut self, fields: &[Field]) -> Result<(), ShapeError> {
        let outer_names = (self.names, self.long_names);
        for field in fields {
            if field.since <= self.version && self.version <= field.until && field.tag.is_none() {
                self.field(field)?;
            }
        }
        (self.names, self.long_names) = outer_names;
        if self.flexible {
            self.tagged_fields(fields)
        } else {
            Ok(())
        }
    }

    fn field(&mut self, field: &Field) -> Result<(), ShapeError> {
        let nullable = self.version >= field.null_since;
        match field.kind {
            Kind::Fixed(size) => self.skip(size),
            Kind::String => {
                let length = self.string(nullable)?;
                self.names += length;
                self.long_names += length.saturating_sub(USUAL_NAME_BYTES);
                Ok(())
            }
            Kind::Pattern => self.string(nullable).map(drop),
            Kind::Bytes => {
                let length = self.length(nullable)?;
                self.skip_counted(length)
            }
            Kind::Numbers(size) => {
                let count = self.count(nullable, size)?;
                self.spend(count, 0)?;
                self.skip_counted(count * size)
            }
            Kind::Strings => {
                let count = self.count(nullable, 1)?;
                self.spend(count, 0)?;
                (0..count).try_for_each(|_| self.string(false).map(drop))
            }
            Kind::Structs { fields, least } => {
                let count = self.count(nullable, least)?;
                self.spend(count, 0)?;
                (0..count).try_for_each(|_| self.fields(fields))
            }
            Kind::Struct(fields) => {
                if nullable && !self.is_present()? {
                    return Ok(());
                }
                self.fields(fields)
            }
        }
    }

    /// Returns the length.
    fn string(&mut self, nullable: bool) -> Result<usize, ShapeError> {
        let length = if self.flexible {
            self.compact_length(nullable)?
        } else {
            let length = i16::from_be_bytes(self.take()?);
            self.not_negative(i32::from(length), nullable)?
        };
        if length > MAX_STRING {
            return Err(ShapeError::StringTooLong {
                at: self.at(),
                length,
            });
        }
        self.string_bytes += length;
        self.skip_counted(length).map(|()| length)
    }

    fn tagged_fields(&mut self, fields: &[Field]) -> Result<(), ShapeError> {
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let size = self.varint()? as usize;
            if size > self.rest.len() {
                return Err(self.beyond_end(size));
            }
            let Some(field) = fields.iter().find(|field| field.tag == Some(tag)) else {
                self.spend(0, 1)?;
                self.skip(size)?;
                continue;
            };
            if self.version < field.since || self.version > field.until {
                return Err(ShapeError::TaggedVersion { at: self.at(), tag });
            }
            let behind = self.rest.len() - size;
            self.field(field)?;
            if self.rest.len() != behind {
                return Err(ShapeError::TaggedSize { at: self.at(), tag });
            }
        }
        Ok(())
    }

    fn spend(&mut self, elements: usize, tagged_fields: usize) -> Result<(), ShapeError> {
        self.elements += elements;
        self.tagged_fields += tagged_fields;
        if weight(self.elements, self.tagged_fields) > self.max_elements {
            return Err(ShapeError::TooManyElements { at: self.at() });
        }
        self.string_bytes += elements * self.names;
        self.repeated += elements * self.long_names;
        if self.repeated > MAX_REPEATED_BYTES {
            return Err(ShapeError::RepeatedNames { at: self.at() });
        }
        Ok(())
    }

    /// Reads the count of an array; 0 for null. `count × least` does not exceed the remaining
    /// bytes.
    fn count(&mut self, nullable: bool, least: usize) -> Result<usize, ShapeError> {
        let count = self.length(nullable)?;
        if count > self.rest.len() / least {
            Err(self.beyond_end(count))
        } else {
            Ok(count)
        }
    }

    /// Reads the length of bytes or the count of an array; 0 for null.
    fn length(&mut self, nullable: bool) -> Result<usize, ShapeError> {
        if self.flexible {
            return self.compact_length(nullable);
        }
        let length = i32::from_be_bytes(self.take()?);
        self.not_negative(length, nullable)
    }

    /// Reads a compact length, which is encoded plus one; 0 means null.
    fn compact_length(&mut self, nullable: bool) -> Result<usize, ShapeError> {
        match self.varint()? {
            0 if nullable => Ok(0),
            0 => Err(ShapeError::Null { at: self.at() }),
            length => Ok(length as usize - 1),
        }
    }

    fn not_negative(&self, length: i32, nullable: bool) -> Result<usize, ShapeError> {
        match length {
            0.. => Ok(length as usize),
            -1 if nullable => Ok(0),
            -1 => Err(ShapeError::Null { at: self.at() }),
            _ => Err(ShapeError::Negative {
                at: self.at(),
                length,
            }),
        }
    }

    /// Kafka reads any positive byte as "present", but writes only 1, and the decoder accepts only
    /// 1.
    fn is_present(&mut self) -> Result<bool, ShapeError> {
        match self.take::<1>()? {
            [1] => Ok(true),
            [0xff] => Ok(false),
            _ => Err(ShapeError::Presence { at: self.at() }),
        }
    }

    fn varint(&mut self) -> Result<u32, ShapeError> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.take()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                // The fifth byte may use only four bits.
                return if shift == 28 && byte > 0x0f {
                    break;
                } else {
                    Ok(value)
                };
            }
        }
        Err(ShapeError::Varint { at: self.at() })
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], ShapeError> {
        let (bytes, rest) = self
            .rest
            .split_first_chunk()
            .ok_or(ShapeError::CutOff { at: self.at() })?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn skip(&mut self, size: usize) -> Result<(), ShapeError> {
        self.rest = self
            .rest
            .get(size..)
            .ok_or(ShapeError::CutOff { at: self.at() })?;
        Ok(())
    }

    fn skip_counted(&mut self, length: usize) -> Result<(), ShapeError> {
        self.rest = self
            .rest
            .get(length..)
            .ok_or_else(|| self.beyond_end(length))?;
        Ok(())
    }

    fn beyond_end(&self, length: usize) -> ShapeError {
        ShapeError::BeyondEnd {
            at: self.at(),
            length,
            left: self.rest.len(),
        }
    }
}
