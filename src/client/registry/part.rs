//! The two parts of a record that can have a schema. Pure.

use std::fmt;

use klamm_schema::framing::{KEY_HEADER, VALUE_HEADER};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    /// The subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    /// The header that can name the schema.
    pub fn header(self) -> &'static [u8] {
        match self {
            Self::Key => KEY_HEADER.as_bytes(),
            Self::Value => VALUE_HEADER.as_bytes(),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}
