//! Compares a partition with its mirror, as an ordinary client of both clusters.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Serialize;
use twox_hash::XxHash3_128;

use super::batches::PartitionReader;
use super::likeness::Likeness;
use crate::consumer::fetch::{self, ConsumerOptions};
use crate::offsets::IsolationLevel;
use klamm_base::ids::Offset;
use klamm_network::connection::ClientError;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::owned::Record;

const FETCH_BYTES: i32 = 4 << 20;
/// About how much of a log's end must be equal before it is adopted.
const TAIL_BYTES: i32 = 64 << 10;
/// A partition with more keys is read several times, each time for a part of them.
const MAX_KEYS: usize = 1 << 21;

/// The offsets to compare. Both sides have committed records up to `end`.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    pub start: Offset,
    pub end: Offset,
    /// Compares the last value of each key, because the two sides compact at different times.
    pub is_compacted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Comparison {
    pub batches: u64,
    pub keys: u64,
    /// The first one.
    pub difference: Option<String>,
}

pub fn compare<'a>(
    mut source: PartitionReader<'a>,
    mut mirror: PartitionReader<'a>,
    range: Range,
) -> BoxFuture<'a, Result<Comparison, ClientError>> {
    Box::pin(async move {
        if range.is_compacted {
            compare_keys(&mut source, &mut mirror, range, MAX_KEYS).await
        } else {
            compare_batches(source, mirror, range).await
        }
    })
}

struct Batches<'a> {
    reader: PartitionReader<'a>,
    position: Offset,
    fetch_bytes: i32,
    fetched: Bytes,
    /// The batch that [`Self::next`] has returned last.
    last: Bytes,
}

impl<'a> Batches<'a> {
    fn new(reader: PartitionReader<'a>, position: Offset, fetch_bytes: i32) -> Self {
        Self {
            reader,
            position,
            fetch_bytes,
            fetched: Bytes::new(),
            last: Bytes::new(),
        }
    }

    /// The header of the next batch below `end`, after a check of its checksum.
    async fn next(&mut self, end: Offset) -> Result<Option<BatchHeader>, ClientError> {
        let mut is_fresh = false;
        while self.position < end {
            let unreadable = |why: String| self.reader.unreadable(self.position, why);
            let parsed = Batch::parse(&self.fetched).map_err(|it| unreadable(it.to_string()))?;
            if let Some(batch) = parsed.filter(|it| it.header.next_offset() > self.position) {
                batch
                    .verify_checksum()
                    .map_err(|it| unreadable(it.to_string()))?;
                let header = batch.header;
                self.last = self.fetched.split_to(header.size());
                self.position = header.next_offset();
                return Ok(Some(header).filter(|it| it.base_offset < end));
            }
            if std::mem::replace(&mut is_fresh, true) {
                return Err(unreadable("the leader returns no batch".into()));
            }
            let data = self.reader.read(
                self.position,
                self.fetch_bytes,
                IsolationLevel::ReadUncommitted,
            );
            self.fetched = data.await?.records.unwrap_or_default();
        }
        Ok(None)
    }

    /// The batch after `current` if that begins at `offset`, and otherwise `current`.
    async fn pass(
        &mut self,
        current: Option<BatchHeader>,
        offset: Offset,
        end: Offset,
    ) -> Result<Option<BatchHeader>, ClientError> {
        if current.is_some_and(|it| it.base_offset == offset) {
            return self.next(end).await;
        }
        Ok(current)
    }
}

/// The batches of two clusters, side by side.
struct Pairs<'a> {
    source: Batches<'a>,
    own: Batches<'a>,
    range: Range,
}

impl Pairs<'_> {
    /// Calls `visit` with the first offset of each batch of either side, until it returns false.
    async fn walk(
        mut self,
        mut visit: impl FnMut(Offset, Likeness) -> bool,
    ) -> Result<(), ClientError> {
        let Range {
            end, is_compacted, ..
        } = self.range;
        let (mut theirs, mut ours) = tokio::try_join!(self.source.next(end), self.own.next(end))?;
        loop {
            let [their_base, our_base] = [theirs, ours].map(|it| it.map(|it| it.base_offset));
            let Some(offset) = their_base.into_iter().chain(our_base).min() else {
                return Ok(());
            };
            let likeness = if their_base == our_base {
                Likeness::of_batches(&self.own.last, &self.source.last, is_compacted)
            } else if is_compacted {
                Likeness::Compacted
            } else {
                Likeness::Different
            };
            if !visit(offset, likeness) {
                return Ok(());
            }
            (theirs, ours) = tokio::try_join!(
                self.source.pass(theirs, offset, end),
                self.own.pass(ours, offset, end)
            )?;
        }
    }
}

async fn compare_batches(
    source: PartitionReader<'_>,
    mirror: PartitionReader<'_>,
    range: Range,
) -> Result<Comparison, ClientError> {
    let pairs = Pairs {
        source: Batches::new(source, range.start, FETCH_BYTES),
        own: Batches::new(mirror, range.start, FETCH_BYTES),
        range,
    };
    let mut comparison = Comparison::default();
    let visit = |offset: Offset, likeness: Likeness| {
        comparison.batches += 1;
        if likeness != Likeness::Equal {
            comparison.difference = Some(format!("the batches at offset {offset} differ"));
        }
        comparison.difference.is_none()
    };
    pairs.walk(visit).await?;
    Ok(comparison)
}

