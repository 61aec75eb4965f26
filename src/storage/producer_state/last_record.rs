//! What compaction must know about producers, so that their state survives.

use std::collections::HashMap;

use klamm_base::hash::RandomState;
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId};

/// The last known state of a producer: the last offset of its data in the current epoch, if any
/// (`LastRecord`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRecord {
    pub last_data_offset: Option<Offset>,
    pub producer_epoch: ProducerEpoch,
}

pub type LastRecords = HashMap<ProducerId, LastRecord, RandomState>;
