//! Converts keys and values that name a schema to JSON.
//!
//! Invariants:
//! - a schema is fetched once for the keys, and once for the values of a topic
//! - a key or value that cannot be decoded stays as it is, and is reported

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::registry::{Part, Registry, RegistryError, in_context};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::visible::escaped;
use klamm_protocol::record::owned::Record;
use klamm_schema::framing::{Framed, SchemaId};
use klamm_schema::{Format, Schema, Spelling};

/// Most ids that are remembered as unknown. Binary data can look like any id.
const MOST_UNKNOWN: usize = 10_000;
/// Later failures are only counted.
const MOST_WARNINGS: usize = 10;

pub struct Decoder {
    registry: Registry,
    parts: Vec<Part>,
    context: Option<String>,
    /// Ids are counted per context, and the subject of a topic can decide the context.
    topics: HashMap<Arc<str>, [Schemas; 2]>,
    warn: fn(String),
    /// The number of reported records that name a schema, and of those that were not decoded.
    pub attempts: usize,
    pub failures: usize,
    payload: Vec<u8>,
    json: Vec<u8>,
    decoded: BytesMut,
}

#[derive(Default)]
struct Schemas {
    /// An error says why the schema cannot be used.
    known: HashMap<SchemaId, Result<Schema, String>>,
    unknown: HashSet<SchemaId>,
}

/// What has happened to a key or a value.
#[derive(Default)]
pub enum Outcome {
    /// It names no schema, or was not to be decoded.
    #[default]
    Unchanged,
    /// With the name of the message, if the schema is Protobuf.
    Decoded(SchemaId, Option<Bytes>),
    Failed(String),
}

/// A record in which JSON has replaced what could be decoded.
pub struct Decoded {
    pub record: Record,
    /// Of the key and of the value.
    pub outcomes: [Outcome; 2],
}

/// Whether the key or the value seems to have a schema.
pub fn names_schema(record: &Record) -> bool {
    let is_framed = |part| framed(record, part).is_some();
    Part::BOTH.into_iter().any(is_framed)
}

pub(crate) fn framed(record: &Record, part: Part) -> Option<Framed<'_>> {
    let bytes = part.pick(&record.key, &record.value).as_deref()?;
    let headers = record.headers.iter();
    let headers = headers.map(|(name, value)| (&**name, value.as_deref()));
    Framed::find(part, bytes, headers).filter(Framed::is_likely)
}

impl Decoder {
    /// `warn` gets a line about each of the first failures.
    pub fn new(
        registry: Registry,
        parts: Vec<Part>,
        context: Option<&str>,
        warn: fn(String),
    ) -> Self {
        Self {
            registry,
            parts,
            context: context.map(str::to_owned),
            topics: HashMap::new(),
            warn,
            attempts: 0,
            failures: 0,
            payload: Vec::new(),
            json: Vec::new(),
            decoded: BytesMut::new(),
        }
    }

