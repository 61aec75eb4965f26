//! Version 2: a list of records in one format. If a record cannot be converted, none is written.

use std::fmt;
use std::sync::Arc;

use serde::de::{self, IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::encoding::{Encoding, WithSchema};
use super::offload;
use super::records::{Outcome, Record, Records};
use super::schemas::{Source, Strategy, Wanted};
use super::writer::Producer;
use crate::spelling::{self, AVRO, BINARY, JSON, JSON_SCHEMA, PROTOBUF, number};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_registry::Parsed;
use klamm_schema::{Format, Spelling};
use klamm_web::{Error, Request, Response, StatusCode, response};

/// An empty record has three bytes in a request, but needs fifty times as much memory.
const RECORDS_MAX: usize = 100_000;
const PARTS: [&str; 2] = ["key", "value"];

/// The schemas can come after the records, so a body with schemas is read twice.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<R> {
    records: Option<R>,
    key_schema: Option<String>,
    #[serde(default, deserialize_with = "number")]
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    #[serde(default, deserialize_with = "number")]
    value_schema_id: Option<i32>,
}

struct Entries<'a>(Vec<Entry<'a>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(borrow)]
    key_message: Option<&'a RawValue>,
    #[serde(borrow)]
    value_message: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "number")]
    partition: Option<i32>,
}

/// What the records of a request have in common.
struct Conversion {
    media_type: &'static str,
    /// For keys and for values.
    schemas: [Option<Parsed>; 2],
    spelling: Option<Spelling>,
    partition: Option<i32>,
    now: TimestampMs,
    /// The defaults of a schema can make a record much larger than its JSON.
    bytes_max: usize,
}

#[derive(Serialize)]
struct ResponseBody<'a> {
    offsets: Vec<Receipt<'a>>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Serialize)]
struct Receipt<'a> {
    partition: Option<i32>,
    offset: Option<Offset>,
    error_code: Option<u32>,
    error: Option<&'a str>,
}

pub async fn produce(producer: Arc<Producer>, mut request: Request) -> Result<Response, Error> {
    let media_type = request.content_type(&[BINARY, JSON, AVRO, JSON_SCHEMA, PROTOBUF])?;
    let partition = request.optional_param("partition").map(|text| {
        let message = format!("Partition not found: `{text}` is not a number");
        text.parse().map_err(|_| Error::new(40402, message))
    });
    let partition = partition.transpose()?;
    let spelling = spelling::stated(&request)?;
    let body = request.bytes().await?;
    let (caller, topic) = (request.caller.clone(), request.param("topic").to_owned());
    let mut schemas = [None, None];
    if let Some(format) = format_of(media_type) {
        let text = body.clone();
        let sources = offload::convert(body.len(), false, move || sources(&text, format)).await??;
        for ((source, part), schema) in sources.into_iter().zip(PARTS).zip(&mut schemas) {
            let Some(source) = source else { continue };
            let wanted = Wanted {
                part,
                subject: None,
                strategy: Strategy::Topic,
                source,
            };
            let found = Box::pin(wanted.find(&producer, &caller, &topic)).await?;
            *schema = Some(check_format(found.version.parsed, format)?);
        }
    }
    let ids = schemas.each_ref().map(|it| Some(it.as_ref()?.id));
    let broker = caller.node.broker();
    let conversion = Conversion {
        media_type,
        schemas,
        spelling,
        partition,
        now: broker.record_time(),
        bytes_max: 2 * broker.config().http.request_max_bytes as usize,
    };
    let (size, has_schema) = (body.len(), ids != [None, None]);
    let records = offload::convert(size, has_schema, move || conversion.records(&body)).await??;
    let limit = broker.config().http.request_max_bytes as usize;
    request.hold(size.max(records.bytes.len().min(limit)))?;
    let outcomes = producer.write(&caller, &topic, &records).await;
    Ok(answer(&outcomes, ids))
}

fn format_of(media_type: &str) -> Option<Format> {
    match media_type {
        AVRO => Some(Format::Avro),
        JSON_SCHEMA => Some(Format::Json),
        PROTOBUF => Some(Format::Protobuf),
        _ => None,
    }
}

fn check_format(parsed: Parsed, wanted: Format) -> Result<Parsed, Error> {
    let (id, format) = (parsed.id, parsed.schema.format());
    if format == wanted {
        return Ok(parsed);
    }
    let message =
        format!("Invalid schema: schema {id} is {format}, but Content-Type says {wanted}");
    Err(Error::new(42205, message))
}

