//! The records of version 3, each with formats of its own, and their receipts.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::encoding::{self, Encoding, WithSchema};
use super::offload;
use super::records::{Outcome, Record, Records, Span};
use super::schemas::{Found, Source, Strategy, Wanted};
use super::writer::Producer;
use crate::spelling::{self, number};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metrics::http;
use klamm_schema::framing::Part;
use klamm_schema::{Format, Spelling};
use klamm_web::refusals::{self, Subject};
use klamm_web::{Caller, Error, Request};

/// Records are written as soon as they have this many bytes.
const WRITE_BYTES: usize = 1 << 20;
/// Most schemas that are kept while records are converted.
const SCHEMAS_MAX: usize = 16;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    /// The id of an entry in `records:batch`. That route has read it already, so it is ignored here.
    #[serde(rename = "id")]
    _id: Option<IgnoredAny>,
    #[serde(default, deserialize_with = "number")]
    partition_id: Option<i32>,
    #[serde(borrow)]
    headers: Option<Vec<Header<'a>>>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    #[serde(borrow)]
    value: Option<Data<'a>>,
    #[serde(borrow)]
    timestamp: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    #[serde(borrow)]
    name: &'a RawValue,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data<'a> {
    #[serde(rename = "type")]
    kind: Option<Kind>,
    subject: Option<String>,
    subject_name_strategy: Option<Strategy>,
    #[serde(default, deserialize_with = "number")]
    schema_id: Option<i32>,
    #[serde(default, deserialize_with = "number")]
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    message: Option<&'a RawValue>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    Binary,
    Json,
    String,
    Avro,
    JsonSchema,
    Protobuf,
}

/// Converts records until a schema must be looked up. It owns its data, so any thread can continue.
struct Conversion {
    text: Bytes,
    /// The parts of `text` that are left.
    objects: std::vec::IntoIter<Range<usize>>,
    now: TimestampMs,
    spelling: Option<Spelling>,
    schemas: Vec<(Wanted, Result<Arc<Found>, Error>)>,
    records: Records,
    /// For each object. Those without an error are in `records`.
    converted: Vec<Result<[Option<Shape>; 2], Error>>,
}

/// Why a record was not converted.
enum Obstacle {
    Needs(Wanted),
    Error(Error),
}

/// How a key or a value was written.
struct Shape {
    kind: Kind,
    schema: Option<Arc<Found>>,
    size: i64,
}

/// Where the records of a request go.
pub struct Target {
    producer: Arc<Producer>,
    caller: Arc<Caller>,
    cluster_id: String,
    topic: String,
    spelling: Option<Spelling>,
}

#[derive(Serialize)]
pub struct Receipt<'a> {
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: Offset,
    #[serde(serialize_with = "displayed")]
    timestamp: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<ShownShape<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<ShownShape<'a>>,
}

#[derive(Serialize)]
struct ShownShape<'a> {
    #[serde(rename = "type")]
    kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
    size: i64,
}

/// Takes the result of each record.
pub type Report<'a> = dyn FnMut(Result<Receipt<'_>, &Error>) + Send + 'a;

impl Target {
    /// Like Confluent's proxy, this accepts every cluster id.
    pub fn of(producer: Arc<Producer>, request: &Request) -> Result<Self, Error> {
        let topic = request.param("topic_name");
        let cluster_id = request.param("cluster_id");
        // Every receipt repeats both.
        if topic.len().max(cluster_id.len()) > 249 {
            let message = "the name of the topic or of the cluster has more than 249 characters";
            return Err(Error::new(400, message));
        }
        Ok(Self {
            producer,
            caller: request.caller.clone(),
            cluster_id: cluster_id.into(),
            topic: topic.into(),
            spelling: spelling::stated(request)?,
        })
    }

    /// Writes the records that are the `objects` of `text`, and reports them in order.
    pub async fn write(&self, text: Bytes, objects: Vec<Range<usize>>, report: &mut Report<'_>) {
        let mut conversion = Conversion {
            text,
            objects: objects.into_iter(),
            now: self.caller.node.broker().record_time(),
            spelling: self.spelling,
            schemas: Vec::new(),
            records: Records::default(),
            converted: Vec::new(),
        };
        while conversion.objects.len() > 0 {
            let (size, has_schema) = (conversion.text.len(), !conversion.schemas.is_empty());
            let unreported = conversion.objects.len() + conversion.converted.len();
            let wanted;
            let advance = move || (conversion.advance(), conversion);
            (wanted, conversion) = match offload::convert(size, has_schema, advance).await {
                Ok(advanced) => advanced,
                Err(error) => return (0..unreported).for_each(|_| report(Err(&error))),
            };
            if let Some(wanted) = wanted {
                let found = Box::pin(wanted.find(&self.producer, &self.caller, &self.topic)).await;
                if conversion.schemas.len() == SCHEMAS_MAX {
                    conversion.schemas.clear();
                }
                let found = found.map(Arc::new).map_err(with_plain_code);
                conversion.schemas.push((wanted, found));
                continue;
            }
            let records = std::mem::take(&mut conversion.records);
            let outcomes = self
                .producer
                .write(&self.caller, &self.topic, &records)
                .await;
            self.report(&conversion.converted, &outcomes, report);
            conversion.converted.clear();
        }
    }

