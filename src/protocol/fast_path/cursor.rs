//! The fields of a body, one after the other. `None` means that the body needs the general path.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::shape::USUAL_NAME_BYTES;

pub(super) struct Cursor<'a> {
    body: &'a Bytes,
    rest: &'a [u8],
    /// Lengths are compact, and structs end with tagged fields (KIP-482).
    is_flexible: bool,
    elements_left: usize,
}

impl<'a> Cursor<'a> {
    #[inline]
    pub fn new(body: &'a Bytes, is_flexible: bool, max_elements: usize) -> Self {
        Self {
            body,
            rest: body,
            is_flexible,
            elements_left: max_elements,
        }
    }

    #[inline]
    pub fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*bytes)
    }

    #[inline]
    pub fn i16(&mut self) -> Option<i16> {
        self.take().map(i16::from_be_bytes)
    }

    #[inline]
    pub fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    #[inline]
    pub fn i64(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }

    #[inline]
    pub fn uuid(&mut self) -> Option<Uuid> {
        self.take().map(Uuid::from_bytes)
    }

    /// The length of a string; −1 for null.
    #[inline(always)]
    pub fn string_length(&mut self) -> Option<i32> {
        match self.is_flexible {
            true => self.compact_length(),
            false => self.i16().map(i32::from),
        }
    }

    /// A string that is not null.
    #[inline(always)]
    pub fn name(&mut self) -> Option<StrBytes> {
        let length = self.string_length()?;
        self.name_of(length)
    }

    /// The rest of a string, after [its length](Self::string_length).
    #[inline(always)]
    pub fn name_of(&mut self, length: i32) -> Option<StrBytes> {
        match usize::try_from(length).ok()? {
            0 => Some(StrBytes::new()),
            length @ ..=USUAL_NAME_BYTES => StrBytes::from_utf8(self.slice(length)?).ok(),
            _ => None,
        }
    }

    /// Bytes that are not null.
    #[inline(always)]
    pub fn bytes(&mut self) -> Option<Bytes> {
        let length = self.length()?;
        self.slice(length)
    }

    /// The count of an array whose elements have at least `least` bytes. Memory may be reserved for it.
    #[inline(always)]
    pub fn count(&mut self, least: usize) -> Option<usize> {
        let count = self.length()?;
        self.elements_left = self.elements_left.checked_sub(count)?;
        (count * least <= self.rest.len()).then_some(count)
    }

    /// The end of a struct without tagged fields.
    #[inline(always)]
    pub fn end(&mut self) -> Option<()> {
        (!self.is_flexible || self.take()? == [0]).then_some(())
    }

    #[inline(always)]
    fn length(&mut self) -> Option<usize> {
        let length = match self.is_flexible {
            true => self.compact_length(),
            false => self.i32(),
        };
        usize::try_from(length?).ok()
    }

    /// Four bytes suffice for 256 MiB.
    #[inline(always)]
    fn compact_length(&mut self) -> Option<i32> {
        let mut value = 0;
        for shift in [0, 7, 14, 21] {
            let [byte] = self.take()?;
            value |= i32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value - 1);
            }
        }
        None
    }

    #[inline(always)]
    fn slice(&mut self, length: usize) -> Option<Bytes> {
        let start = self.body.len() - self.rest.len();
        self.rest = self.rest.get(length..)?;
        Some(self.body.slice(start..start + length))
    }
}
