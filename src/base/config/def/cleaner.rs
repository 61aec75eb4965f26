//! The log cleaner.

use super::keys;
use crate::config::key::Allowed;
use crate::memory::Share;

keys! {
    /// The log cleaner, which compacts topics with the cleanup policy `compact`.
    pub struct CleanerConfig "Log cleaner" {
        /// Compact logs. Without compaction, topics with the policy `compact` grow without limit,
        /// including the topics of the coordinators.
        "log.cleaner.enable" = "true" => enable: bool

        /// Threads that compact logs.
        "log.cleaner.threads" = "1" => threads: i32 { at_least(1), cluster_wide }

        /// Memory for record keys during compaction, for all threads together. With more keys than
        /// fit, compaction needs several passes. The default takes at most a sixteenth of the
        /// memory.
        "log.cleaner.dedupe.buffer.size" = "134217728" => dedupe_buffer_size: i64 { bytes, at_least(1), cluster_wide }

        /// Maximum bytes per second that compaction reads and writes, for all threads together.
        "log.cleaner.io.max.bytes.per.second" = "1.7976931348623157E308" => io_max_bytes_per_second: f64
            { allowed(Allowed::Positive), cluster_wide }

        /// Pause before the cleaner looks for logs again if it found none.
        "log.cleaner.backoff.ms" = "15000" => backoff_ms: i64 { millis, at_least(0), cluster_wide }

        /// Rate at which the scrub, a background check, reads all logs to verify their checksums; 0 turns it
        /// off. After each pass, the scrub pauses a hundred times as long as the pass took, but at most a week.
        /// Damaged records are repaired from other replicas.
        "log.scrub.bytes.per.second" = "8388608" => scrub_bytes_per_second: i64 { bytes, at_least(0), cluster_wide }
    }
}

impl CleanerConfig {
    pub fn dedupe_buffer_bytes(&self) -> u64 {
        Share::Compaction.configured(self.dedupe_buffer_size, 128 << 20)
    }
}
