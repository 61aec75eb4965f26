//! Schemas in Avro, JSON Schema and Protobuf: their canonical text, their compatibility, and the
//! conversion of records from and to JSON. Everything here is pure.
//!
//! Schemas and records come from strangers. Invariants:
//! - nothing is read from a file or from the network; a schema sees only the [`Import`]s it is given
//! - work, memory and stack are limited by [`limits`], whatever the input is

mod avro;
pub mod contexts;
mod description;
mod fault;
pub mod framing;
mod json;
pub mod limits;
mod protobuf;
mod time;
mod value;
mod varint;
mod work;

pub use description::{Conflict, Format, Import, Invalid, Mismatch, Policy, Spelling};
pub use protobuf::imports as protobuf_imports;

/// A parsed schema with everything that it refers to.
pub enum Schema {
    Avro(avro::Schema),
    Json(json::Schema),
    Protobuf(protobuf::Schema),
}

macro_rules! each {
    ($schema:expr, $it:ident => $result:expr) => {
        match $schema {
            Schema::Avro($it) => $result,
            Schema::Json($it) => $result,
            Schema::Protobuf($it) => $result,
        }
    };
}

impl Schema {
    /// Parses a schema that a registry has stored. `imports` are its direct and indirect references,
    /// each after those that it refers to itself.
    pub fn parse(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Self, Invalid> {
        limits::check_sizes(text, imports)?;
        Ok(match format {
            Format::Avro => Self::Avro(avro::Schema::parse(text, imports)?),
            Format::Json => Self::Json(json::Schema::parse(text, imports)?),
            Format::Protobuf => Self::Protobuf(protobuf::Schema::parse(text, imports)?),
        })
    }

    /// The further checks for a new schema. Older registries have stored schemas that fail them, for
    /// example with a default of the wrong type, and their records must stay readable.
    pub fn validate(&self) -> Result<(), Invalid> {
        each!(self, it => it.validate())
    }

    pub fn format(&self) -> Format {
        match self {
            Self::Avro(_) => Format::Avro,
            Self::Json(_) => Format::Json,
            Self::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The text that a registry stores.
    pub fn canonical(&self) -> String {
        each!(self, it => it.canonical())
    }

    /// The text that a registry stores with `normalize=true`.
    pub fn normalized(&self) -> String {
        each!(self, it => it.normalized())
    }

    /// The canonical text with sorted members. `None` for Protobuf.
    pub fn sorted(&self) -> Option<String> {
        let mut json = self.as_json()?;
        json.sort_keys();
        Some(json.compact(value::Numbers::AsWritten))
    }

    /// A text that is the same for schemas that differ only in the order of members and the spelling of numbers.
    /// `None` for Protobuf.
    pub fn unordered(&self) -> Option<String> {
        self.as_json().as_ref().map(json::key)
    }

    /// What Karapace keeps of the Protobuf descriptor `sent`, which was parsed to this schema. `None` for other texts.
    pub fn outline_of_descriptor(&self, sent: &str) -> Option<String> {
        match self {
            Self::Protobuf(it) if protobuf::is_descriptor(sent) => Some(it.outline()),
            _ => None,
        }
    }

    /// The same for a stored schema. `None` if Karapace cannot have printed it from a descriptor.
    pub fn outline_if_bare(&self) -> Option<String> {
        match self {
            Self::Protobuf(it) if it.is_bare() => Some(it.outline()),
            _ => None,
        }
    }

    fn as_json(&self) -> Option<value::Value> {
        match self {
            Self::Protobuf(_) => None,
            Self::Avro(_) | Self::Json(_) => value::Value::parse(&self.canonical()).ok(),
        }
    }

    /// The text that Confluent's registry stores for Protobuf. It can round defaults and reorder enums, so
    /// it only serves to recognize stored schemas.
    pub fn confluent_text(&self, normalize: bool) -> Option<String> {
        match self {
            Self::Protobuf(it) => Some(it.confluent_text(normalize)),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    /// The fields of the record, the properties of the object, or the fields of the messages at the top
    /// level. A field of Protobuf is also named by its number.
    pub fn field_names(&self) -> Vec<String> {
        each!(self, it => it.field_names())
    }

    /// The text for a registry's parameter `format`, such as `serialized` or `resolved`. `None` if it
    /// means nothing for this schema.
    pub fn formatted(&self, style: &str) -> Option<String> {
        each!(self, it => it.formatted(style))
    }

    /// The full names by which subjects are named: that of the record, the title, or those of all
    /// messages. The first one is the default.
    pub fn record_names(&self) -> Vec<String> {
        each!(self, it => it.record_names())
    }

    /// Why a reader with this schema cannot read what was written with `writer`. Empty if it can.
    pub fn conflicts(&self, writer: &Schema, policy: Policy) -> Vec<Conflict> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.conflicts(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.conflicts(writer, policy),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.conflicts(writer),
            _ => vec![Conflict::of_formats(self.format(), writer.format())],
        }
    }

    /// Differences from `writer` that a registry accepts, although they can break readers.
    pub fn risks(&self, writer: &Schema) -> Vec<Conflict> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.changed_decimals(writer),
            _ => Vec::new(),
        }
    }

    /// Appends the bytes that follow the schema id in a record. `message` names a message of Protobuf;
    /// the default is the first one. After an error, `out` is as before.
    pub fn encode(
        &self,
        json: &str,
        spelling: Spelling,
        message: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let before = out.len();
        let encoded = match self {
            Self::Avro(it) => it.encode(json, spelling, out),
            Self::Json(it) => it.encode(json, out),
            Self::Protobuf(it) => it.encode(json, message, out),
        };
        encoded.inspect_err(|_| out.truncate(before))
    }

    /// Appends the JSON, in one line, of the bytes that follow the schema id in a record. After an
    /// error, `out` is as before.
    pub fn decode(
        &self,
        payload: &[u8],
        spelling: Spelling,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let before = out.len();
        let decoded = match self {
            Self::Avro(it) => it.decode(payload, spelling, out),
            Self::Json(it) => it.decode(payload, out),
            Self::Protobuf(it) => it.decode(payload, out),
        };
        decoded.inspect_err(|_| out.truncate(before))
    }

    /// The full name of the Protobuf message in the bytes that follow the schema id in a record.
    pub fn message_of(&self, payload: &[u8]) -> Option<&str> {
        match self {
            Self::Protobuf(it) => it.message_of(payload),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    /// JSON in [`Spelling::Plain`] with every field, as a start for someone who types a record.
    pub fn example(&self) -> String {
        each!(self, it => it.example())
    }
}
