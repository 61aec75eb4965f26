//! Prints a log file by batch and record, with the terms of `kafka-dump-log`.

use std::path::Path;

use serde::Serialize;
use serde_json::json;

use super::kind::Records;
use super::offsets_records;
use super::share_records;
use super::sink::Sink;
use super::transaction_records;
use crate::error::{CliError, Result};
use klamm_base::disk::{Disk, OpenMode, RealDisk};
use klamm_base::ids::Offset;
use klamm_base::visible::escaped;
use klamm_client::records::dump::{self, Data, Show};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::compression::Codec;
use klamm_storage::scan::LogScan;

/// How much of a log is printed.
#[derive(Clone, Copy, Debug)]
pub struct Depth {
    pub records: bool,
    /// Keys and values too.
    pub data: bool,
    pub meaning: Records,
}

#[derive(Serialize)]
struct BatchLine {
    base_offset: Offset,
    last_offset: Offset,
    count: i32,
    base_sequence: i32,
    last_sequence: i32,
    producer_id: i64,
    producer_epoch: i16,
    leader_epoch: i32,
    transactional: bool,
    control: bool,
    delete_horizon_ms: Option<i64>,
    position: u64,
    timestamp_type: &'static str,
    max_timestamp: i64,
    size: usize,
    magic: i8,
    compression: &'static str,
    crc: u32,
    valid: bool,
}

/// The bytes after the last whole batch.
#[derive(Serialize)]
struct Trailing {
    position: u64,
    invalid_bytes: u64,
    reason: String,
}

/// Prints every batch up to the first with an invalid length.
pub fn dump(path: &Path, base_offset: Offset, depth: Depth, sink: &mut Sink) -> Result {
    let file = RealDisk
        .open(path, OpenMode::Read)
        .map_err(CliError::file("open", path))?;
    let end = file.len().map_err(CliError::file("read", path))?;
    sink.heading(|| format!("Log starting offset: {base_offset}"))?;
    let mut scan = LogScan::new(&*file, 0, end);
    while let Some(found) = scan.next_batch().map_err(CliError::file("read", path))? {
        match found {
            Ok((batch, position)) => {
                let line = batch_line(&batch.header, batch.bytes(), position);
                match depth.records {
                    true => sink.put_escaped(&with_records(
                        &line,
                        batch.bytes(),
                        depth,
                        sink.is_json(),
                    ))?,
                    false => sink.put(&line, || text(&line))?,
                }
            }
            Err(bad) => {
                let trailing = Trailing {
                    position: bad.position,
                    invalid_bytes: end - bad.position,
                    reason: bad.reason.to_string(),
                };
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                return sink.put(&trailing, || {
                    let Trailing { position, invalid_bytes, reason } = &trailing;
                    format!("Found {invalid_bytes} invalid bytes at the end of {name}, from position {position} on: {reason}")
                });
            }
        }
    }
    Ok(())
}

fn batch_line(header: &BatchHeader, bytes: &[u8], position: u64) -> BatchLine {
    let valid = crc32c::crc32c(&bytes[klamm_protocol::record::batch::CRC_START..]) == header.crc;
    BatchLine {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        count: header.record_count,
        base_sequence: header.base_sequence,
        last_sequence: header.last_sequence(),
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        leader_epoch: header.leader_epoch,
        transactional: header.is_transactional(),
        control: header.is_control(),
        delete_horizon_ms: header.delete_horizon_ms(),
        position,
        timestamp_type: if header.is_log_append_time() {
            "LogAppendTime"
        } else {
            "CreateTime"
        },
        max_timestamp: header.max_timestamp,
        size: header.size(),
        magic: header.magic,
        compression: Codec::from_id(header.compression_id()).map_or("unknown", Codec::name),
        crc: header.crc,
        valid,
    }
}

