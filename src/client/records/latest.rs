//! Finds the latest N records over several partitions. Pure.
//!
//! After compaction, and with transaction markers, offsets are missing, so the last N records can
//! begin more than N offsets before the end. Each partition is read from further back until it has
//! returned N records or everything. Only then is it known which records are the latest of all. At
//! most N records per partition are kept.

use std::collections::{BTreeMap, VecDeque};

use crate::bounds::Bounds;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_protocol::record::owned::Record;

/// Factor by which each attempt begins further back.
const FURTHER: i64 = 8;

/// See the module.
#[derive(Debug)]
pub struct Latest {
    count: usize,
    partitions: BTreeMap<TopicPartition, Tail>,
}

#[derive(Debug)]
struct Tail {
    bounds: Bounds,
    /// The distance from the end at which reading begins.
    back: i64,
    kept: VecDeque<Record>,
}

impl Tail {
    fn begin(&self) -> Offset {
        self.bounds
            .latest
            .saturating_sub(self.back)
            .max(self.bounds.earliest)
    }
}

impl Latest {
    /// `count` is positive.
    pub fn new(count: u32, bounds: &BTreeMap<TopicPartition, Bounds>) -> Self {
        let tail = |bounds: &Bounds| Tail {
            bounds: *bounds,
            back: i64::from(count),
            kept: VecDeque::new(),
        };
        let partitions = bounds
            .iter()
            .map(|(partition, bounds)| (partition.clone(), tail(bounds)))
            .collect();
        Self {
            count: count as usize,
            partitions,
        }
    }

    /// Takes the records of a partition in order.
    pub fn keep(&mut self, partition: &TopicPartition, records: Vec<Record>) {
        let Some(tail) = self.partitions.get_mut(partition) else {
            return;
        };
        for record in records {
            if tail.kept.len() == self.count {
                tail.kept.pop_front();
            }
            tail.kept.push_back(record);
        }
    }

    /// Partitions that returned too few records, with the offset for the next attempt; empty if the
    /// result is complete.
    pub fn further_back(&mut self) -> BTreeMap<TopicPartition, Offset> {
        let mut again = BTreeMap::new();
        for (partition, tail) in &mut self.partitions {
            if tail.kept.len() < self.count && tail.begin() > tail.bounds.earliest {
                tail.kept.clear();
                tail.back = tail.back.saturating_mul(FURTHER);
                again.insert(partition.clone(), tail.begin());
            }
        }
        again
    }

    /// The latest records of all partitions, sorted by timestamp, oldest first.
    pub fn into_records(self) -> impl Iterator<Item = (TopicPartition, Record)> {
        let of = |(partition, tail): (TopicPartition, Tail)| {
            tail.kept
                .into_iter()
                .map(move |record| (partition.clone(), record))
        };
        let mut kept: Vec<_> = self.partitions.into_iter().flat_map(of).collect();
        kept.sort_by(|(p, a), (q, b)| (a.timestamp, p, a.offset).cmp(&(b.timestamp, q, b.offset)));
        let first = kept.len().saturating_sub(self.count);
        kept.into_iter().skip(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads partitions, given as offsets and timestamps, as the command does. Returns the result
    /// and the number of records read.
    fn latest(
        count: u32,
        partitions: &[(Offset, Vec<(Offset, i64)>)],
    ) -> (Vec<(i32, Offset)>, usize) {
        let named: BTreeMap<_, _> = partitions
            .iter()
            .enumerate()
            .map(|(i, partition)| (TopicPartition::new("t", i as i32), partition))
            .collect();
        let bounds: BTreeMap<_, _> = named
            .iter()
            .map(|(name, (end, _))| {
                (
                    name.clone(),
                    Bounds {
                        earliest: 0,
                        latest: *end,
                    },
                )
            })
            .collect();
        let mut latest = Latest::new(count, &bounds);
        let mut begin: BTreeMap<_, _> = latest
            .partitions
            .iter()
            .map(|(name, tail)| (name.clone(), tail.begin()))
            .collect();
        let mut read = 0;
        while !begin.is_empty() {
            for (name, from) in &begin {
                for &(offset, timestamp) in
                    named[name].1.iter().filter(|(offset, _)| offset >= from)
                {
                    latest.keep(
                        name,
                        vec![Record {
                            offset,
                            timestamp,
                            ..Record::default()
                        }],
                    );
                    read += 1;
                }
            }
            begin = latest.further_back();
        }
        (
            latest
                .into_records()
                .map(|(name, record)| (name.partition, record.offset))
                .collect(),
            read,
        )
    }

    #[test]
    fn partition_with_gaps_is_read_further_back() {
        let dense: Vec<_> = (0..10).map(|offset| (offset, offset)).collect();
        // Three of four offsets are missing.
        let gaps: Vec<_> = (0..10).map(|n| (n * 4, 100 + n)).collect();
        let (found, _) = latest(8, &[(10, dense), (40, gaps)]);
        assert_eq!(found, (2..10).map(|n| (1, n * 4)).collect::<Vec<_>>());
    }

    #[test]
    fn complete_partitions_are_not_read_again() {
        let dense: Vec<_> = (0..1000).map(|offset| (offset, offset)).collect();
        let (found, read) = latest(3, &[(1000, dense), (1000, vec![(0, 5000)])]);
        assert_eq!(found, [(0, 998), (0, 999), (1, 0)]);
        assert_eq!(read, 3 + 1);
    }

    #[test]
    fn all_records_are_returned_if_there_are_fewer() {
        assert_eq!(
            latest(5, &[(2, vec![(0, 1), (1, 2)]), (0, vec![])]).0,
            [(0, 0), (0, 1)]
        );
    }
}
