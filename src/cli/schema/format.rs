//! The formats of schemas on the command line. Pure.

use clap::ValueEnum;

use klamm_schema::Format;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum FormatName {
    Avro,
    /// JSON Schema
    Json,
    Protobuf,
}

impl From<FormatName> for Format {
    fn from(name: FormatName) -> Self {
        match name {
            FormatName::Avro => Self::Avro,
            FormatName::Json => Self::Json,
            FormatName::Protobuf => Self::Protobuf,
        }
    }
}
