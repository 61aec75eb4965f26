//! The keys of a topic, and the types of their values. Sizes are in bytes, times in milliseconds.

use super::keys;
use crate::config::key::{Allowed, Synonym};
use crate::config::mirror::Mirror;
use crate::config::replicas::MinIsr;
use crate::config::retention::TrashState;
use crate::config::throttled_replicas::ThrottledReplicas;
use crate::config::value::words;

words! {
    /// `message.timestamp.type`.
    pub enum TimestampType {
        CreateTime = "CreateTime",
        LogAppendTime = "LogAppendTime",
    }
}

words! {
    /// How the subject of a record is named, with the class names of Confluent's serializers.
    pub enum SubjectStrategy {
        /// `TOPIC-key` or `TOPIC-value`.
        Topic = "io.confluent.kafka.serializers.subject.TopicNameStrategy",
        /// The full name of the record.
        Record = "io.confluent.kafka.serializers.subject.RecordNameStrategy",
        /// The topic, a hyphen, and the full name of the record.
        TopicRecord = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
    }
}

words! {
    /// When records of a topic become durable: klamm's config `flush`.
    pub enum Flush {
        /// The default: a record is committed when every in-sync replica has it on disk. `acks=1` waits
        /// for the disk only if no follower is in sync.
        Auto = "auto",
        /// Like `Auto`, but `acks=1` always waits for the leader's disk.
        OnAck = "on-ack",
        /// As in Kafka: records are acknowledged in the page cache of the in-sync replicas, and
        /// written to disk later.
        Background = "background",
    }
}

words! {
    /// The values of `compression.type`, in Kafka's order.
    pub enum CompressionName {
        Uncompressed = "uncompressed",
        Zstd = "zstd",
        Lz4 = "lz4",
        Snappy = "snappy",
        Gzip = "gzip",
        Producer = "producer",
    }
}

/// `compression.type` with the level of its codec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// Keep the compression of the producer.
    Producer,
    Uncompressed,
    Gzip {
        level: i32,
    },
    Snappy,
    Lz4 {
        level: i32,
    },
    Zstd {
        level: i32,
    },
}

const fn same(name: &'static str) -> Synonym {
    Synonym { name, factor: 1 }
}

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 3_600_000;
const NO_LAG: &str = "klamm uploads a segment as soon as it is closed";
pub(super) const ONE_LZ4_LEVEL: &str =
    "klamm's lz4 encoder has one level, so only the default, 9, can be set";