/// Compares the batches before `range.end`. Unless they prove that `own` is a beginning of the source, it returns an
/// offset and what was found there. The last batch alone could be a retry that has reached both clusters.
pub async fn compare_tails(
    source: PartitionReader<'_>,
    mut own: PartitionReader<'_>,
    range: Range,
) -> Result<Option<(Offset, Likeness)>, ClientError> {
    assert!(range.start < range.end, "both sides have the last offset");
    let Some(last) = own.batch_at(range.end - 1).await? else {
        return Ok(Some((range.end - 1, Likeness::Compacted)));
    };
    let batches = (i64::from(TAIL_BYTES) / last.size() as i64).max(1);
    let start = range
        .start
        .max(last.base_offset - batches * i64::from(last.record_count.max(1)));
    let pairs = Pairs {
        source: Batches::new(source, start, 2 * TAIL_BYTES),
        own: Batches::new(own, start, 2 * TAIL_BYTES),
        range,
    };
    let mut found = (last.base_offset, Likeness::Compacted);
    let visit = |offset: Offset, likeness: Likeness| {
        if likeness == Likeness::Different || offset == last.base_offset {
            found = (offset, likeness);
        }
        likeness != Likeness::Different
    };
    pairs.walk(visit).await?;
    Ok((found.1 != Likeness::Equal).then_some(found))
}

/// The last records of the keys whose hashes have the remainder `part`.
struct LastValues {
    part: u128,
    parts: u128,
    /// For each side, the offset and a hash of the record. `None` after a tombstone.
    by_key: HashMap<u128, [Option<(Offset, u64)>; 2]>,
    /// Keys with a record after the range. Compaction may have removed their earlier ones on one side.
    replaced: HashSet<u128>,
}

impl LastValues {
    fn add(&mut self, side: usize, record: &Record, end: Offset) {
        let Some(key) = record.key.as_deref().map(XxHash3_128::oneshot) else {
            return;
        };
        if key % self.parts != self.part {
            return;
        }
        if record.offset >= end {
            self.replaced.insert(key);
            return;
        }
        let value = record.value.as_deref().map(XxHash3_128::oneshot);
        self.by_key.entry(key).or_default()[side] = value.map(|hash| (record.offset, hash as u64));
    }

    /// Reads one side up to the end that it has then. Returns false if there are too many keys.
    async fn read(
        &mut self,
        side: usize,
        reader: &mut PartitionReader<'_>,
        range: Range,
        max_keys: usize,
    ) -> Result<bool, ClientError> {
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadCommitted,
            ..ConsumerOptions::default()
        };
        let (mut position, mut until) = (range.start, range.end);
        while position < until {
            let data = reader
                .read(position, FETCH_BYTES, options.isolation)
                .await?;
            if position < range.end {
                until = until.max(data.last_stable_offset);
            }
            let fetched = fetch::read(
                reader.partition(),
                position,
                data,
                &options,
                &mut (64 << 20),
            )?;
            let fetched = fetched
                .ok_or_else(|| reader.unreadable(position, "the leader returns no batch"))?;
            for record in &fetched.records {
                self.add(side, record, range.end);
            }
            if self.by_key.len() + self.replaced.len() > max_keys {
                return Ok(false);
            }
            position = fetched.position;
        }
        Ok(true)
    }

    fn add_to(&self, comparison: &mut Comparison) {
        let compared = self
            .by_key
            .iter()
            .filter(|(key, _)| !self.replaced.contains(key));
        let live = compared
            .map(|(_, sides)| sides)
            .filter(|sides| **sides != [None; 2]);
        comparison.keys += live.clone().count() as u64;
        let differing = live.filter(|sides| sides[0] != sides[1]);
        let first = differing
            .flatten()
            .flatten()
            .map(|(offset, _)| *offset)
            .min();
        comparison.difference = first.map(|offset| {
            format!("the key of the record at offset {offset} has different last values")
        });
    }
}

async fn compare_keys(
    source: &mut PartitionReader<'_>,
    mirror: &mut PartitionReader<'_>,
    range: Range,
    max_keys: usize,
) -> Result<Comparison, ClientError> {
    let mut comparison = Comparison::default();
    let mut left: Vec<(u128, u128)> = vec![(0, 1)];
    while let Some((part, parts)) = left.pop().filter(|_| comparison.difference.is_none()) {
        let mut values = LastValues {
            part,
            parts,
            by_key: HashMap::new(),
            replaced: HashSet::new(),
        };
        if values.read(0, source, range, max_keys).await?
            && values.read(1, mirror, range, max_keys).await?
        {
            values.add_to(&mut comparison);
        } else {
            left.extend((0..4).map(|quarter| (part + quarter * parts, 4 * parts)));
        }
    }
    Ok(comparison)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Side<'a> = &'a [(Offset, &'static str, Option<&'static str>)];

    fn differs(source: Side<'_>, mirror: Side<'_>) -> bool {
        let mut values = LastValues {
            part: 0,
            parts: 1,
            by_key: HashMap::new(),
            replaced: HashSet::new(),
        };
        for (side, records) in [source, mirror].into_iter().enumerate() {
            for (offset, key, value) in records {
                let record = Record {
                    offset: *offset,
                    timestamp: 0,
                    key: Some(Bytes::from(*key)),
                    value: value.map(Bytes::from),
                    headers: Vec::new(),
                };
                values.add(side, &record, 10);
            }
        }
        let mut comparison = Comparison::default();
        values.add_to(&mut comparison);
        comparison.difference.is_some()
    }

    #[test]
    fn sides_that_only_differ_by_compaction_are_equal() {
        let (old, new, deleted) = ((1, "a", Some("x")), (2, "a", Some("y")), (3, "a", None));
        assert!(!differs(&[new], &[old, new]));
        assert!(!differs(&[], &[old, deleted]));
        assert!(
            !differs(&[(11, "a", Some("z"))], &[old]),
            "replaced after the range"
        );
        assert!(differs(&[], &[old]), "a missed tombstone");
        assert!(differs(&[old, deleted], &[old]));
        assert!(differs(&[new], &[(2, "a", Some("z"))]));
    }
}
