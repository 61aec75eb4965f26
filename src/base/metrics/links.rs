//! Metrics of links.

use std::sync::Arc;

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// [Links](links.md) to other clusters. A node reports the mirror partitions that it leads.
    area "Links";

    /// Records that the source has and the mirror lacks, as far as this node knows.
    pub LAG = gauge "klamm_link_lag_records" ["link", "topic"];
    /// Time by which the slowest mirror partition is behind its source. The value also grows while the source
    /// does not answer.
    pub LAG_SECONDS = gauge "klamm_link_lag_seconds" ["link", "topic"];
    /// Partitions that need an operator before copying continues. `klamm link status` says why.
    pub STOPPED = gauge "klamm_link_stopped_partitions" ["link"];
    /// Bytes of copied records. It begins again at 0 when the link is changed.
    pub COPIED = counter "klamm_link_copied_bytes" ["link"];
    /// 1 if the link is paused.
    pub PAUSED = gauge "klamm_link_paused" ["link"];
    /// The time since the offsets of groups were last copied. Only the controller's node reports it.
    pub OFFSETS_AGE = gauge "klamm_link_offsets_age_seconds" ["link"];
    /// Groups without members whose offsets no longer follow the source, usually because a client has committed here.
    /// Only the controller's node reports it.
    pub MOVED = gauge "klamm_link_moved_groups" ["link"];
    /// Records that the source got after their topics were promoted. Only the controller's node reports it.
    pub LATE = gauge "klamm_link_late_records" ["link"];
}

#[derive(Debug, Default)]
pub struct LinkGauges {
    pub link: Arc<str>,
    pub is_paused: bool,
    pub stopped_partitions: usize,
    pub copied_bytes: i64,
    pub offsets_age_ms: Option<i64>,
    pub moved_groups: Option<i64>,
    pub late_records: Option<i64>,
    pub topics: Vec<MirrorGauges>,
}

#[derive(Debug)]
pub struct MirrorGauges {
    pub topic: Arc<str>,
    pub lag: i64,
    pub lag_ms: i64,
}

impl Samples {
    pub fn links(&mut self, links: Vec<LinkGauges>) {
        for link in links {
            let name = [(&link.link).into()];
            self.add(&PAUSED, &name, i64::from(link.is_paused));
            self.add(&STOPPED, &name, link.stopped_partitions);
            self.add(&COPIED, &name, link.copied_bytes);
            if let Some(ms) = link.offsets_age_ms {
                self.add_real(&OFFSETS_AGE, &name, ms as f64 / 1000.0);
            }
            if let Some(groups) = link.moved_groups {
                self.add(&MOVED, &name, groups);
            }
            if let Some(records) = link.late_records {
                self.add(&LATE, &name, records);
            }
            for mirror in link.topics {
                let labels = [(&link.link).into(), (&mirror.topic).into()];
                self.add(&LAG, &labels, mirror.lag);
                self.add_real(&LAG_SECONDS, &labels, mirror.lag_ms as f64 / 1000.0);
            }
        }
    }
}