keys! {
    /// Configs of a single topic. If a config is not set, the broker config in the last column
    /// applies.
    pub struct TopicConfig "Topic" {
        /// What happens to old records: `delete` deletes whole segments by age and size, `compact`
        /// keeps the last record of each key. Both can be combined. An empty list keeps everything.
        "cleanup.policy" = "delete": Vec<String>
            { each_of(&["compact", "delete"]), synonyms(&[same("log.cleanup.policy")]) }

        /// Compression of batches on disk. `producer` keeps the producer's choice.
        "compression.type" = "producer": CompressionName
            { one_of(CompressionName::WORDS), synonyms(&[same("compression.type")]) }

        /// Level of gzip if the broker compresses; −1 is the library's default.
        "compression.gzip.level" = "-1": i32
            { allowed(Allowed::BetweenOr(1, 9, -1)), synonyms(&[same("compression.gzip.level")]) }

        /// No effect: the lz4 encoder has one level. A new value must be the default.
        "compression.lz4.level" = "9": i32 { between(1, 17), effective_only("9", ONE_LZ4_LEVEL), synonyms(&[same("compression.lz4.level")]) }

        /// Level of zstd if the broker compresses.
        "compression.zstd.level" = "3": i32
            { between(-131_072, 22), synonyms(&[same("compression.zstd.level")]) }

        /// Time that compaction keeps tombstones and transaction markers. A consumer that needs longer to read
        /// the whole log can miss a deletion.
        "delete.retention.ms" = "86400000" => delete_retention_ms: i64
            { millis, at_least(0), synonyms(&[same("log.cleaner.delete.retention.ms")]) }

        /// Time that a deleted segment stays on disk, for reads in progress. It is removed sooner if the disk
        /// is nearly full.
        "file.delete.delay.ms" = "60000" => file_delete_delay_ms: i64
            { millis, at_least(0), synonyms(&[same("log.segment.delete.delay.ms")]) }

        /// When klamm waits for an fsync. With `auto`, consumers and producers with `acks=all` wait until every
        /// in-sync replica has the record on disk. Producers with `acks=1` wait only while the leader is the
        /// only in-sync replica. With `on-ack`, producers with `acks=1` also always wait. With `background`, no
        /// client waits for an fsync, as in Kafka, and a power failure can lose acknowledged records.
        "flush" = "auto" => flush: Flush { one_of(Flush::WORDS), synonyms(&[same("log.flush.policy")]) }

        /// Number of new records after which klamm flushes a log to disk.
        "flush.messages" = "9223372036854775807" => flush_messages: i64
            { at_least(1), synonyms(&[same("log.flush.interval.messages")]) }

        /// Longest time before klamm flushes a new record to disk.
        "flush.ms" = "9223372036854775807" => flush_ms: i64
            { millis, at_least(0), synonyms(&[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")]) }

        /// Replicas that copy at `follower.replication.throttled.rate` while they are not in sync.
        "follower.replication.throttled.replicas" = "" => follower_throttled_replicas: ThrottledReplicas
            { form(ThrottledReplicas::FORM, ThrottledReplicas::check) }

        /// Bytes of records between two index entries. Smaller values make lookups faster and
        /// indexes larger.
        "index.interval.bytes" = "4096" => index_interval_bytes: i32
            { bytes, at_least(0), synonyms(&[same("log.index.interval.bytes")]) }

        /// Replicas that, as leaders, send at `leader.replication.throttled.rate` to followers that are
        /// not in sync.
        "leader.replication.throttled.replicas" = "" => leader_throttled_replicas: ThrottledReplicas
            { form(ThrottledReplicas::FORM, ThrottledReplicas::check) }

        /// Size of a partition above which [uploaded](backup.md) records are deleted from the local
        /// disks; −2 means the same as `retention.bytes`.
        "local.retention.bytes" = "-2" => local_retention_bytes: i64
            { bytes, at_least(-2), synonyms(&[same("log.local.retention.bytes")]) }

        /// Time after which uploaded records are deleted from the local disks; −2 means the same as
        /// `retention.ms`.
        "local.retention.ms" = "-2" => local_retention_ms: i64
            { millis, at_least(-2), synonyms(&[same("log.local.retention.ms")]) }

        /// Longest time that a record can stay uncompacted, whether or not records follow it.
        "max.compaction.lag.ms" = "9223372036854775807" => max_compaction_lag_ms: i64
            { millis, at_least(1), synonyms(&[same("log.cleaner.max.compaction.lag.ms")]) }

        /// Largest record in a compressed batch, after decompression. Only new records are checked.
        "max.decompressed.message.bytes" = "2147483639" => max_decompressed_message_bytes: i32
            { bytes, between(1, 2_147_483_639), synonyms(&[same("max.decompressed.message.bytes")]) }

        /// Largest record batch, after compression.
        "max.message.bytes" = "1048588" => max_message_bytes: i32 { bytes, at_least(0), synonyms(&[same("message.max.bytes")]) }

        /// How far a record's timestamp can be after the broker's clock.
        "message.timestamp.after.max.ms" = "3600000" => timestamp_after_max_ms: i64
            { millis, at_least(0), synonyms(&[same("log.message.timestamp.after.max.ms")]) }

        /// How far a record's timestamp can be before the broker's clock.
        "message.timestamp.before.max.ms" = "9223372036854775807" => timestamp_before_max_ms: i64
            { millis, at_least(0), synonyms(&[same("log.message.timestamp.before.max.ms")]) }

        /// Timestamp of a record: the producer's (`CreateTime`), or the time of the append
        /// (`LogAppendTime`).
        "message.timestamp.type" = "CreateTime" => timestamp_type: TimestampType
            { one_of(TimestampType::WORDS), synonyms(&[same("log.message.timestamp.type")]) }

        /// Share of a log that must be uncompacted before klamm compacts it. Smaller values save
        /// disk space and rewrite the log more often.
        "min.cleanable.dirty.ratio" = "0.5" => min_cleanable_dirty_ratio: f64
            { allowed(Allowed::Ratio), synonyms(&[same("log.cleaner.min.cleanable.ratio")]) }

        /// Shortest time that a record stays uncompacted.
        "min.compaction.lag.ms" = "0" => min_compaction_lag_ms: i64
            { millis, at_least(0), synonyms(&[same("log.cleaner.min.compaction.lag.ms")]) }

        /// In-sync replicas that a write with `acks=all` requires. If neither the topic nor the brokers
        /// set it, a partition with three or more replicas requires 2.
        "min.insync.replicas" = "1": i32 { at_least(1), synonyms(&[same("min.insync.replicas")]) }

        /// Allocate the disk space of a whole segment when klamm creates it.
        "preallocate" = "false" => preallocate: bool { synonyms(&[same("log.preallocate")]) }

        /// Delay in bytes before a closed segment is uploaded. klamm supports only −1: no delay.
        "remote.copy.lag.bytes" = "-1": i64 { bytes, only("-1", NO_LAG) }

        /// Delay before a closed segment is uploaded. klamm supports only 0.
        "remote.copy.lag.ms" = "0": i64 { millis, only("0", NO_LAG) }

        /// Upload no further records. The uploaded ones stay readable until they expire.
        "remote.log.copy.disable" = "false" => is_copy_disabled: bool

        /// Delete the uploaded records if `remote.storage.enable` is false. Those that are only in the
        /// bucket are lost.
        "remote.log.delete.on.disable" = "false" => deletes_on_disable: bool

        /// Upload the records to the bucket. Once the cluster has a bucket, the default is true.
        "remote.storage.enable" = "false" => has_remote_storage: bool { synonyms(&[same("log.remote.storage.enable")]) }

        /// Size of a partition above which klamm deletes its oldest segments; −1 is no limit.
        "retention.bytes" = "-1" => retention_bytes: i64 { bytes, synonyms(&[same("log.retention.bytes")]) }

        /// Shortest time that records are kept, counted from their timestamp or their arrival, whichever is
        /// later; −1 is no limit. If neither the topic nor the brokers set it, klamm also keeps expired records
        /// that a group has not read yet, as long as the disks have enough free space.
        "retention.ms" = "604800000" => retention_ms: i64 {
            millis, at_least(-1),
            synonyms(&[
                same("log.retention.ms"),
                Synonym { name: "log.retention.minutes", factor: MINUTE_MS },
                Synonym { name: "log.retention.hours", factor: HOUR_MS }
            ])
        }

        /// Size at which klamm closes a segment and starts the next one.
        "segment.bytes" = "1073741824" => segment_bytes: i32
            { bytes, at_least(1_048_576), synonyms(&[same("log.segment.bytes")]) }

        /// Largest index of a segment. klamm closes the segment when its index is full.
        "segment.index.bytes" = "10485760" => segment_index_bytes: i32
            { bytes, at_least(4), synonyms(&[same("log.index.size.max.bytes")]) }

        /// Largest random reduction of `segment.ms`, so that not all segments are closed together.
        "segment.jitter.ms" = "0" => segment_jitter_ms: i64 {
            millis, at_least(0),
            synonyms(&[same("log.roll.jitter.ms"), Synonym { name: "log.roll.jitter.hours", factor: HOUR_MS }])
        }

        /// Age at which klamm closes a segment that is not full. The segment rolls with the next
        /// append; in a compacted topic, it also rolls while idle.
        "segment.ms" = "604800000" => segment_ms: i64
            { millis, at_least(1), synonyms(&[same("log.roll.ms"), Synonym { name: "log.roll.hours", factor: HOUR_MS }]) }

        /// Allow a replica that is not in sync to become leader if no other is available. This
        /// loses records.
        "unclean.leader.election.enable" = "false" => unclean_leader_election: bool
            { synonyms(&[same("unclean.leader.election.enable")]) }

        /// Longest delay of a scheduled record; 0 turns scheduling off. Share groups hold such a
        /// record until the time in its header `klamm.deliver.at`. Turning it off can deliver
        /// scheduled records at once.
        "delivery.delay.max.ms" = "0" => delivery_delay_max_ms: i64 { millis, at_least(0) }

        /// Whether share groups may use this topic for their dead letters.
        "errors.deadletterqueue.group.enable" = "false" => takes_dead_letters: bool

        /// Reject records whose key lacks the id of a schema that is registered under its subject.
        "confluent.key.schema.validation" = "false" => validates_keys: bool

        /// Subject name strategy for record keys, used by `confluent.key.schema.validation`.
        "confluent.key.subject.name.strategy" = "io.confluent.kafka.serializers.subject.TopicNameStrategy" => key_subjects: SubjectStrategy
            { one_of(SubjectStrategy::WORDS) }

        /// Reject records whose value lacks the id of a schema that is registered under its
        /// subject.
        "confluent.value.schema.validation" = "false" => validates_values: bool

        /// Subject name strategy for record values, used by `confluent.value.schema.validation`.
        "confluent.value.subject.name.strategy" = "io.confluent.kafka.serializers.subject.TopicNameStrategy" => value_subjects: SubjectStrategy
            { one_of(SubjectStrategy::WORDS) }
    }
    combined |values| {
        /// No key: it comes from the metadata. Also set after a promotion.
        mirror: Option<Mirror> = None,

        /// No key: it comes from the metadata.
        trash: TrashState = TrashState::default(),

        /// `min.insync.replicas`. [`TopicConfig::resolve`] finds out whether it is derived.
        min_insync_replicas: MinIsr = MinIsr::Set(values.get("min.insync.replicas")),

        /// Whether the topic or all brokers set `retention.ms`. [`TopicConfig::resolve`] finds that out.
        has_chosen_retention: bool = false,

        /// Whether the user has asked to delete the uploads. [`TopicConfig::resolve`] finds that out.
        drops_uploads: bool = false,

        /// Whether old segments are deleted: `cleanup.policy` contains `delete`.
        cleanup_delete: bool = values.get::<Vec<String>>("cleanup.policy").iter().any(|policy| policy == "delete"),

        /// Whether the log is compacted: `cleanup.policy` contains `compact`.
        cleanup_compact: bool = values.get::<Vec<String>>("cleanup.policy").iter().any(|policy| policy == "compact"),

        /// `compression.type` with the level of its codec.
        compression: CompressionType = match values.get("compression.type") {
            CompressionName::Producer => CompressionType::Producer,
            CompressionName::Uncompressed => CompressionType::Uncompressed,
            CompressionName::Gzip => CompressionType::Gzip { level: values.get("compression.gzip.level") },
            CompressionName::Snappy => CompressionType::Snappy,
            CompressionName::Lz4 => CompressionType::Lz4 { level: values.get("compression.lz4.level") },
            CompressionName::Zstd => CompressionType::Zstd { level: values.get("compression.zstd.level") },
        },
    }
}
