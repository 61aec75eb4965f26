//! Logs: the broker keys that are the defaults of topics, and the upkeep of all logs of a node.

use super::keys;
use super::topic::{CompressionName, Flush, ONE_LZ4_LEVEL, TimestampType};
use crate::config::key::Allowed;

keys! {
    /// Defaults for topic configs. A dynamic change applies at once to all topics that do not
    /// override it.
    pub struct LogDefaults "Topic defaults" {
        /// Partitions of a new topic if the request does not specify them.
        "num.partitions" = "1" => num_partitions: i32 { at_least(1), shown }

        /// Replicas of a new topic's partitions if the request does not specify them. If this
        /// config is not set, a cluster of three or more nodes uses 3.
        "default.replication.factor" = "1" => default_replication_factor: i32 { at_least(1) }

        /// Create a topic when a client requests one that does not exist.
        "auto.create.topics.enable" = "true" => auto_create_topics_enable: bool { shown }

        /// Allow clients to delete topics.
        "delete.topic.enable" = "true" => delete_topic_enable: bool

        /// What happens to old records: `delete` deletes whole segments by age and size, `compact`
        /// keeps the last record of each key. Both can be combined. An empty list keeps everything.
        "log.cleanup.policy" = "delete" => cleanup_policy: Vec<String> { each_of(&["compact", "delete"]), cluster_wide }

        /// Shortest time that records are kept, in hours; −1 is no limit. Used if neither `log.retention.ms`
        /// nor `log.retention.minutes` is set.
        "log.retention.hours" = "168" => retention_hours: i32 { hours, allowed(Allowed::BetweenOr(1, i64::MAX, -1)), shown }

        /// Shortest time that records are kept, in minutes; −1 is no limit. Used if `log.retention.ms` is not
        /// set.
        "log.retention.minutes" = null => retention_minutes: Option<i32> { minutes, example("90"), allowed(Allowed::BetweenOr(1, i64::MAX, -1)) }

        /// Shortest time that records are kept, in milliseconds; −1 is no limit. Takes precedence over minutes
        /// and hours.
        "log.retention.ms" = null => retention_ms: Option<i64>
            { millis, allowed(Allowed::BetweenOr(1, i64::MAX, -1)), cluster_wide, example("604800000") }

        /// Size of a partition above which klamm deletes its oldest segments; −1 is no limit.
        "log.retention.bytes" = "-1" => retention_bytes: i64 { bytes, cluster_wide }

        /// Size at which klamm closes a segment and starts the next one.
        "log.segment.bytes" = "1073741824" => segment_bytes: i32 { bytes, at_least(1_048_576), cluster_wide }

        /// Age at which klamm closes a segment that is not full, in hours. Used if `log.roll.ms` is
        /// not set.
        "log.roll.hours" = "168" => roll_hours: i32 { hours, at_least(1) }

        /// Age at which klamm closes a segment that is not full, in milliseconds. Takes precedence
        /// over hours.
        "log.roll.ms" = null => roll_ms: Option<i64> { millis, example("86400000"), at_least(1), cluster_wide }

        /// Largest random reduction of `log.roll.hours`, in hours. Used if `log.roll.jitter.ms` is
        /// not set.
        "log.roll.jitter.hours" = "0" => roll_jitter_hours: i32 { hours, at_least(0) }

        /// Largest random reduction of `log.roll.ms`, so that not all segments are closed together.
        "log.roll.jitter.ms" = null => roll_jitter_ms: Option<i64> { millis, example("600000"), at_least(0), cluster_wide }

        /// Largest index of a segment. klamm closes the segment when its index is full.
        "log.index.size.max.bytes" = "10485760" => index_size_max_bytes: i32 { bytes, at_least(4), cluster_wide }

        /// Bytes of records between two index entries. Smaller values make lookups faster and
        /// indexes larger.
        "log.index.interval.bytes" = "4096" => index_interval_bytes: i32 { bytes, at_least(0), cluster_wide }

        /// When klamm waits for an fsync. With `auto`, consumers and producers with `acks=all` wait until every
        /// in-sync replica has the record on disk. Producers with `acks=1` wait only while the leader is the
        /// only in-sync replica. With `on-ack`, producers with `acks=1` also always wait. With `background`, no
        /// client waits for an fsync, as in Kafka, and a power failure can lose acknowledged records.
        "log.flush.policy" = "auto" => flush_policy: Flush { one_of(Flush::WORDS), cluster_wide }

        /// Number of new records after which klamm flushes a log to disk.
        "log.flush.interval.messages" = "9223372036854775807" => flush_interval_messages: i64 { at_least(1), cluster_wide }

        /// Longest time before klamm flushes a new record to disk. Defaults to
        /// `log.flush.scheduler.interval.ms`.
        "log.flush.interval.ms" = null => flush_interval_ms: Option<i64> { millis, example("1000"), at_least(0), cluster_wide }

        /// Interval at which klamm looks for logs to flush. Also the default of
        /// `log.flush.interval.ms`.
        "log.flush.scheduler.interval.ms" = "9223372036854775807" => flush_scheduler_interval_ms: i64 { millis, at_least(0) }

        /// Largest record batch, after compression.
        "message.max.bytes" = "1048588" => message_max_bytes: i32 { bytes, at_least(0), cluster_wide }

        /// Largest record in a compressed batch, after decompression. Only new records are checked.
        "max.decompressed.message.bytes" = "2147483639": i32 { bytes, between(1, 2_147_483_639), cluster_wide }

        /// Timestamp of a record: the producer's (`CreateTime`), or the time of the append
        /// (`LogAppendTime`).
        "log.message.timestamp.type" = "CreateTime" => message_timestamp_type: TimestampType { one_of(TimestampType::WORDS), cluster_wide }

        /// How far a record's timestamp can be before the broker's clock.
        "log.message.timestamp.before.max.ms" = "9223372036854775807" => message_timestamp_before_max_ms: i64
            { millis, at_least(0), cluster_wide }

        /// How far a record's timestamp can be after the broker's clock.
        "log.message.timestamp.after.max.ms" = "3600000" => message_timestamp_after_max_ms: i64 { millis, at_least(0), cluster_wide }

        /// Compression of batches on disk. `producer` keeps the producer's choice.
        "compression.type" = "producer" => compression_type: CompressionName { one_of(CompressionName::WORDS), cluster_wide }

        /// Level of gzip if the broker compresses; −1 is the library's default.
        "compression.gzip.level" = "-1" => compression_gzip_level: i32 { allowed(Allowed::BetweenOr(1, 9, -1)), cluster_wide }

        /// No effect: the lz4 encoder has one level. A new value must be the default.
        "compression.lz4.level" = "9" => compression_lz4_level: i32 { between(1, 17), effective_only("9", ONE_LZ4_LEVEL), cluster_wide }

        /// Level of zstd if the broker compresses.
        "compression.zstd.level" = "3" => compression_zstd_level: i32 { between(-131_072, 22), cluster_wide }

        /// In-sync replicas that a write with `acks=all` requires.
        "min.insync.replicas" = "1": i32 { at_least(1), cluster_wide }

        /// Allow a replica that is not in sync to become leader if no other is available. This
        /// loses records.
        "unclean.leader.election.enable" = "false" => unclean_leader_election_enable: bool { cluster_wide }

        /// Allocate the disk space of a whole segment when klamm creates it.
        "log.preallocate" = "false" => preallocate: bool { cluster_wide }

        /// Time that a deleted segment stays on disk, for reads in progress.
        "log.segment.delete.delay.ms" = "60000" => segment_delete_delay_ms: i64 { millis, at_least(0), cluster_wide }

        /// Time that compaction keeps tombstones and transaction markers. A consumer that needs longer to read
        /// the whole log can miss a deletion.
        "log.cleaner.delete.retention.ms" = "86400000" => cleaner_delete_retention_ms: i64 { millis, at_least(0), cluster_wide }

        /// Share of a log that must be uncompacted before klamm compacts it. Smaller values save
        /// disk space and rewrite the log more often.
        "log.cleaner.min.cleanable.ratio" = "0.5" => cleaner_min_cleanable_ratio: f64 { allowed(Allowed::Ratio), cluster_wide }

        /// Shortest time that a record stays uncompacted.
        "log.cleaner.min.compaction.lag.ms" = "0" => cleaner_min_compaction_lag_ms: i64 { millis, at_least(0), cluster_wide }

        /// Longest time that a record can stay uncompacted.
        "log.cleaner.max.compaction.lag.ms" = "9223372036854775807" => cleaner_max_compaction_lag_ms: i64
            { millis, at_least(1), cluster_wide }
    }
}

