//! A broker's registration, with the controller's later changes to it.
//!
//! Invariants:
//! - a new incarnation has a larger epoch
//! - a fenced broker leads no partition, and is in an ISR only as its last member, if ELR is off

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use uuid::Uuid;

use crate::deliberate_bug::{Bug, has_bug};
use crate::ids::{BrokerId, Offset};

/// The replica is in the directory it had before directories were tracked
/// (`DirectoryId.MIGRATING`).
pub const DIRECTORY_MIGRATING: Uuid = Uuid::from_u128(0);
/// The broker has not chosen a directory yet (`DirectoryId.UNASSIGNED`).
pub const DIRECTORY_UNASSIGNED: Uuid = Uuid::from_u128(1);
/// The replica's directory is offline (`DirectoryId.LOST`).
pub const DIRECTORY_LOST: Uuid = Uuid::from_u128(2);

/// The address of one listener of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Listener name, as in `listeners`.
    pub name: Arc<str>,
    pub host: Arc<str>,
    pub port: u16,
    /// Kafka's number: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The range of feature levels that a node supports, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    pub min: i16,
    pub max: i16,
}

impl VersionRange {
    /// The range for a feature that the node does not know: it must be off.
    pub const DISABLED: VersionRange = VersionRange { min: 0, max: 0 };

    pub fn contains(self, level: i16) -> bool {
        self.min <= level && level <= self.max
    }
}

/// What a node does (`process.roles`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Roles {
    #[default]
    Both = 0,
    /// The node never votes.
    Broker = 1,
    /// The node holds no partitions.
    Controller = 2,
}

impl Roles {
    /// The tagged field of BrokerRegistration in which klamm sends the roles, as one byte.
    pub const REQUEST_TAG: i32 = 10_000;

    /// From a valid value of `process.roles`.
    pub fn of(words: &[String]) -> Self {
        match words {
            [only] if only == "broker" => Self::Broker,
            [only] if only == "controller" => Self::Controller,
            _ => Self::Both,
        }
    }

    pub fn from_code(code: u8) -> Option<Self> {
        let all = [Self::Both, Self::Broker, Self::Controller];
        all.into_iter().find(|roles| *roles as u8 == code)
    }

    /// As in `process.roles`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Both => "broker,controller",
            Self::Broker => "broker",
            Self::Controller => "controller",
        }
    }
}

/// Whether an operator has decided that a node votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Voting {
    /// The cluster decides.
    #[default]
    Automatic = 0,
    Always = 1,
    Never = 2,
}

impl Voting {
    pub fn from_code(code: u8) -> Option<Self> {
        let all = [Self::Automatic, Self::Always, Self::Never];
        all.into_iter().find(|voting| *voting as u8 == code)
    }
}

/// State of a broker (Kafka's `BrokerRegistration`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// Assigned by the controller to this incarnation. The broker sends it with every request to
    /// the controller.
    pub epoch: i64,
    /// Random id that the broker process chooses at startup.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: BTreeMap<Arc<str>, VersionRange>,
    pub rack: Option<Arc<str>>,
    /// Ids of the log directories that are online (KIP-858).
    pub log_dirs: Vec<Uuid>,
    /// A fenced broker cannot lead. Clients do not see it, except just after it has failed.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// Offset of the record that registered this incarnation. The broker may be unfenced after it
    /// has read this record.
    pub registered_at: Offset,
    /// Until this incarnation is unfenced for the first time: the epoch of the last one that was.
    pub last_served_epoch: Option<i64>,
    pub roles: Roles,
    /// Later incarnations keep it.
    pub voting: Voting,
}

impl BrokerRegistration {
    /// A log directory that has stored one of these epochs has all records that this broker wrote.
    /// An incarnation may end before it stores its epoch, but it writes none before it is unfenced.
    pub fn complete_epochs(&self) -> RangeInclusive<i64> {
        let served = self
            .last_served_epoch
            .filter(|_| !has_bug(Bug::UnstoredEpochIsUnclean));
        served.unwrap_or(self.epoch)..=self.epoch
    }

    /// Whether the broker may lead partitions and be in an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether replicas may be placed on this node.
    pub fn holds_partitions(&self) -> bool {
        self.roles != Roles::Controller
    }

    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|e| &*e.name == listener)
    }

    /// Whether replicas in `directory` are usable. A replica without an assigned directory counts
    /// as online.
    pub fn has_online_dir(&self, directory: Uuid) -> bool {
        directory == DIRECTORY_UNASSIGNED
            || directory == DIRECTORY_MIGRATING
            || self.log_dirs.contains(&directory)
    }

    /// The directory for a new replica on this broker: its only directory, or "unassigned" if the
    /// broker has several and must choose.
    pub fn default_dir(&self) -> Uuid {
        match self.log_dirs[..] {
            [only] => only,
            _ => DIRECTORY_UNASSIGNED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unassigned_directories_are_online_and_lost_ones_are_not() {
        let mut broker = crate::metadata::testing::broker(1);
        broker.log_dirs = vec![Uuid::from_u128(500), Uuid::from_u128(501)];
        assert!(
            broker.has_online_dir(DIRECTORY_UNASSIGNED)
                && broker.has_online_dir(Uuid::from_u128(501))
        );
        assert!(
            !broker.has_online_dir(DIRECTORY_LOST) && !broker.has_online_dir(Uuid::from_u128(502))
        );
        assert_eq!(broker.default_dir(), DIRECTORY_UNASSIGNED);
        broker.log_dirs.pop();
        assert_eq!(broker.default_dir(), Uuid::from_u128(500));
    }
}