    pub(super) fn context(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// Fetches the schemas of these records. It must be called before they are decoded.
    pub async fn prepare(
        &mut self,
        topic: &Arc<str>,
        records: &[Record],
    ) -> Result<(), RegistryError> {
        for &part in &self.parts {
            let schemas = &mut self.topics.entry(topic.clone()).or_default()[part as usize];
            for id in schemas.missing(records, part) {
                let subject = in_context(self.context.as_deref(), part.subject(topic));
                let (definition, subject) = match self.registry.schema(id, &subject).await {
                    Err(error) if error.is_not_found() => {
                        schemas.unknown.insert(id);
                        continue;
                    }
                    found => found?,
                };
                let parsed = match self.registry.parse(&subject, &definition).await {
                    Ok(schema) => Ok(schema),
                    Err(RegistryError::Unusable(why)) => Err(why),
                    Err(error) if error.is_not_found() => Err(error.to_string()),
                    Err(error) => return Err(error),
                };
                schemas.known.insert(id, parsed);
            }
        }
        Ok(())
    }

    pub fn decode(&mut self, topic: &str, record: &Record) -> Decoded {
        let mut decoded = Decoded {
            record: record.clone(),
            outcomes: Default::default(),
        };
        for part in Part::BOTH {
            let Some(framed) = framed(record, part).filter(|_| self.parts.contains(&part)) else {
                continue;
            };
            decoded.outcomes[part as usize] = match self.json_of(topic, part, &framed) {
                Ok((json, message)) => {
                    match part {
                        Part::Key => decoded.record.key = Some(json),
                        Part::Value => decoded.record.value = Some(json),
                    }
                    Outcome::Decoded(framed.id, message)
                }
                Err(why) => Outcome::Failed(why),
            };
        }
        decoded
    }

    /// Also returns the name of a Protobuf message.
    fn json_of(
        &mut self,
        topic: &str,
        part: Part,
        framed: &Framed<'_>,
    ) -> Result<(Bytes, Option<Bytes>), String> {
        let (id, schemas) = (framed.id, self.topics.get(topic));
        let schema = match schemas.and_then(|it| it[part as usize].known.get(&id)) {
            Some(Ok(schema)) => schema,
            Some(Err(why)) => return Err(format!("schema {id} cannot be used: {why}")),
            None => return Err(format!("the registry has no schema {id}")),
        };
        let payload = framed.bytes(&mut self.payload);
        self.json.clear();
        let decoded = schema.decode(payload, Spelling::Plain, &mut self.json);
        decoded.map_err(|why| format!("it does not fit schema {id}: {why}"))?;
        let mut keep = |bytes: &[u8]| {
            self.decoded.extend_from_slice(bytes);
            self.decoded.split().freeze()
        };
        let message = schema.message_of(payload).map(|name| keep(name.as_bytes()));
        Ok((keep(&self.json), message))
    }

    /// The stored key and value of a decoded record, if encoding their JSON would not restore them.
    ///
    /// A key must keep its bytes, because they decide its partition and compaction. Among values, only
    /// those of Protobuf can hold more than their JSON: unknown fields, and whether a field is set.
    pub(super) fn originals<'a>(
        &mut self,
        topic: &str,
        record: &'a Record,
        decoded: &Decoded,
    ) -> [Option<&'a [u8]>; 2] {
        Part::BOTH.map(|part| {
            let Outcome::Decoded(id, message) = &decoded.outcomes[part as usize] else {
                return None;
            };
            let schemas = &self.topics.get(topic)?[part as usize];
            let schema = schemas.known.get(id)?.as_ref().ok()?;
            if part == Part::Value && schema.format() != Format::Protobuf {
                return None;
            }
            let json = part.pick(&decoded.record.key, &decoded.record.value);
            let json = str::from_utf8(json.as_deref()?).ok()?;
            let message = message.as_deref().and_then(|it| str::from_utf8(it).ok());
            let restored = &mut self.json;
            restored.clear();
            let encoded = schema.encode(json, Spelling::Plain, message, restored);
            let payload = framed(record, part)?.bytes(&mut self.payload);
            let is_restored = encoded.is_ok() && restored[..] == *payload;
            let stored = part.pick(&record.key, &record.value);
            stored.as_deref().filter(|_| !is_restored)
        })
    }

    /// Counts a record, and warns if it was not decoded.
    pub(crate) fn report(
        &mut self,
        from: &TopicPartition,
        offset: Offset,
        outcomes: &[Outcome; 2],
    ) {
        self.attempts += usize::from(!matches!(
            outcomes,
            [Outcome::Unchanged, Outcome::Unchanged]
        ));
        let (part, why) = match outcomes {
            [_, Outcome::Failed(why)] => (Part::Value, why),
            [Outcome::Failed(why), _] => (Part::Key, why),
            _ => return,
        };
        self.failures += 1;
        if self.failures <= MOST_WARNINGS {
            let why = escaped(why);
            (self.warn)(format!(
                "warning: cannot decode the {part} at offset {offset} of {from}: {why}"
            ));
        } else if self.failures == MOST_WARNINGS + 1 {
            (self.warn)("warning: more records cannot be decoded; they are only counted".into());
        }
    }
}

impl Schemas {
    /// The ids in these records that were not looked up yet.
    fn missing(&mut self, records: &[Record], part: Part) -> HashSet<SchemaId> {
        if self.unknown.len() > MOST_UNKNOWN {
            self.unknown.clear();
        }
        let ids = records.iter().filter_map(|it| Some(framed(it, part)?.id));
        ids.filter(|id| !self.known.contains_key(id) && !self.unknown.contains(id))
            .collect()
    }
}
