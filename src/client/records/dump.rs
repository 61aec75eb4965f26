//! Writes the records of a batch for `klamm dump`, with the terms of `kafka-dump-log`. Pure.

use std::borrow::Cow;
use std::fmt::Write;

use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;

use klamm_base::ids::Offset;
use klamm_base::visible::{self, escaped};
use klamm_protocol::record::batch::{BatchHeader, increment_sequence};
use klamm_protocol::record::control::{ControlRecordType, EndTransactionMarker, TransactionResult};
use klamm_protocol::record::owned;
use klamm_protocol::record::records::RecordRef;

/// Larger batches (after decompression) are not printed by record.
const DECOMPRESSED_LIMIT: usize = 1 << 30;

/// A key or a value.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Data<'a> {
    Text(Cow<'a, str>),
    Json(Box<RawValue>),
}

/// Converts the key and the value of a record.
pub type Show = for<'a> fn(&RecordRef<'a>) -> [Option<Data<'a>>; 2];

#[derive(Serialize)]
struct Line<'a> {
    offset: Offset,
    timestamp: i64,
    /// −1 for null.
    key_size: i64,
    value_size: i64,
    sequence: i32,
    header_keys: Vec<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    control: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Data<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<Data<'a>>,
}

impl<'a> Data<'a> {
    pub fn text(bytes: &'a [u8]) -> Self {
        // The lossy conversion is several times slower.
        Self::Text(
            str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed),
        )
    }

    pub fn json(value: &impl Serialize) -> Self {
        Self::Json(
            serde_json::value::to_raw_value(value).expect("strings, numbers and lists are JSON"),
        )
    }
}

/// The [`Show`] of a user's topic.
pub fn plain<'a>(record: &RecordRef<'a>) -> [Option<Data<'a>>; 2] {
    [record.key.map(Data::text), record.value.map(Data::text)]
}

/// Appends a line for each record, each after a line break. The error says why the others cannot be read.
pub fn write_text(
    batch: &[u8],
    show: Option<Show>,
    timestamp_type: &str,
    out: &mut String,
) -> Result<(), String> {
    each_line(batch, show, &mut |line| {
        let Line {
            offset,
            timestamp,
            key_size,
            value_size,
            sequence,
            ..
        } = line;
        let keys = line.header_keys.join(",");
        let written = write!(
            out,
            "\n| offset: {offset} {timestamp_type}: {timestamp} keySize: {key_size} valueSize: {value_size} sequence: {sequence} headerKeys: [{}]",
            escaped(&keys)
        );
        written.expect("a string can be written to");
        out.extend(line.control.iter().flat_map(|it| [" ", it]));
        for (label, data) in [(" key: ", &line.key), (" payload: ", &line.payload)] {
            match data {
                Some(Data::Text(text)) => out.extend([label, &escaped(text)]),
                Some(Data::Json(json)) => out.extend([label, &visible::json(json.get())]),
                None => {}
            }
        }
    })
}

/// Appends a JSON array of the records. The error says why the others cannot be read.
pub fn write_json(batch: &[u8], show: Option<Show>, out: &mut String) -> Result<(), String> {
    let mut json = Vec::with_capacity(2 * batch.len());
    let result = each_line(batch, show, &mut |line| {
        json.extend((!json.is_empty()).then_some(b','));
        serde_json::to_writer(&mut json, line).expect("a vector takes all bytes");
    });
    out.extend([
        "[",
        &visible::json(str::from_utf8(&json).expect("JSON is UTF-8")),
        "]",
    ]);
    result
}

fn each_line(
    batch: &[u8],
    show: Option<Show>,
    take: &mut dyn FnMut(&Line<'_>),
) -> Result<(), String> {
    let bytes = Bytes::copy_from_slice(batch);
    let batch = owned::decode(&bytes, DECOMPRESSED_LIMIT)
        .next()
        .ok_or("the batch is incomplete")?;
    let batch = batch.map_err(|error| error.to_string())?;
    for record in batch.record_refs() {
        take(&line(
            &batch.header,
            &record.map_err(|error| error.to_string())?,
            show,
        ));
    }
    Ok(())
}

fn line<'a>(header: &BatchHeader, record: &RecordRef<'a>, show: Option<Show>) -> Line<'a> {
    let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
    let [key, payload] = show
        .filter(|_| !header.is_control())
        .map(|show| show(record))
        .unwrap_or_default();
    Line {
        offset: record.offset,
        timestamp: record.timestamp,
        key_size: size(record.key),
        value_size: size(record.value),
        sequence: match header.base_sequence {
            ..0 => -1,
            base => increment_sequence(base, (record.offset - header.base_offset) as i32),
        },
        header_keys: record
            .headers
            .iter()
            .map(|(key, _)| String::from_utf8_lossy(key))
            .collect(),
        control: header.is_control().then(|| control(record)),
        key,
        payload,
    }
}

fn control(record: &RecordRef<'_>) -> String {
    if let Ok(marker) = EndTransactionMarker::parse(record.key, record.value) {
        let result = match marker.result {
            TransactionResult::Abort => "ABORT",
            TransactionResult::Commit => "COMMIT",
        };
        return format!(
            "endTxnMarker: {result} coordinatorEpoch: {}",
            marker.coordinator_epoch
        );
    }
    match ControlRecordType::parse(record.key.unwrap_or_default()) {
        Ok(kind) => format!("controlType: {kind:?}"),
        Err(error) => format!("controlType: ({error})"),
    }
}