keys! {
    /// Retention, checkpoints and recovery of all logs.
    pub struct LogUpkeepConfig "Log upkeep" {
        /// Interval at which klamm looks for segments to delete.
        "log.retention.check.interval.ms" = "300000" => retention_check_interval_ms: i64 { millis, at_least(1) }

        /// Interval at which klamm saves the recovery points. Recovery after a crash starts there.
        "log.flush.offset.checkpoint.interval.ms" = "60000" => flush_offset_checkpoint_interval_ms: i32 { millis, at_least(0) }

        /// Interval at which klamm saves the log start offsets. DeleteRecords also saves them before
        /// it is answered, so deleted records do not reappear after a crash.
        "log.flush.start.offset.checkpoint.interval.ms" = "60000" => flush_start_offset_checkpoint_interval_ms: i32
            { millis, at_least(0) }

        /// Threads per data directory that recover logs at start and flush them at stop.
        "num.recovery.threads.per.data.dir" = "2" => num_recovery_threads_per_data_dir: i32 { at_least(1), cluster_wide }

        /// Disk space that klamm keeps free in each data directory, but at most 5 % of the file system. With
        /// less free space, producers get KAFKA_STORAGE_ERROR, while reads, commits, deletions and metadata
        /// changes continue. With 0, klamm uses the whole disk.
        "log.dir.min.free.bytes" = "67108864" => dir_min_free_bytes: i64 { bytes, at_least(0), cluster_wide }

        /// Minimum free space of each file system, in percent, for keeping expired records that a group has not
        /// read yet. With less free space, retention deletes the oldest expired records even if they are
        /// unread.
        "log.retention.unread.min.free.percent" = "15" => unread_min_free_percent: i32 { between(1, 100), cluster_wide }

        /// Time for which `klamm topic restore` can undo the deletion of a topic, the deletion of records, or a
        /// reduction of the retention. During this time, the data stays in the trash as long as the disks have
        /// 5 % more free space than `log.retention.unread.min.free.percent`. 0 turns the trash off.
        "log.trash.retention.ms" = "86400000" => trash_retention_ms: i64 { millis, at_least(0), cluster_wide }

        /// Largest size of the journal in each data directory. One write to the journal makes the new records
        /// of all partitions durable. klamm creates the file when a journal would save many fsync calls, and
        /// uses at most a sixteenth of the free disk space. The journal begins with 64 MiB, and grows if
        /// hundreds of partitions use it. 0 means no journal.
        "log.journal.bytes" = "536870912" => journal_bytes: i64 { bytes, allowed(Allowed::BetweenOr(1 << 20, 1 << 30, 0)), cluster_wide }

        /// Time for which klamm keeps the state of a producer id after its last write, to detect duplicates.
        "producer.id.expiration.ms" = "86400000" => producer_id_expiration_ms: i32 { millis, at_least(1), cluster_wide }
    }
}
