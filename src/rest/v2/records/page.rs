//! Converts records to the JSON array of one response, within limits. Pure.
//!
//! Invariant: a record leaves its chunk only when it is completely in the page.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Serialize;
use serde_json::value::RawValue;

use super::format::Format;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_protocol::record::owned::Record;
use klamm_registry::Parsed;
use klamm_schema::Spelling;
use klamm_schema::framing::{Framed, Part, SchemaId};
use klamm_web::Error;

/// A page ends with the record that makes its JSON larger than this.
const JSON_BYTES: usize = 4 << 20;
/// Most schemas that are looked up for a page. Any bytes can look like the id of a schema.
const SCHEMAS: usize = 100;

/// Fetched records of one partition.
pub struct Chunk {
    pub partition: TopicPartition,
    pub records: VecDeque<Record>,
    /// The position after its last record.
    pub end: Offset,
}

/// An id can mean another schema in the subject of another topic, if that is in another context.
#[derive(PartialEq, Eq, Hash)]
pub struct Wanted {
    pub id: SchemaId,
    topic: Arc<str>,
    part: Part,
}

impl Wanted {
    /// The subject that Confluent's deserializers send with the id.
    pub fn subject(&self) -> String {
        self.part.subject(&self.topic)
    }
}

/// A key or a value.
struct Datum<'a> {
    topic: &'a Arc<str>,
    part: Part,
    bytes: &'a [u8],
    framed: Option<Framed<'a>>,
}

pub struct Page {
    pub format: Format,
    max_bytes: usize,
    max_count: usize,
    json: Vec<u8>,
    pub count: usize,
    /// The size of the keys and values as they are stored.
    pub bytes: usize,
    pub schemas: HashMap<Wanted, Result<Parsed, Error>>,
}

/// Why [`Page::append`] has stopped before the end of a chunk.
pub enum Pause {
    Full,
    /// Add it to [`Page::schemas`] and continue.
    Needs(Wanted),
    /// The reason why the next record cannot be converted.
    Unfit(String),
}

impl Page {
    /// The first record is taken even if it has more than `max_bytes`. Otherwise its reader would be stuck.
    pub fn new(format: Format, max_bytes: usize, max_count: usize) -> Self {
        Self {
            format,
            max_bytes,
            max_count,
            json: b"[".into(),
            count: 0,
            bytes: 0,
            schemas: HashMap::new(),
        }
    }

    pub fn json_len(&self) -> usize {
        self.json.len()
    }

    pub fn into_json(mut self) -> Vec<u8> {
        self.json.push(b']');
        self.json
    }

    pub fn is_full(&self) -> bool {
        self.count >= self.max_count
            || self.count > 0 && (self.json.len() > JSON_BYTES || self.schemas.len() > SCHEMAS)
    }

    pub fn append(&mut self, chunk: &mut Chunk) -> Result<(), Pause> {
        while let Some(record) = chunk.records.front() {
            let parts = [&record.key, &record.value].into_iter().flatten();
            let bytes = self.bytes + parts.map(|it| it.len()).sum::<usize>();
            if self.is_full() || self.count > 0 && bytes > self.max_bytes {
                return Err(Pause::Full);
            }
            let before = self.json.len();
            let written = self.write_record(&chunk.partition, record);
            written.inspect_err(|_| self.json.truncate(before))?;
            (self.count, self.bytes) = (self.count + 1, bytes);
            chunk.records.pop_front();
        }
        Ok(())
    }

    fn write_record(&mut self, partition: &TopicPartition, record: &Record) -> Result<(), Pause> {
        self.raw(if self.count == 0 { "{" } else { ",{" });
        self.field("\"topic\":", &*partition.topic);
        for part in Part::BOTH {
            let name = part.name();
            self.name(name, "");
            let Some(bytes) = part.pick(&record.key, &record.value) else {
                self.raw("null");
                continue;
            };
            let headers = record.headers.iter();
            let headers = headers.map(|(name, value)| (&**name, value.as_deref()));
            let written = self.write_part(&Datum {
                topic: &partition.topic,
                part,
                bytes,
                framed: Framed::find(part, bytes, headers),
            });
            written.map_err(|pause| match pause {
                Pause::Unfit(reason) => Pause::Unfit(format!("its {name} {reason}")),
                other => other,
            })?;
        }
        self.field(",\"partition\":", &partition.partition);
        self.field(",\"offset\":", &record.offset);
        if self.format == Format::Readable {
            self.field(",\"timestamp\":", &record.timestamp);
            self.write_headers(record);
        }
        self.raw("}");
        Ok(())
    }