    fn report(
        &self,
        converted: &[Result<[Option<Shape>; 2], Error>],
        outcomes: &[Outcome],
        report: &mut Report<'_>,
    ) {
        let mut outcomes = outcomes.iter();
        for shapes in converted {
            // The broker reports the records that it rejects itself.
            if let Err(error) = shapes {
                let subject = Subject {
                    part: http::Part::Rest,
                    method: "POST",
                    path: "/v3/clusters/{cluster_id}/topics/{topic_name}/records",
                    name: Some(&self.topic),
                    is_producing: true,
                };
                refusals::report(&self.caller.session, &subject, error);
            }
            report(shapes.as_ref().and_then(|[key, value]| {
                let outcome = outcomes.next().expect("each record has an outcome");
                let written = outcome.as_ref().map_err(|error| &**error)?;
                Ok(Receipt {
                    cluster_id: &self.cluster_id,
                    topic_name: &self.topic,
                    partition_id: written.partition,
                    offset: written.offset,
                    timestamp: Timestamp::from_millisecond(written.timestamp).unwrap_or_default(),
                    key: key.as_ref().map(Shape::shown),
                    value: value.as_ref().map(Shape::shown),
                })
            }));
        }
    }
}

/// In version 3, Confluent's proxy has the details of status 422 in the message.
pub fn with_plain_code(error: Error) -> Error {
    match error.code {
        code @ 42200..42300 => Error::new(422, format!("Error: {code} : {}", error.message)),
        _ => error,
    }
}

impl Conversion {
    /// Returns the schema that the next record needs; `None` if it is time to write.
    fn advance(&mut self) -> Option<Wanted> {
        let text = self.text.clone();
        while self.records.bytes.len() < WRITE_BYTES {
            let object = self.objects.as_slice().first()?.clone();
            let (bytes, headers) = (self.records.bytes.len(), self.records.headers.len());
            let converted = self.convert(&text[object]);
            if converted.is_err() {
                self.records.bytes.truncate(bytes);
                self.records.headers.truncate(headers);
            }
            self.converted.push(match converted {
                Ok(shapes) => Ok(shapes),
                Err(Obstacle::Error(error)) => Err(error),
                Err(Obstacle::Needs(wanted)) => return Some(wanted),
            });
            self.objects.next();
        }
        None
    }

    fn convert(&mut self, json: &[u8]) -> Result<[Option<Shape>; 2], Obstacle> {
        let entry: Entry<'_> = serde_json::from_slice(json)
            .map_err(|why| bad(format!("the record is not the expected JSON: {why}")))?;
        let timestamp = entry.timestamp.map(timestamp).transpose()?;
        let (key, key_shape) = self.append("key", entry.key)?;
        let (value, value_shape) = self.append("value", entry.value)?;
        // Readers would believe such a header, and not the id that now precedes the data.
        let stale = [(Part::Key, &key_shape), (Part::Value, &value_shape)]
            .map(|(part, shape)| shape.as_ref()?.has_prefix().then_some(part.header()));
        let Records { bytes, headers, .. } = &mut self.records;
        let first_header = headers.len();
        for header in entry.headers.into_iter().flatten() {
            let name = Encoding::String.append(Some(header.name), bytes);
            let name = name.map_err(|why| bad(format!("the name of a header {why}")))?;
            let value = Encoding::Binary.append(header.value, bytes);
            let value = value.map_err(|why| bad(format!("the value of a header {why}")))?;
            let name = name.unwrap_or_default();
            if !stale.contains(&Some(&bytes[name.clone()])) {
                headers.push((name, value));
            }
        }
        self.records.all.push(Record {
            partition: entry.partition_id,
            timestamp: timestamp.unwrap_or(self.now),
            key,
            value,
            headers: first_header..self.records.headers.len(),
        });
        Ok([key_shape, value_shape])
    }

