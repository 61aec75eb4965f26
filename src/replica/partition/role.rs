//! The role of this broker for a partition, and which requests it may answer.
//!
//! A lead lasts as long as no other broker led in between. A new leader epoch of the same lead, for
//! example after a change of the replicas, fails no request and keeps everything that the leader
//! knows about its followers.

use smallvec::SmallVec;

use super::followers::Followers;
use klamm_base::ErrorCode;
use klamm_base::config::replicas::MinIsr;
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER, NO_LEADER_EPOCH, Offset};
use klamm_base::metadata::PartitionRegistration;

#[derive(Debug)]
pub(super) enum Role {
    /// Another broker leads. `leader` is [`NO_LEADER`] if none does, or if the role is not known yet.
    Follower {
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        /// In the committed ISR, after clean elections only. The log then holds every committed
        /// record, and nothing below its high watermark is ever truncated.
        in_sync: bool,
        /// The leader was elected uncleanly and has not recovered yet.
        recovering: bool,
    },
    Leader(Leadership),
    /// The log is unavailable until the next start: it could not be opened, or may be in a missing
    /// directory. Clients get KAFKA_STORAGE_ERROR, whichever broker is the leader (Kafka's
    /// `HostedPartition.Offline`). Also the role of an [incomplete](super::incomplete) replica that
    /// was elected.
    Offline,
}

#[derive(Debug)]
pub(super) struct Leadership {
    pub(super) leader_epoch: LeaderEpoch,
    /// The first leader epoch of this lead. Waiting requests and coordinators compare this one.
    pub(super) led_since: LeaderEpoch,
    pub(super) partition_epoch: i32,
    /// Log end offset at the start of this lead. Below it, the high watermark may still be lower
    /// than the one of the previous leader.
    pub(super) epoch_start: Offset,
    /// The highest high watermark of this epoch.
    pub(super) high_watermark: Offset,
    /// Records below it may have been acknowledged without the followers, also by an earlier leader.
    pub(super) unreplicated_end: Offset,
    /// The committed ISR.
    pub(super) isr: SmallVec<BrokerId, 4>,
    /// Number of replicas, without those that a reassignment adds: `min.insync.replicas` must not
    /// stop producers while the first copy is made.
    pub(super) replicas: usize,
    /// `None` if this broker has the only replica.
    pub(super) followers: Option<Box<Followers>>,
}

impl Role {
    /// The role before the metadata is applied.
    pub(super) fn unknown(leader_epoch: LeaderEpoch) -> Self {
        Role::Follower {
            leader: NO_LEADER,
            leader_epoch,
            in_sync: false,
            recovering: false,
        }
    }

    pub(super) fn leader_epoch(&self) -> LeaderEpoch {
        match self {
            Role::Follower { leader_epoch, .. } => *leader_epoch,
            Role::Leader(leadership) => leadership.leader_epoch,
            Role::Offline => NO_LEADER_EPOCH,
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        matches!(self, Role::Leader(_))
    }

    pub(super) fn leadership(&self) -> Result<&Leadership, ErrorCode> {
        match self {
            Role::Leader(leadership) => Ok(leadership),
            Role::Follower { .. } => Err(ErrorCode::NotLeaderOrFollower),
            Role::Offline => Err(ErrorCode::KafkaStorageError),
        }
    }

    /// The lead that began with the epoch `led_since`, if it still lasts.
    pub(super) fn lead_since(&self, led_since: LeaderEpoch) -> Result<&Leadership, ErrorCode> {
        let leadership = self.leadership()?;
        if leadership.led_since == led_since {
            Ok(leadership)
        } else {
            Err(ErrorCode::NotLeaderOrFollower)
        }
    }

    /// `Partition.checkCurrentLeaderEpoch`, then leadership: an old epoch is fenced, a newer one is
    /// unknown here, and −1 is not checked.
    pub(super) fn check_epoch(&self, requested: LeaderEpoch) -> Result<&Leadership, ErrorCode> {
        if let Role::Offline = self {
            return self.leadership();
        }
        let current = self.leader_epoch();
        if requested >= 0 && requested < current {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if requested > current {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        self.leadership()
    }
}

impl Leadership {
    /// The state after newer metadata. `before` is the previous state of the same lead.
    pub(super) fn new(
        broker_id: BrokerId,
        registration: &PartitionRegistration,
        log_end: Offset,
        before: Option<Leadership>,
    ) -> Self {
        let is_new_epoch = before
            .as_ref()
            .is_some_and(|before| before.leader_epoch != registration.leader_epoch);
        let unreplicated_end = before.as_ref().map_or(log_end, |it| it.unreplicated_end);
        let (led_since, epoch_start, followers) = match before {
            // The metadata has not changed, so a pending change of the ISR is kept.
            Some(before) if before.partition_epoch == registration.partition_epoch => {
                return before;
            }
            Some(before) => (before.led_since, before.epoch_start, before.followers),
            None => (registration.leader_epoch, log_end, None),
        };
        let tracks = registration.replicas.len() > 1 || registration.recovering;
        let followers = tracks.then(|| {
            let mut followers = followers.unwrap_or_default();
            followers.committed(broker_id, registration);
            if is_new_epoch {
                followers.tracker.begin_epoch();
            }
            followers
        });
        Self {
            leader_epoch: registration.leader_epoch,
            led_since,
            partition_epoch: registration.partition_epoch,
            epoch_start,
            high_watermark: 0,
            unreplicated_end,
            isr: registration.isr.clone(),
            replicas: registration.replicas.len() - registration.adding().len(),
            followers,
        }
    }

    pub(super) fn is_under_min_isr(&self, min_isr: MinIsr) -> bool {
        self.isr.len() < min_isr.required(self.replicas)
    }
}
