//! The limits for schemas and their records. `docs/schemas.md` states them.

use crate::description::{Import, Invalid};

/// Largest text of a schema, in bytes.
pub const SCHEMA_BYTES: usize = 1 << 20;
/// Most direct and indirect references of a schema.
pub const REFERENCES: usize = 1000;
/// Largest sum of their texts, in bytes.
pub const REFERENCED_BYTES: usize = 16 << 20;
/// Deepest nesting of a schema or a record.
pub const DEPTH: usize = 100;
/// Longest name in an Avro schema, with its namespace, in bytes.
pub const AVRO_NAME_BYTES: usize = 1000;
/// Largest JSON of one decoded record, in bytes.
pub const DECODED_BYTES: usize = 64 << 20;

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