    fn append(
        &mut self,
        part: &'static str,
        data: Option<Data<'_>>,
    ) -> Result<(Span, Option<Shape>), Obstacle> {
        let Some(data) = data else {
            return Ok((None, None));
        };
        let (json, kind, message) = (data.data, data.kind, data.message);
        let schema = data.wanted(part)?.map(|it| self.known(it)).transpose()?;
        let parsed = schema.as_ref().map(|it| &it.version.parsed);
        let (kind, encoding) = match (parsed, kind) {
            (Some(parsed), _) => {
                let encoding = Encoding::Schema(WithSchema {
                    parsed,
                    spelling: self.spelling,
                    message,
                });
                (Kind::of(parsed.schema.format()), encoding)
            }
            (None, Some(Kind::Json)) => (Kind::Json, Encoding::Json),
            (None, Some(Kind::String)) => (Kind::String, Encoding::String),
            (None, _) => (Kind::Binary, Encoding::Binary),
        };
        let span = encoding.append(json, &mut self.records.bytes);
        let span = span.map_err(|why| bad(format!("the data of the {part} {why}")))?;
        let size = span.as_ref().map_or(-1, |it| it.len() as i64);
        Ok((span, Some(Shape { kind, schema, size })))
    }

    fn known(&self, wanted: Wanted) -> Result<Arc<Found>, Obstacle> {
        match self.schemas.iter().find(|(known, _)| *known == wanted) {
            Some((_, found)) => found.clone().map_err(Obstacle::Error),
            None => Err(Obstacle::Needs(wanted)),
        }
    }
}

impl Data<'_> {
    /// `None` for the types without a schema.
    fn wanted(self, part: &'static str) -> Result<Option<Wanted>, Obstacle> {
        let wrong = |rule: &str| Err(bad(format!("in the {part}, {rule}")));
        let names = [self.subject.is_some(), self.subject_name_strategy.is_some()];
        let format = self.kind.map(Kind::format);
        let source = match (format, self.schema, self.schema_id, self.schema_version) {
            (Some(None), None, None, None) if names == [false; 2] => return Ok(None),
            (Some(None), ..) => {
                return wrong("BINARY, JSON and STRING cannot have a schema or a subject");
            }
            (Some(Some(format)), Some(text), None, None) => Source::Text(format, text),
            (None, None, Some(id), None) => Source::Id(id),
            (None, None, None, version) => Source::Version(version),
            _ => return wrong("use either type with schema, or schema_id, or schema_version"),
        };
        if names == [true; 2] {
            return wrong("use either subject or subject_name_strategy");
        }
        // Receipts and errors repeat it.
        if self.subject.as_ref().is_some_and(|it| it.len() > 4096) {
            return wrong("the subject has more than 4096 bytes");
        }
        Ok(Some(Wanted {
            part,
            subject: self.subject,
            strategy: self.subject_name_strategy.unwrap_or_default(),
            source,
        }))
    }
}

impl Kind {
    fn of(format: Format) -> Self {
        match format {
            Format::Avro => Self::Avro,
            Format::Json => Self::JsonSchema,
            Format::Protobuf => Self::Protobuf,
        }
    }

    fn format(self) -> Option<Format> {
        match self {
            Self::Binary | Self::Json | Self::String => None,
            Self::Avro => Some(Format::Avro),
            Self::JsonSchema => Some(Format::Json),
            Self::Protobuf => Some(Format::Protobuf),
        }
    }
}

impl Shape {
    fn has_prefix(&self) -> bool {
        self.schema.is_some() && self.size >= 0
    }

    fn shown(&self) -> ShownShape<'_> {
        let schema = self.schema.as_deref();
        ShownShape {
            kind: self.kind,
            subject: schema.map(|it| it.subject.as_str()),
            schema_id: schema.map(|it| it.version.parsed.id),
            schema_version: schema.map(|it| it.version.version),
            size: self.size,
        }
    }
}

/// RFC 3339, or seconds since 1970.
fn timestamp(json: &RawValue) -> Result<TimestampMs, Obstacle> {
    let of_seconds = |text: &str| {
        let passed = SignedDuration::try_from_secs_f64(text.parse().ok()?).ok()?;
        // The nearest float to 0.001 may be slightly less.
        Timestamp::from_duration(passed.checked_add(SignedDuration::from_micros(1))?).ok()
    };
    let time = match encoding::string(json.get()) {
        Some(text) => text.parse().ok(),
        None => of_seconds(json.get()),
    };
    let wrong = "the timestamp must be a time since 1970, such as \"2030-01-31T12:00:00.250Z\", or a number of seconds";
    let millis = time.map(Timestamp::as_millisecond);
    millis
        .filter(|it| *it >= 0)
        .ok_or_else(|| bad(wrong.into()))
}

/// Like Java: with three decimals, or with none.
fn displayed<S: serde::Serializer>(time: &Timestamp, out: S) -> Result<S::Ok, S::Error> {
    let decimals = if time.subsec_nanosecond() == 0 { 0 } else { 3 };
    out.collect_str(&format_args!("{time:.decimals$}"))
}

fn bad(message: String) -> Obstacle {
    Obstacle::Error(Error::new(400, message))
}
