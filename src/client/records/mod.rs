//! Selects fetched records, and converts records to and from text and JSON.

pub mod choice;
pub mod decoder;
pub mod dump;
pub mod escapes;
pub mod format;
pub mod hex;
pub mod json;
pub mod json_text;
pub mod latest;
pub mod lookup;
pub mod writer;
