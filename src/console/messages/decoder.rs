//! Turns the bytes of a record into text: by a chosen decoder, by its schema, as JSON, as text, or as hex.
//! Pure.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use serde::Serialize;

use super::binary::Binary;
use super::transactions::State;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_client::records::hex;
use klamm_client::search::json::{self, Path};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::records::RecordRef;
use klamm_schema::framing::{Framed, Part, SchemaId};
use klamm_schema::{Schema, Spelling};

/// Most schemas that one request looks up. Binary data can look like many different ids.
const SCHEMAS_MAX: usize = 256;
/// In a list, keys and values are cut to this many bytes.
const SHORT_BYTES: usize = 4096;
const SHORT_HEADER_BYTES: usize = 256;
const FIELD_BYTES: usize = 256;
/// In a download. Each of the columns may name the whole record.
const WHOLE_FIELD_BYTES: usize = 1 << 20;
const SHORT_HEADERS: usize = 32;
/// Even a complete message shows no more, because a small compressed record can have millions.
const HEADERS_MAX: usize = 10_000;

#[derive(Default)]
pub struct Decoder {
    pub has_registry: bool,
    /// Whether to show everything, and the bytes of what has a schema.
    pub is_complete: bool,
    /// For the key and for the value. Bytes that do not fit are shown as without it.
    pub chosen: [Option<Binary>; 2],
    /// The fields that each message returns, of its key and of its value.
    pub columns: [Vec<Path>; 2],
    /// Each schema, or why it is not available.
    pub schemas: HashMap<(Part, SchemaId), Result<Arc<Schema>, String>>,
    /// Schemas that must be looked up. Until then, results are not valid.
    pub missing: Vec<(Part, SchemaId)>,
}

#[derive(Serialize)]
struct Message<'a> {
    partition: i32,
    offset: Offset,
    timestamp: TimestampMs,
    key: Option<Datum<'a>>,
    value: Option<Datum<'a>>,
    headers: Vec<(Cow<'a, str>, Option<Datum<'a>>)>,
    /// Whether some of it is left out.
    cut: bool,
    /// Null outside of a transaction.
    transaction: Option<State>,
    compression: Option<&'static str>,
    /// One for each column; null where the message has no such field.
    #[serde(skip_serializing_if = "Option::is_none")]
    fields: Option<[Vec<Option<Datum<'a>>>; 2]>,
}

#[derive(Default, Serialize)]
struct Datum<'a> {
    /// `text`, `json`, `hex`, the type of the schema, or the chosen decoder.
    format: &'static str,
    text: Cow<'a, str>,
    size: usize,
    cut: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<String>,
    /// Why the schema was not used.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
    /// Why the chosen decoder was not used.
    #[serde(skip_serializing_if = "Option::is_none")]
    misfit: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hex: Option<String>,
}

fn framed<'a>(record: &RecordRef<'a>, side: Part) -> Option<Framed<'a>> {
    let bytes = side.pick(record.key, record.value)?;
    Framed::find(side, bytes, record.headers.iter()).filter(Framed::is_likely)
}

impl Decoder {
    /// Replaces `out` with the text of a key or value. False if neither a chosen decoder nor a schema fits.
    pub fn decode(&mut self, record: &RecordRef<'_>, side: Part, out: &mut Vec<u8>) -> bool {
        self.decode_as(record, side, Spelling::Plain, out)
    }

    fn decode_as(
        &mut self,
        record: &RecordRef<'_>,
        side: Part,
        spelling: Spelling,
        out: &mut Vec<u8>,
    ) -> bool {
        let chosen = self.chosen[side as usize].zip(side.pick(record.key, record.value));
        if chosen.is_some_and(|(decoder, bytes)| decoder.decode(bytes, out).is_ok()) {
            return true;
        }
        let framed = framed(record, side).filter(|_| self.has_registry);
        framed.is_some_and(|it| self.apply(side, it, spelling, out).is_ok())
    }

    /// Returns the name of the schema's type.
    fn apply(
        &mut self,
        side: Part,
        framed: Framed<'_>,
        spelling: Spelling,
        out: &mut Vec<u8>,
    ) -> Result<&'static str, Cow<'_, str>> {
        let id = framed.id;
        let Some(schema) = self.schemas.get(&(side, id)) else {
            if self.schemas.len() + self.missing.len() < SCHEMAS_MAX
                && !self.missing.contains(&(side, id))
            {
                self.missing.push((side, id));
            }
            return Err("these records refer to too many different schemas".into());
        };
        let schema = schema.as_ref().map_err(|why| &**why)?;
        out.clear();
        let decoded = schema.decode(framed.bytes(&mut Vec::new()), spelling, out);
        decoded.map_err(|why| why.0)?;
        Ok(schema.format().name())
    }