fn with_records(line: &BatchLine, batch: &[u8], depth: Depth, is_json: bool) -> String {
    let show = depth.data.then(|| show(depth.meaning));
    if !is_json {
        let mut text = text(line);
        if let Err(error) = dump::write_text(batch, show, line.timestamp_type, &mut text) {
            text += &format!("\n| unreadable: {}", escaped(&error));
        }
        return text;
    }
    let mut json = serde_json::to_string(line).expect("it has only numbers and names");
    json.pop();
    json += r#","records":"#;
    if let Err(error) = dump::write_json(batch, show, &mut json) {
        json += &format!(r#","error":{}"#, json!(error));
    }
    json + "}"
}

fn show(meaning: Records) -> Show {
    fn both<'a>((key, value): (impl Serialize, Option<impl Serialize>)) -> [Option<Data<'a>>; 2] {
        [Some(Data::json(&key)), value.as_ref().map(Data::json)]
    }
    match meaning {
        Records::Offsets => |it| {
            both(offsets_records::decode(
                it.key.unwrap_or_default(),
                it.value,
            ))
        },
        Records::Transactions => |it| {
            both(transaction_records::decode(
                it.key.unwrap_or_default(),
                it.value,
            ))
        },
        Records::ShareState => {
            |it| both(share_records::decode(it.key.unwrap_or_default(), it.value))
        }
        Records::KafkaMetadata => |it| [None, it.value.map(metadata)],
        Records::Plain => dump::plain,
    }
}

/// Type and version of a record in Kafka's metadata log: a frame version, then both as unsigned varints (KIP-631).
fn metadata(value: &[u8]) -> Data<'_> {
    let [_, kind @ 0..0x80, version @ 0..0x80, ..] = value else {
        return Data::text(value);
    };
    let name = METADATA_RECORDS.iter().find(|(number, _)| number == kind);
    let name = name.map_or_else(|| kind.to_string(), |(_, name)| (*name).to_owned());
    Data::json(&json!({ "type": name, "version": version }))
}

/// `metadata/src/main/resources/common/metadata/*.json`.
const METADATA_RECORDS: &[(u8, &str)] = &[
    (0, "REGISTER_BROKER_RECORD"),
    (1, "UNREGISTER_BROKER_RECORD"),
    (2, "TOPIC_RECORD"),
    (3, "PARTITION_RECORD"),
    (4, "CONFIG_RECORD"),
    (5, "PARTITION_CHANGE_RECORD"),
    (7, "FENCE_BROKER_RECORD"),
    (8, "UNFENCE_BROKER_RECORD"),
    (9, "REMOVE_TOPIC_RECORD"),
    (10, "DELEGATION_TOKEN_RECORD"),
    (11, "USER_SCRAM_CREDENTIAL_RECORD"),
    (12, "FEATURE_LEVEL_RECORD"),
    (14, "CLIENT_QUOTA_RECORD"),
    (15, "PRODUCER_IDS_RECORD"),
    (17, "BROKER_REGISTRATION_CHANGE_RECORD"),
    (18, "ACCESS_CONTROL_ENTRY_RECORD"),
    (19, "REMOVE_ACCESS_CONTROL_ENTRY_RECORD"),
    (20, "NO_OP_RECORD"),
    (21, "ZK_MIGRATION_STATE_RECORD"),
    (22, "REMOVE_USER_SCRAM_CREDENTIAL_RECORD"),
    (23, "BEGIN_TRANSACTION_RECORD"),
    (24, "END_TRANSACTION_RECORD"),
    (25, "ABORT_TRANSACTION_RECORD"),
    (26, "REMOVE_DELEGATION_TOKEN_RECORD"),
    (27, "REGISTER_CONTROLLER_RECORD"),
];

fn text(line: &BatchLine) -> String {
    let BatchLine {
        base_offset,
        last_offset,
        count,
        base_sequence,
        last_sequence,
        producer_id,
        producer_epoch,
        ..
    } = line;
    let BatchLine {
        leader_epoch,
        transactional,
        control,
        position,
        timestamp_type,
        max_timestamp,
        size,
        ..
    } = line;
    let BatchLine {
        magic,
        compression,
        crc,
        valid,
        ..
    } = line;
    let horizon = line.delete_horizon_ms.map_or_else(
        || "OptionalLong.empty".into(),
        |at| format!("OptionalLong[{at}]"),
    );
    format!(
        "baseOffset: {base_offset} lastOffset: {last_offset} count: {count} baseSequence: {base_sequence} lastSequence: {last_sequence} \
         producerId: {producer_id} producerEpoch: {producer_epoch} partitionLeaderEpoch: {leader_epoch} isTransactional: {transactional} \
         isControl: {control} deleteHorizonMs: {horizon} position: {position} {timestamp_type}: {max_timestamp} size: {size} \
         magic: {magic} compresscodec: {compression} crc: {crc} isvalid: {valid}"
    )
}
