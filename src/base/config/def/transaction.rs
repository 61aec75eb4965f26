//! The transaction coordinator.

use super::keys;

keys! {
    /// The transaction coordinator and the topic with its state, `__transaction_state`.
    pub struct TransactionCoordinatorConfig "Transactions" {
        /// Longest transaction timeout that a producer can request.
        "transaction.max.timeout.ms" = "900000" => max_timeout_ms: i32 { millis, at_least(1) }

        /// Time that an unused transactional id is remembered.
        "transactional.id.expiration.ms" = "604800000" => id_expiration_ms: i32 { millis, at_least(1) }

        /// Interval at which klamm looks for transactions that have timed out, and aborts them.
        "transaction.abort.timed.out.transaction.cleanup.interval.ms" = "10000" => abort_timed_out_interval_ms: i32
            { millis, at_least(1) }

        /// Interval at which klamm looks for expired transactional ids.
        "transaction.remove.expired.transaction.cleanup.interval.ms" = "3600000" => remove_expired_interval_ms: i32
            { millis, at_least(1) }

        /// Accept transactional records only if the coordinator confirms that the transaction
        /// includes the partition.
        "transaction.partition.verification.enable" = "true" => partition_verification_enable: bool { cluster_wide }

        /// Longest time that the first records of a transaction wait until the producer's previous
        /// transaction has ended.
        "add.partitions.to.txn.retry.backoff.max.ms" = "100" => add_partitions_retry_backoff_max_ms: i32 { millis, at_least(0) }

        /// Partitions of the transaction topic. Used when it is created; do not change it later.
        "transaction.state.log.num.partitions" = "50" => state_log_num_partitions: i32 { at_least(1) }

        /// Replicas of the transaction topic, or the number of brokers if that is less when it is
        /// created.
        "transaction.state.log.replication.factor" = "3" => state_log_replication_factor: i16 { at_least(1) }

        /// `min.insync.replicas` of the transaction topic.
        "transaction.state.log.min.isr" = "2" => state_log_min_isr: i32 { at_least(1) }

        /// Segment size of the transaction topic. Small segments are compacted earlier and load
        /// faster.
        "transaction.state.log.segment.bytes" = "104857600" => state_log_segment_bytes: i32 { bytes, at_least(1) }
    }
}
