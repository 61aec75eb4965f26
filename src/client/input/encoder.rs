//! Converts keys and values from JSON to the bytes of their schemas. Pure.

use bytes::BytesMut;

use super::object::{Given, Object};
use crate::producer::accumulator::NewRecord;
use crate::registry::Part;
use klamm_schema::framing::{self, Framed, SchemaId};
use klamm_schema::{Format, Mismatch, Schema, Spelling};

/// The schema of the keys or of the values.
pub struct Encoding {
    pub id: i32,
    pub schema: Schema,
    /// A message of Protobuf. The default is the one that the input names, or else the first one.
    pub message: Option<String>,
}

#[derive(Default)]
enum Choice {
    /// The schema that a JSON object names, if any.
    #[default]
    OfInput,
    Fixed(Encoding),
    Never,
}

#[derive(Default)]
pub struct Encoder {
    /// For the keys and for the values.
    choices: [Choice; 2],
    payload: Vec<u8>,
    encoded: BytesMut,
}

impl Encoder {
    pub fn set(&mut self, part: Part, encoding: Encoding) {
        self.choices[part as usize] = Choice::Fixed(encoding);
    }

    /// Keeps the JSON, even if the input names a schema.
    pub fn never_encode(&mut self, part: Part) {
        self.choices[part as usize] = Choice::Never;
    }

    pub(super) fn encodes(&self, part: Part) -> bool {
        matches!(self.choices[part as usize], Choice::Fixed(_))
    }

    pub(super) fn follows_input(&self, part: Part) -> bool {
        matches!(self.choices[part as usize], Choice::OfInput)
    }

    /// Encodes a record whose key and value are the text of a line. Null stays null.
    pub(super) fn encode_text(&mut self, record: &mut NewRecord) -> Result<(), String> {
        Part::BOTH
            .into_iter()
            .try_for_each(|part| self.encode(record, part, &Given::default(), None))
    }

    /// Encodes the key or the value of a JSON object. `named` is the schema that the object names.
    pub(super) fn encode_part(
        &mut self,
        object: &mut Object<'_>,
        part: Part,
        named: Option<(SchemaId, &Schema)>,
    ) -> Result<(), String> {
        self.encode(
            &mut object.record,
            part,
            &object.given[part as usize],
            named,
        )
    }

    fn encode(
        &mut self,
        record: &mut NewRecord,
        part: Part,
        given: &Given<'_>,
        named: Option<(SchemaId, &Schema)>,
    ) -> Result<(), String> {
        let bytes = part.pick(&mut record.key, &mut record.value);
        let headers = &mut record.headers;
        let Some(text) = bytes.as_deref().filter(|_| !given.is_undecoded) else {
            return Ok(());
        };
        let (id, schema, message) = match (&self.choices[part as usize], named) {
            (Choice::Fixed(it), _) => (SchemaId::Number(it.id), &it.schema, it.message.as_deref()),
            (_, Some((id, schema))) => (id, schema, None),
            (_, None) => {
                // The JSON no longer has the schema that its header names.
                headers.retain(|(name, _)| given.schema_id.is_none() || name != part.header());
                return Ok(());
            }
        };
        let text = str::from_utf8(text).map_err(|_| format!("the {part} is not UTF-8"))?;
        let (message, payload) = (message.or(given.message.as_deref()), &mut self.payload);
        payload.clear();
        let mut encode = |json: &str| schema.encode(json, Spelling::Plain, message, payload);
        let encoded = match given.json {
            // `consume` prints a value that is JSON without a schema as a string.
            Some(json) if given.schema_id.is_none() && json.starts_with('"') && is_nested(text) => {
                encode(json).or_else(|_| encode(text))
            }
            Some(json) => encode(json),
            None => encode_typed(schema, text, message, part, payload),
        };
        encoded.map_err(|why| format!("the {part} does not fit schema {id}: {why}"))?;
        if let (true, None, Some(json)) = (given.may_be_decoded, message, given.json)
            && let Some(other) = other_message(schema, json)
        {
            return Err(format!(
                "the {part} may be the message {other}, which is not the first of schema {id}; choose one with --{part}-message"
            ));
        }

        let listed = || {
            headers
                .iter()
                .map(|(name, value)| (&**name, value.as_deref()))
        };
        if let Some(original) = &given.original
            && let Some(framed) = Framed::find(part, original, listed())
            && framed.id == id
            && is_unedited(schema, framed.bytes(&mut Vec::new()), payload)
        {
            *bytes = Some(original.clone());
            return Ok(());
        }
        // A header that names this schema stays. With a prefix in its place, a key would be another key.
        let in_header = Framed::find(part, &[], listed()).filter(|it| it.id == id);
        let mut buffer = Vec::new();
        let position = in_header.map(|it| it.bytes(&mut buffer));
        if let Some(rest) = position.and_then(|it| payload.strip_prefix(it)) {
            self.encoded.extend_from_slice(rest);
        } else {
            // Readers would believe the header, and not the prefix.
            headers.retain(|(name, value)| name != part.header() || value.is_none());
            match id {
                SchemaId::Number(id) => self.encoded.extend(framing::prefix(id)),
                SchemaId::Guid(guid) => self.encoded.extend([1].iter().chain(guid.as_bytes())),
            }
            self.encoded.extend_from_slice(payload);
        }
        *bytes = Some(self.encoded.split().freeze());
        Ok(())
    }
}

/// Appends the payload of a key or a value that a user has typed as JSON. A key that is a string needs no
/// quotes.
pub fn encode_typed(
    schema: &Schema,
    text: &str,
    message: Option<&str>,
    part: Part,
    out: &mut Vec<u8>,
) -> Result<(), Mismatch> {
    let mut encode = |json: &str| schema.encode(json, Spelling::Plain, message, out);
    match encode(text) {
        Err(error) if part == Part::Key && !is_nested(text) => {
            encode(&serde_json::Value::from(text).to_string()).map_err(|_| error)
        }
        encoded => encoded,
    }
}

fn is_nested(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
}

/// A Protobuf message after the first one that is printed as exactly this JSON.
fn other_message(schema: &Schema, json: &str) -> Option<String> {
    if schema.format() != Format::Protobuf {
        return None;
    }
    schema.record_names().into_iter().skip(1).find(|name| {
        let (mut payload, mut printed) = (Vec::new(), Vec::new());
        let encoded = schema.encode(json, Spelling::Plain, Some(name), &mut payload);
        let decoded = encoded.and_then(|()| schema.decode(&payload, Spelling::Plain, &mut printed));
        decoded.is_ok() && printed == json.as_bytes()
    })
}

/// Whether the JSON of the original is encoded as `payload`, too.
fn is_unedited(schema: &Schema, original: &[u8], payload: &[u8]) -> bool {
    let mut json = Vec::new();
    if schema.decode(original, Spelling::Plain, &mut json).is_err() {
        return false;
    }
    let json = String::from_utf8_lossy(&json);
    let mut again = Vec::new();
    let encoded = schema.encode(
        &json,
        Spelling::Plain,
        schema.message_of(original),
        &mut again,
    );
    encoded.is_ok() && again == payload
}
