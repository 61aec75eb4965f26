//! The options of a producer.

use std::collections::BTreeMap;
use std::time::Duration;

use super::partitioner::Partitioner;
use klamm_base::ids::{ProducerEpoch, ProducerId};
use klamm_protocol::record::compression::Compression;

/// What the broker must do before it responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// There is no response.
    None = 0,
    Leader = 1,
    All = -1,
}

/// What a broker recognizes the batches of an idempotent producer by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence number of the next record, by partition. Other partitions begin at 0.
    pub sequences: BTreeMap<i32, i32>,
}

impl Identity {
    pub fn new((id, epoch): (ProducerId, ProducerEpoch)) -> Self {
        Self {
            id,
            epoch,
            sequences: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub struct ProducerOptions {
    pub acks: Acks,
    /// Lets the broker drop duplicates. Only with [`Acks::All`].
    pub idempotent: bool,
    pub compression: Compression,
    /// Compresses a record that is too large for the topic. A copied record may have fitted into its
    /// own topic only in this way.
    pub compresses_to_fit: bool,
    /// Maximum size of a batch before compression. With [`ProducerOptions::ONE_BATCH`], the records of
    /// a partition are accepted or rejected together.
    pub batch_bytes: usize,
    pub linger: Duration,
    /// Lets the broker create the topic if it does not exist.
    pub auto_create: bool,
    pub partitioner: Partitioner,
}

impl ProducerOptions {
    /// As `batch_bytes`: nothing is sent until the producer is dropped, and no batch is split.
    pub const ONE_BATCH: usize = usize::MAX;
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotent: true,
            compression: Compression::NONE,
            compresses_to_fit: false,
            batch_bytes: 256 << 10,
            linger: Duration::from_millis(5),
            auto_create: false,
            partitioner: Partitioner::default(),
        }
    }
}
