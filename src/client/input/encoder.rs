//! Converts keys and values from JSON to the bytes of their schemas. Pure.

use bytes::BytesMut;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::producer::accumulator::NewRecord;
use crate::registry::Part;
use klamm_schema::{Mismatch, Schema, Spelling, framing};

/// The schema of the keys or of the values.
pub struct Encoding {
    pub id: i32,
    pub schema: Schema,
    /// A message of Protobuf. The default is the one that the input names, or else the first one.
    pub message: Option<String>,
}

#[derive(Default)]
pub struct Encoder {
    /// Of the keys and of the values.
    encodings: [Option<Encoding>; 2],
    buffer: Vec<u8>,
    encoded: BytesMut,
}

/// The key and the value of a JSON object as they were written, with all digits of their numbers.
#[derive(Deserialize)]
struct Written<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    key_message: Option<&'a str>,
    value_message: Option<&'a str>,
}

impl Encoder {
    pub fn set(&mut self, part: Part, encoding: Encoding) {
        self.encodings[part as usize] = Some(encoding);
    }

    pub(super) fn encodes(&self, part: Part) -> bool {
        self.encodings[part as usize].is_some()
    }

    /// Encodes a record whose key and value are the text of a line. Null stays null.
    pub(super) fn encode_text(&mut self, record: &mut NewRecord) -> Result<(), String> {
        Part::BOTH
            .into_iter()
            .try_for_each(|part| self.encode_part(record, part, None, None))
    }

    /// Encodes a record that was parsed from a JSON object. With `has_own_key`, its key is from there.
    pub(super) fn encode_object(
        &mut self,
        record: &mut NewRecord,
        object: &[u8],
        has_own_key: bool,
    ) -> Result<(), String> {
        if !self.encodes(Part::Key) && !self.encodes(Part::Value) {
            return Ok(());
        }
        let written: Written<'_> = serde_json::from_slice(object).map_err(|it| it.to_string())?;
        let key = written.key.filter(|_| has_own_key);
        let key_message = written.key_message.filter(|_| has_own_key);
        self.encode_part(record, Part::Key, key, key_message)?;
        self.encode_part(record, Part::Value, written.value, written.value_message)
    }

    fn encode_part(
        &mut self,
        record: &mut NewRecord,
        part: Part,
        written: Option<&RawValue>,
        message: Option<&str>,
    ) -> Result<(), String> {
        let bytes = match part {
            Part::Key => &mut record.key,
            Part::Value => &mut record.value,
        };
        let (Some(encoding), Some(text)) = (&self.encodings[part as usize], &bytes) else {
            return Ok(());
        };
        let text = str::from_utf8(text).map_err(|_| format!("the {part} is not UTF-8"))?;
        self.buffer.clear();
        self.buffer.extend(framing::prefix(encoding.id));
        let appended = encoding.append(text, written, message, part, &mut self.buffer);
        appended.map_err(|why| format!("the {part} does not fit schema {}: {why}", encoding.id))?;
        self.encoded.extend_from_slice(&self.buffer);
        *bytes = Some(self.encoded.split().freeze());
        // Readers would believe the header, and not the prefix.
        record.headers.retain(|(name, _)| name != part.header());
        Ok(())
    }
}

impl Encoding {
    fn append(
        &self,
        text: &str,
        written: Option<&RawValue>,
        message: Option<&str>,
        part: Part,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let message = self.message.as_deref().or(message);
        let mut encode = |json: &str| self.schema.encode(json, Spelling::Plain, message, out);
        let is_nested = text.trim_start().starts_with(['{', '[']);
        match written.map(RawValue::get) {
            // `consume` prints a value that is JSON without a schema as a string.
            Some(json) if is_nested && json.starts_with('"') => {
                encode(json).or_else(|_| encode(text))
            }
            Some(json) => encode(json),
            // Keys are usually typed without quotes.
            None if part == Part::Key && !is_nested => encode(text).or_else(|error| {
                let quoted = serde_json::Value::from(text).to_string();
                encode(&quoted).map_err(|_| error)
            }),
            None => encode(text),
        }
    }
}
