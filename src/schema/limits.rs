//! The limits for schemas and their records. `docs/schema-formats.md` states them.
//!
//! Work is counted in steps. A step takes about as long as comparing two short names.

use crate::description::{Import, Invalid};

/// Largest text of a schema, in bytes.
pub const SCHEMA_BYTES: usize = 1 << 20;
/// Most direct and indirect references of a schema.
pub const REFERENCES: usize = 1000;
/// Largest sum of their texts, in bytes. Parsed, they take up to 30 times as much.
pub const REFERENCED_BYTES: usize = 4 << 20;
/// Deepest nesting of a schema, a pattern or a record.
pub const DEPTH: usize = 100;

/// Longest name in an Avro schema, with its namespace, in bytes.
pub const AVRO_NAME_BYTES: usize = 1000;
/// Largest sum of these names, at every use, in bytes.
pub const AVRO_NAMES_BYTES: usize = 16 << 20;
/// Highest precision of an Avro decimal that has a text. The conversion takes quadratic time.
pub const AVRO_DECIMAL_DIGITS: usize = 1000;
/// Most items in a record of Avro that take no bytes, such as null.
pub const AVRO_EMPTY_ITEMS: usize = 1 << 20;

/// Largest size of all patterns of a JSON Schema. A character counts about 6, and each repetition
/// in a count such as `{1,100}` about 2.
pub const PATTERN_SIZE: usize = 1_000_000;
/// Most significant digits of `multipleOf`. Ten times the divisor must fit a `u128`.
pub const DIVISOR_DIGITS: usize = 37;

/// Longest name in a Protobuf schema, with its package, in bytes.
pub const PROTOBUF_NAME_BYTES: usize = 512;
/// Most parts of the name of a package. A type is looked up in each of them.
pub const PROTOBUF_PACKAGE_PARTS: usize = 32;
/// Most definitions in a Protobuf schema and its references.
pub const PROTOBUF_DEFINITIONS: usize = 100_000;
/// Most ranges in an `extensions` statement with options. The normalized text repeats the options.
pub const PROTOBUF_RANGES_WITH_OPTIONS: usize = 4;

/// Most values in the JSON of a record that is encoded. Each takes up to 100 bytes of memory.
pub const JSON_VALUES: usize = 1_000_000;
/// Largest JSON of one decoded record, in bytes.
pub const DECODED_BYTES: usize = 64 << 20;

/// Most steps for reading a schema, or for comparing two.
pub const SCHEMA_STEPS: usize = 8_000_000;
/// Most steps for encoding or decoding a record.
pub const RECORD_STEPS: usize = 32_000_000;
/// A record of JSON gets these steps, and [`STEPS_PER_BYTE`] more for each of its bytes.
pub const SMALL_RECORD_STEPS: usize = 500_000;
pub const STEPS_PER_BYTE: usize = 64;
/// Most conflicts that a comparison reports.
pub const CONFLICTS: usize = 100;

pub(crate) fn check_sizes(text: &str, imports: &[Import<'_>]) -> Result<(), Invalid> {
    let referenced = imports.iter().map(|import| import.text.len()).sum();
    for (what, actual, limit) in [
        ("bytes", text.len(), SCHEMA_BYTES),
        ("references", imports.len(), REFERENCES),
        ("bytes in its references", referenced, REFERENCED_BYTES),
    ] {
        if actual > limit {
            return Err(Invalid(format!(
                "the schema has {actual} {what}; the limit is {limit}"
            )));
        }
    }
    Ok(())
}
