//! The audit log.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// The [audit log](audit.md) of this node.
    area "Audit log";

    /// Bytes of the records that are not in the topic `__audit` yet.
    pub BUFFERED = gauge "klamm_audit_buffered_bytes" [];
    /// Records that were lost, because the buffer was full or could not be written.
    pub DROPPED = counter "klamm_audit_dropped_records" [];
    /// 1 while records cannot be written to the `buffer`, or have not reached the `topic` for 30 seconds.
    pub FAILING = gauge "klamm_audit_failing" ["cause"];
}

#[derive(Debug, Default)]
pub struct AuditMetrics {
    pub buffered: AtomicU64,
    pub dropped: AtomicU64,
    pub is_buffer_failing: AtomicBool,
    pub is_topic_failing: AtomicBool,
}

impl AuditMetrics {
    pub(super) fn collect(&self, out: &mut Samples) {
        out.add(&BUFFERED, &[], self.buffered.load(Relaxed));
        out.add(&DROPPED, &[], self.dropped.load(Relaxed));
        for (cause, is_failing) in [
            ("buffer", &self.is_buffer_failing),
            ("topic", &self.is_topic_failing),
        ] {
            out.add(
                &FAILING,
                &[cause.into()],
                u64::from(is_failing.load(Relaxed)),
            );
        }
    }
}
