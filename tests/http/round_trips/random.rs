//! Random choices, and the values that all formats share.

use bytes::Bytes;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

/// Texts that look like values of other types.
pub const TEXTS: &[&str] = &[
    "",
    "5",
    "007",
    "12.50",
    "null",
    "NaN",
    "B",
    "2024-01-01",
    "{\"a\":1}",
    "\"\\\0é😀\u{2028}",
];

/// Contents without a schema. [`SPACED`] is one of them.
const CONTENTS: &[&str] = &[
    r#"{"tenant":"a","id":123456789012345678901,"rate":0.123456789012345678,"id":1.50}"#,
    "[1e999,-0]",
    "\"quoted\"",
    "\u{feff}a\r\nb\t",
    "{broken",
    SPACED[0],
];

/// JSON with optional white space and escapes, and the same without them.
pub const SPACED: [&str; 2] = [
    " { \"b\": \"\\u00e9\",\r\n\"a\": [ ] }\n",
    r#"{"b":"é","a":[]}"#,
];

/// A schema, and the bytes after the schema id in some of its records.
pub struct Sample {
    pub format: &'static str,
    pub schema: String,
    pub payloads: Vec<Vec<u8>>,
    /// The Protobuf message of all payloads.
    pub message: Option<&'static str>,
    /// Whether the JSON of a payload determines its bytes.
    pub is_all_in_json: bool,
}

pub struct Random(TestRng);

impl Random {
    pub fn new(seed: u32) -> Self {
        let seed = seed.to_le_bytes().repeat(8);
        Self(TestRng::from_seed(RngAlgorithm::ChaCha, &seed))
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0.next_u32() as usize % limit
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub fn several<T>(&mut self, most: usize, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(most + 1)).map(|_| item(self)).collect()
    }

    /// Of any magnitude.
    pub fn long(&mut self) -> i64 {
        let any = self.0.next_u64() as i64 >> self.below(64);
        self.pick(&[any, any, any, any, 0, i64::MIN, i64::MAX, (1 << 53) + 1])
    }

    pub fn double(&mut self) -> f64 {
        let any = f64::from_bits(self.0.next_u64());
        let any = if any.is_nan() { 0.5 } else { any };
        let short = self.long() as f64 / 100.0;
        self.pick(&[any, any, short, short, 0.1, -0.0, f64::NAN, f64::INFINITY])
    }

    pub fn float(&mut self) -> f32 {
        let any = f32::from_bits(self.0.next_u32());
        let any = if any.is_nan() { 0.5 } else { any };
        self.pick(&[any, any, any, 0.1, 7.038531e-26, f32::MAX, -0.0, f32::NAN])
    }

    pub fn binary(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.below(256) as u8).collect()
    }

    /// A key, a value or a header's value without a schema.
    pub fn bytes(&mut self) -> Option<Bytes> {
        match self.below(6) {
            0 => None,
            1 => Some(self.binary(6).into()),
            2 | 3 => Some(self.pick(TEXTS).into()),
            _ => Some(self.pick(CONTENTS).into()),
        }
    }
}

pub fn varint(mut bits: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bits >= 0x80 {
        bytes.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    bytes.push(bits as u8);
    bytes
}

pub fn zigzag(number: i64) -> Vec<u8> {
    varint((number << 1 ^ number >> 63) as u64)
}