fn parse<'a, R: Deserialize<'a>>(body: &'a [u8]) -> Result<Body<R>, Error> {
    let invalid = |code, why: &dyn fmt::Display| {
        Error::new(code, format!("the body is not the expected JSON: {why}"))
    };
    // Validating all of it at once is faster than string by string.
    let text = str::from_utf8(body).map_err(|why| invalid(400, &why))?;
    let text = match text.trim_start_matches('\u{feff}') {
        "" => "{}",
        text => text,
    };
    serde_json::from_str(text).map_err(|why| invalid(if why.is_data() { 422 } else { 400 }, &why))
}

/// An id wins over a text.
fn sources(body: &[u8], format: Format) -> Result<[Option<Source>; 2], Error> {
    let body = parse::<IgnoredAny>(body)?;
    let named = [
        (body.key_schema_id, body.key_schema),
        (body.value_schema_id, body.value_schema),
    ];
    let text = |text| Source::Text(format, text);
    Ok(named.map(|(id, schema)| id.map(Source::Id).or(schema.map(text))))
}

impl Conversion {
    fn records(&self, body: &[u8]) -> Result<Records, Error> {
        let entries = parse::<Entries<'_>>(body)?.records;
        let entries = entries.filter(|it| !it.0.is_empty());
        let Entries(entries) =
            entries.ok_or_else(|| Error::new(422, "records may not be empty"))?;
        let schemaless = match self.media_type {
            BINARY => Some(Encoding::Binary),
            JSON => Some(Encoding::Json),
            _ => None,
        };
        let mut bytes = Vec::with_capacity(body.len());
        let mut all = Vec::with_capacity(entries.len());
        for (index, entry) in entries.into_iter().enumerate() {
            let messages = [entry.key_message, entry.value_message];
            let with_schema = |side: usize| {
                Some(Encoding::Schema(WithSchema {
                    parsed: self.schemas[side].as_ref()?,
                    spelling: self.spelling,
                    message: messages[side],
                }))
            };
            let mut append = |side: usize, data| match with_schema(side).or(schemaless) {
                Some(encoding) => encoding.append(data, &mut bytes).map_err(|why| {
                    let message = format!("the {} of records[{index}] {why}", PARTS[side]);
                    match encoding {
                        Encoding::Schema(_) => mismatch(&message),
                        _ => Error::new(400, message),
                    }
                }),
                None => data.map_or(Ok(None), |_| Err(missing_schema(side))),
            };
            all.push(Record {
                partition: entry.partition.or(self.partition),
                timestamp: self.now,
                key: append(0, entry.key)?,
                value: append(1, entry.value)?,
                headers: 0..0,
            });
            if bytes.len() > self.bytes_max {
                let message = "the encoded records are larger than twice http.request.max.bytes; send fewer at a time";
                return Err(Error::new(413, message));
            }
        }
        let headers = Vec::new();
        Ok(Records {
            bytes,
            headers,
            all,
        })
    }
}

fn mismatch(why: &str) -> Error {
    Error::new(42203, format!("Conversion of JSON to Object failed: {why}"))
}

fn missing_schema(side: usize) -> Error {
    let part = PARTS[side];
    let message = format!(
        "Request includes {part}s but does not include {part} schema; add {part}_schema or {part}_schema_id"
    );
    Error::new(42201 + side as u32, message)
}

/// The status is 200 even if records have failed, unless the caller lacks a right.
fn answer(outcomes: &[Outcome], [key_schema_id, value_schema_id]: [Option<i32>; 2]) -> Response {
    let mut status = StatusCode::OK;
    let receipts = outcomes.iter().map(|outcome| {
        let (written, error) = (outcome.as_ref().ok(), outcome.as_ref().err());
        // Clients know only three codes here. Kafka's producer calls unknown partitions retriable.
        let error_code = error.map(|error| match error.code {
            40301 => {
                status = StatusCode::FORBIDDEN;
                40301
            }
            40402 | 40403 | 429 | 50003 => 50003,
            _ => 50002,
        });
        Receipt {
            partition: written.map(|it| it.partition),
            offset: written.map(|it| it.offset),
            error_code,
            error: error.map(|it| it.message.as_str()),
        }
    });
    let answer = ResponseBody {
        offsets: receipts.collect(),
        key_schema_id,
        value_schema_id,
    };
    response::with_status(status, response::json(&answer))
}

impl<'de> Deserialize<'de> for Entries<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Entries(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Entries<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(entry) = list.next_element()? {
            if self.0.len() == RECORDS_MAX {
                let message = format!("a request can have at most {RECORDS_MAX} records");
                return Err(de::Error::custom(message));
            }
            self.0.push(entry);
        }
        Ok(self)
    }
}
