//! The formats in which keys and values are returned. Pure.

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
            Self::Binary => "application/vnd.kafka.binary.v2+json",
            Self::Json => "application/vnd.kafka.json.v2+json",
            Self::Avro => "application/vnd.kafka.avro.v2+json",
            Self::JsonSchema => "application/vnd.kafka.jsonschema.v2+json",
            Self::Protobuf => "application/vnd.kafka.protobuf.v2+json",
            Self::Readable => "application/json",
        }
    }

    pub fn needs_schemas(self) -> bool {
        matches!(self, Self::Avro | Self::JsonSchema | Self::Protobuf)
    }
}
