//! The records that the log must have.

use std::collections::BTreeMap;

use klamm_base::ids::{LeaderEpoch, Offset};

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Plain,
    Idempotent,
    Transactional,
    Marker { abort: bool },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Written {
    pub value: String,
    pub epoch: LeaderEpoch,
    pub kind: Kind,
}

/// The expected state of the log.
#[derive(Clone, Debug, Default)]
pub struct Model {
    /// All records that were written and not truncated, including those deleted from the start of
    /// the log.
    pub records: BTreeMap<Offset, Written>,
    pub start: Offset,
    /// The highest log start offset so far. A restart may fall back to a lower one.
    pub highest_start: Offset,
    pub end: Offset,
    pub high_watermark: Offset,
    pub durable_end: Offset,
    pub epoch: LeaderEpoch,
    pub values: u64,
}

impl Model {
    pub fn truncate(&mut self, end: Offset) {
        self.records.split_off(&end);
        self.end = end;
        self.start = self.start.min(end);
        self.high_watermark = self.high_watermark.min(end);
        self.durable_end = self.durable_end.min(end);
    }

    /// The open transaction, and the aborted ones.
    pub fn transactions(&self) -> (Option<Offset>, Vec<(Offset, Offset)>) {
        let (mut open, mut aborted) = (None, Vec::new());
        for (offset, record) in &self.records {
            match record.kind {
                Kind::Transactional => {
                    open.get_or_insert(*offset);
                }
                Kind::Marker { abort } => {
                    if let Some(first) = open.take()
                        && abort
                    {
                        aborted.push((first, *offset));
                    }
                }
                _ => {}
            }
        }
        (open, aborted)
    }

    pub fn markers(&self) -> impl Iterator<Item = Offset> + '_ {
        self.records
            .iter()
            .filter(|(_, record)| matches!(record.kind, Kind::Marker { .. }))
            .map(|(offset, _)| *offset)
    }

    pub fn last_of(&self, kind: Kind) -> Option<Offset> {
        self.records
            .iter()
            .rfind(|(_, record)| record.kind == kind)
            .map(|(offset, _)| *offset)
    }
}
