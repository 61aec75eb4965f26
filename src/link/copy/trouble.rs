//! Why a partition is not copied now, and when to try again. Pure.
//!
//! A stopped partition is tried again, too: a broker with old metadata can look like a source that has lost
//! records. It continues only after a successful comparison.

use std::time::Duration;

use klamm_base::ids::Offset;
use klamm_base::time::Mono;

/// A reason that a lagging broker can fake counts after this time.
const DOUBT: Duration = Duration::from_secs(5);
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_WAIT: Duration = Duration::from_secs(2);
const LONGEST_STOP: Duration = Duration::from_secs(60);

/// A reason that needs a person.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    #[error(
        "the source has another batch at offset {0} than the mirror, so it has lost records or was replaced"
    )]
    Differs(Offset),
    #[error(
        "the source ends at offset {source_end} and the mirror at {end}, so the source has lost records"
    )]
    Shorter { source_end: Offset, end: Offset },
    #[error(
        "the source has compacted offset {0}, and the mirror is behind by more than delete.retention.ms, so it may have missed deletions of keys"
    )]
    MissedTombstones(Offset),
    #[error("the source sends unusable data at offset {offset}: {reason}")]
    Invalid { offset: Offset, reason: String },
    #[error("the source no longer has this partition")]
    Deleted,
    #[error("the topic was deleted and created again at the source")]
    CreatedAgain,
    #[error("the source was replaced: {0}")]
    OtherCluster(String),
}

#[derive(Debug, Default)]
pub struct Trouble {
    stop: Option<(Stop, Mono)>,
    wait: Option<(String, Mono)>,
}

impl Trouble {
    /// Returns the time of the next attempt.
    pub fn stop(&mut self, reason: Stop, now: Mono) -> Mono {
        let since = self.stop.as_ref().map_or(now, |(_, since)| *since);
        (self.stop, self.wait) = (Some((reason, since)), None);
        now + (now.since(since) / 2).clamp(SHORTEST_PAUSE, LONGEST_STOP)
    }

    /// For a reason that usually passes. Returns the time of the next attempt.
    pub fn wait(&mut self, reason: String, now: Mono) -> Mono {
        let since = self.wait.as_ref().map_or(now, |(_, since)| *since);
        self.wait = Some((reason, since));
        now + (now.since(since) / 2).clamp(SHORTEST_PAUSE, LONGEST_WAIT)
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    pub fn has_missed_tombstones(&self) -> bool {
        matches!(self.stop, Some((Stop::MissedTombstones(_), _)))
    }

    /// Whether the source may have other records than the mirror. Only an equal batch ends that.
    pub fn is_suspect(&self) -> bool {
        matches!(
            self.stop,
            Some((Stop::Differs(_) | Stop::Shorter { .. }, _))
        )
    }

    /// Whether the reason is in the records after the last copied batch.
    pub fn has_stop_ahead(&self) -> bool {
        matches!(
            self.stop,
            Some((Stop::MissedTombstones(_) | Stop::Invalid { .. }, _))
        )
    }

    /// Whether it has stopped although the source still has the partition.
    pub fn has_stop_in_records(&self) -> bool {
        self.is_suspect() || self.has_stop_ahead()
    }

    pub fn is_stopped(&self, now: Mono) -> bool {
        self.stop.as_ref().is_some_and(|(reason, since)| {
            let is_doubtful = matches!(reason, Stop::Shorter { .. } | Stop::Deleted);
            !is_doubtful || now.since(*since) >= DOUBT
        })
    }

    /// Whether the partition has waited for longer than an election takes.
    pub fn is_lasting(&self, now: Mono) -> bool {
        self.wait
            .as_ref()
            .is_some_and(|(_, since)| now.since(*since) >= 4 * DOUBT)
    }

    pub fn text(&self) -> Option<String> {
        let stop = self.stop.as_ref().map(|(reason, _)| reason.to_string());
        stop.or_else(|| self.wait.as_ref().map(|(reason, _)| reason.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_topic_stops_a_partition_only_if_it_stays_missing() {
        let (mut trouble, at) = (Trouble::default(), Mono::from_millis);
        assert_eq!(trouble.stop(Stop::Deleted, at(0)), at(50));
        assert!(!trouble.is_stopped(at(4_000)));
        assert_eq!(trouble.stop(Stop::Deleted, at(6_000)), at(9_000));
        trouble.wait("no connection".into(), at(9_000));
        assert!(trouble.is_stopped(at(9_000)), "an error is no recovery");
        assert_eq!(trouble.text(), Some(Stop::Deleted.to_string()));
        assert_eq!(trouble.stop(Stop::Deleted, at(900_000)), at(960_000));
    }
}
