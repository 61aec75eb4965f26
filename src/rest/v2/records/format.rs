//! The formats in which keys and values are returned. Pure.

use crate::spelling;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Binary,
    Json,
    Avro,
    JsonSchema,
    Protobuf,
    /// Each key and value in the most readable form that fits it. Not for consumer instances.
    Readable,
}

impl Format {
    /// Confluent's formats.
    pub const EMBEDDED: [Self; 5] = [
        Self::Binary,
        Self::Json,
        Self::Avro,
        Self::JsonSchema,
        Self::Protobuf,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Binary => "binary",
            Self::Json => "json",
            Self::Avro => "avro",
            Self::JsonSchema => "jsonschema",
            Self::Protobuf => "protobuf",
            Self::Readable => "readable",
        }
    }

    pub fn media_type(self) -> &'static str {
        match self {
            Self::Binary => spelling::BINARY,
            Self::Json => spelling::JSON,
            Self::Avro => spelling::AVRO,
            Self::JsonSchema => spelling::JSON_SCHEMA,
            Self::Protobuf => spelling::PROTOBUF,
            Self::Readable => "application/json",
        }
    }

    pub fn needs_schemas(self) -> bool {
        matches!(self, Self::Avro | Self::JsonSchema | Self::Protobuf)
    }
}