    fn write_part(&mut self, datum: &Datum<'_>) -> Result<(), Pause> {
        let name = datum.part.name();
        let bytes = datum.bytes;
        match self.format {
            Format::Binary => self.write_base64(bytes),
            Format::Json => self.write_json(bytes)?,
            Format::Avro | Format::JsonSchema | Format::Protobuf => {
                self.write_decoded(datum, Spelling::Avro)?;
            }
            Format::Readable => {
                // Null would become a tombstone if it were sent back.
                let is_null = bytes.trim_ascii() == b"null";
                let format = match self.write_decoded(datum, Spelling::Plain) {
                    Ok((id, format)) => {
                        self.name(name, "_schema_id");
                        self.field("", &id);
                        format.name()
                    }
                    Err(Pause::Unfit(_)) if !is_null && self.write_json(bytes).is_ok() => {
                        Format::Json.name()
                    }
                    Err(Pause::Unfit(_)) => self.write_text(bytes),
                    Err(pause) => return Err(pause),
                };
                self.name(name, "_format");
                self.field("", format);
            }
        }
        Ok(())
    }

    fn write_headers(&mut self, record: &Record) {
        self.raw(",\"headers\":[");
        for (at, (key, value)) in record.headers.iter().enumerate() {
            self.raw(if at == 0 { "{" } else { ",{" });
            self.field("\"key\":", &*String::from_utf8_lossy(key));
            self.name("value", "");
            match value {
                Some(value) => {
                    let format = self.write_text(value);
                    self.field(",\"value_format\":", format);
                }
                None => self.raw("null"),
            }
            self.raw("}");
        }
        self.raw("]");
    }

    /// Returns the id and the format of the schema.
    fn write_decoded(
        &mut self,
        datum: &Datum<'_>,
        spelling: Spelling,
    ) -> Result<(i32, Format), Pause> {
        let no_id = || Pause::Unfit("does not begin with the id of a schema".into());
        let framed = datum.framed.ok_or_else(no_id)?;
        let id = framed.id;
        let wanted = Wanted {
            id,
            topic: datum.topic.clone(),
            part: datum.part,
        };
        let parsed = self
            .schemas
            .get(&wanted)
            .ok_or(Pause::Needs(wanted))?
            .as_ref();
        let Parsed { id, schema } = parsed.map_err(|Error { message, .. }| {
            Pause::Unfit(format!("needs the schema {id} ({message})"))
        })?;
        let mut buffer = Vec::new();
        let payload = framed.bytes(&mut buffer);
        let start = self.json.len();
        let decoded = schema.decode(payload, spelling, &mut self.json);
        decoded.map_err(|it| Pause::Unfit(format!("does not fit the schema {id} ({it})")))?;
        if self.format == Format::Readable && self.json[start..] == *b"null" {
            self.json.truncate(start);
            return Err(Pause::Unfit("would look like a tombstone".into()));
        }
        // The first message has the index 0, and is the default of all writers.
        if let Some(message) = schema.message_of(payload).filter(|_| payload[0] != 0) {
            // The names of messages need no escapes.
            for text in [",\"", datum.part.name(), "_message\":\"", message, "\""] {
                self.json.extend_from_slice(text.as_bytes());
            }
        }
        let format = match schema.format() {
            klamm_schema::Format::Avro => Format::Avro,
            klamm_schema::Format::Json => Format::JsonSchema,
            klamm_schema::Format::Protobuf => Format::Protobuf,
        };
        Ok((*id, format))
    }

    /// Copies the text, so that numbers keep their digits and keys their order.
    fn write_json(&mut self, bytes: &[u8]) -> Result<(), Pause> {
        let json = serde_json::from_slice::<&RawValue>(bytes);
        let json = json.map_err(|error| Pause::Unfit(format!("is not JSON ({error})")))?;
        self.raw(json.get());
        Ok(())
    }

    /// Writes base64 unless the bytes are text. Returns the name of the format.
    fn write_text(&mut self, bytes: &[u8]) -> &'static str {
        let is_control = |c: char| c.is_control() && !c.is_ascii_whitespace();
        match str::from_utf8(bytes) {
            Ok(text) if !text.contains(is_control) => {
                self.field("", text);
                "text"
            }
            _ => {
                self.write_base64(bytes);
                Format::Binary.name()
            }
        }
    }

    fn write_base64(&mut self, bytes: &[u8]) {
        self.raw("\"");
        let start = self.json.len();
        self.json.resize(start + bytes.len().div_ceil(3) * 4, 0);
        let encoded = BASE64.encode_slice(bytes, &mut self.json[start..]);
        encoded.expect("there is room for four characters per three bytes");
        self.raw("\"");
    }

    fn name(&mut self, name: &str, suffix: &str) {
        self.raw(",\"");
        self.raw(name);
        self.raw(suffix);
        self.raw("\":");
    }

    fn field(&mut self, before: &str, value: &(impl Serialize + ?Sized)) {
        self.raw(before);
        serde_json::to_writer(&mut self.json, value).expect("a vector takes all bytes");
    }

    fn raw(&mut self, text: &str) {
        self.json.extend_from_slice(text.as_bytes());
    }
}
