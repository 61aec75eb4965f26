//! The errors of the API. Their codes and first words are those of Confluent's registry, because
//! clients and people match on them.

use std::fmt::Display;

use klamm_web::Error;

pub const INVALID_SCHEMA: u32 = 42201;

pub fn no_subject(subject: &str) -> Error {
    Error::new(40401, format!("Subject '{subject}' not found."))
}

pub fn no_version(number: i32) -> Error {
    Error::new(40402, format!("Version {number} not found."))
}

pub fn no_schema() -> Error {
    Error::new(40403, "Schema not found")
}

pub fn no_id(id: &dyn Display) -> Error {
    Error::new(40403, format!("Schema {id} not found"))
}

pub fn invalid_schema(problem: impl Display) -> Error {
    Error::new(INVALID_SCHEMA, format!("Invalid schema: {problem}"))
}

pub fn invalid_subject(subject: &str) -> Error {
    let limit = crate::model::names::NAME_BYTES;
    let message = format!(
        "The specified subject '{subject:.100}' is not valid. A name has 1 to {limit} bytes and no control characters; __GLOBAL and __EMPTY are reserved."
    );
    Error::new(42208, message)
}

pub fn not_permitted(message: impl Into<String>) -> Error {
    Error::new(42205, message)
}

pub fn too_large(message: impl Into<String>) -> Error {
    Error::new(42209, message)
}

pub fn invalid_rules(message: impl Into<String>) -> Error {
    Error::new(42210, message)
}

/// Clients retry it.
pub fn storage(message: impl Into<String>) -> Error {
    Error::new(50001, message)
}