    /// A record as JSON for the pages.
    pub fn render(
        &mut self,
        partition: i32,
        batch: &BatchHeader,
        transaction: Option<State>,
        record: &RecordRef<'_>,
    ) -> String {
        let limit = |short| if self.is_complete { usize::MAX } else { short };
        let header_bytes = limit(SHORT_HEADER_BYTES);
        let header_count = limit(SHORT_HEADERS).min(HEADERS_MAX);
        let mut cut = record.headers.len() > header_count;
        let mut headers = Vec::new();
        for (name, value) in record.headers.iter().take(header_count) {
            let value = value.map(|it| Datum::plain(it, header_bytes));
            cut |= name.len() > header_bytes || value.as_ref().is_some_and(|it| it.cut);
            headers.push((
                String::from_utf8_lossy(&name[..name.len().min(header_bytes)]),
                value,
            ));
        }
        let bytes = limit(SHORT_BYTES);
        let [key, value] = [Part::Key, Part::Value].map(|side| self.datum(record, side, bytes));
        let has_columns = self.columns.iter().any(|it| !it.is_empty());
        let message = Message {
            fields: has_columns.then(|| Part::BOTH.map(|side| self.fields(record, side))),
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            cut: cut || key.iter().chain(&value).any(|it| it.cut),
            key,
            value,
            headers,
            transaction,
            compression: Codec::from_id(batch.compression_id())
                .filter(|it| *it != Codec::None)
                .map(Codec::name),
        };
        serde_json::to_string(&message).expect("a message has no maps")
    }

    /// The node finds them, because they may be in the part that the list cuts off.
    fn fields(&mut self, record: &RecordRef<'_>, side: Part) -> Vec<Option<Datum<'static>>> {
        if self.columns[side as usize].is_empty() {
            return Vec::new();
        }
        let mut decoded = Vec::new();
        let text = if self.decode_as(record, side, Spelling::Tabular, &mut decoded) {
            Some(&decoded[..])
        } else {
            side.pick(record.key, record.value)
        };
        let text = text.filter(|it| json::is_valid(it));
        let paths = self.columns[side as usize].iter();
        let limit = if self.is_complete {
            WHOLE_FIELD_BYTES
        } else {
            FIELD_BYTES
        };
        paths.map(|path| Datum::field(text?, path, limit)).collect()
    }

    fn datum<'a>(&mut self, record: &RecordRef<'a>, side: Part, limit: usize) -> Option<Datum<'a>> {
        let bytes = side.pick(record.key, record.value)?;
        let Some(decoder) = self.chosen[side as usize] else {
            return self.automatic(record, side, limit);
        };
        let mut text = Vec::new();
        Some(match decoder.decode(bytes, &mut text) {
            Ok(()) => Datum {
                // The command under a list needs the bytes of a key.
                hex: (self.is_complete || bytes.len() <= FIELD_BYTES).then(|| hex::encode(bytes)),
                ..Datum::decoded(decoder.name(), &text, bytes.len(), limit)
            },
            Err(why) => Datum {
                misfit: Some(why),
                ..self.automatic(record, side, limit)?
            },
        })
    }

    fn automatic<'a>(
        &mut self,
        record: &RecordRef<'a>,
        side: Part,
        limit: usize,
    ) -> Option<Datum<'a>> {
        let bytes = side.pick(record.key, record.value)?;
        let Some(framed) = framed(record, side).filter(|_| self.has_registry) else {
            return Some(Datum::plain(bytes, limit));
        };
        let (mut json, is_complete) = (Vec::new(), self.is_complete);
        let datum = match self.apply(side, framed, Spelling::Plain, &mut json) {
            Ok(format) => Datum {
                hex: is_complete.then(|| hex::encode(bytes)),
                ..Datum::decoded(format, &json, bytes.len(), limit)
            },
            Err(why) => Datum {
                problem: Some(why.into_owned()),
                ..Datum::plain(bytes, limit)
            },
        };
        Some(Datum {
            schema: Some(framed.id.to_string()),
            ..datum
        })
    }
}

impl<'a> Datum<'a> {
    fn decoded(format: &'static str, text: &[u8], size: usize, limit: usize) -> Self {
        let text = String::from_utf8_lossy(text);
        Self {
            format,
            text: text[..text.floor_char_boundary(limit)].to_owned().into(),
            size,
            cut: text.len() > limit,
            ..Self::default()
        }
    }

    /// A string loses its quotes. Several values become an array.
    fn field(text: &[u8], path: &Path, limit: usize) -> Option<Self> {
        let mut values = Vec::new();
        path.any(text, &mut |value| {
            values.push(value);
            values.len() == limit
        });
        let shown = |format, text: &[u8]| Self::decoded(format, text, text.len(), limit);
        Some(match values[..] {
            [] => return None,
            [value] => match json::string(value) {
                Some(content) => shown("text", content.as_bytes()),
                None => shown("json", value),
            },
            _ => shown("json", &[&b"["[..], &values.join(&b','), b"]"].concat()),
        })
    }

    fn plain(bytes: &'a [u8], limit: usize) -> Self {
        let size = bytes.len();
        let Some(text) = hex::as_text(bytes) else {
            let text = hex::encode(&bytes[..size.min(limit / 2)]).into();
            return Self {
                format: "hex",
                text,
                size,
                cut: size > limit / 2,
                ..Self::default()
            };
        };
        let is_json = json::is_container(bytes);
        Self {
            format: if is_json { "json" } else { "text" },
            text: text[..text.floor_char_boundary(limit)].into(),
            size,
            cut: size > limit,
            ..Self::default()
        }
    }
}
