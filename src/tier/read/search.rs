//! Finds a record by its time. That usually takes the manifest, its pages, one index and one chunk.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::cache::Item;
use super::{Polled, Reader};
use crate::Tier;
use crate::format::index::Index;
use crate::format::manifest::{Entry, Manifest};
use klamm_base::ErrorCode;
use klamm_base::ids::{NO_TIMESTAMP, Offset, TimestampMs};
use klamm_base::tasks::blocking;
use klamm_broker::bucket::Search;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_replica::partition::Found;
use klamm_replica::uploaded::UploadedRange;
use klamm_replica::waiters::Signal;
use klamm_storage::first_in_batch;

/// No signal says that old records may now be evicted.
const RECHECK: Duration = Duration::from_millis(200);

impl Tier {
    pub(crate) async fn search(
        self: &Arc<Self>,
        range: UploadedRange,
        search: Search,
    ) -> Result<Option<Found>, ErrorCode> {
        let manifest = self.wait_for(&range, |reader| reader.manifest()).await?;
        if manifest.end < range.offsets.end {
            // The metadata has gone back, and the leader has yet to find the later uploads.
            return Err(ErrorCode::KafkaStorageError);
        }
        let target = match search {
            Search::First => TimestampMs::MIN,
            Search::AtOrAfter(target) => target,
            Search::Largest(least) => least.max(self.largest(&range, manifest.clone()).await?),
        };
        let offsets = &range.offsets;
        // The lists from the manifest down to the present page, each with its next entry.
        let mut lists = vec![(manifest, 0)];
        while let Some((list, next)) = lists.pop() {
            let may_have_it = |it: &Entry| {
                it.end > offsets.start && it.start < offsets.end && it.max_timestamp >= target
            };
            let Some(at) = list.entries[next..].iter().position(may_have_it) else {
                continue;
            };
            let entry = list.entries[next + at].clone();
            lists.push((list, next + at + 1));
            if entry.page.is_some() {
                lists.push((
                    self.wait_for(&range, |reader| reader.page(&entry)).await?,
                    0,
                ));
                continue;
            }
            let index = self.wait_for(&range, |reader| reader.index(&entry)).await?;
            let mut within = range.clone();
            within.offsets.end = offsets.end.min(entry.end);
            if let Some(found) = self.search_entry(&within, &index, target, search).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The largest timestamp from the start of the range on. That of the first upload may be of a deleted record.
    async fn largest(
        self: &Arc<Self>,
        range: &UploadedRange,
        mut list: Arc<Manifest>,
    ) -> Result<TimestampMs, ErrorCode> {
        let (start, mut largest) = (range.offsets.start, NO_TIMESTAMP);
        let first = loop {
            let whole = list
                .entries
                .iter()
                .filter(|it| (start..range.offsets.end).contains(&it.start));
            largest = whole
                .map(|it| it.max_timestamp)
                .fold(largest, TimestampMs::max);
            let first = list.entry_of(start).map(|at| list.entries[at].clone());
            match first.filter(|it| it.max_timestamp > largest) {
                None => return Ok(largest),
                Some(entry) if entry.page.is_none() => break entry,
                Some(entry) => list = self.wait_for(range, |reader| reader.page(&entry)).await?,
            }
        };
        let index = self.wait_for(range, |reader| reader.index(&first)).await?;
        let at = index.chunks.partition_point(|chunk| chunk.end <= start);
        let later = index.chunks.iter().skip(at + 1).map(|it| it.max_timestamp);
        largest = later.fold(largest, TimestampMs::max);
        let Some(chunk) = index.chunks.get(at).filter(|it| it.max_timestamp > largest) else {
            return Ok(largest);
        };
        let span = self
            .wait_for(range, |reader| reader.span(&index, at, None))
            .await?;
        let records = span.records.slice(..chunk.len as usize);
        let searching = move || {
            let mut all = batches(&records);
            all.try_fold(largest, |largest, batch| {
                largest_from(&batch.ok()?, start, largest)
            })
        };
        blocking(searching).await.ok_or(ErrorCode::CorruptMessage)
    }

    async fn search_entry(
        self: &Arc<Self>,
        range: &UploadedRange,
        index: &Arc<Index>,
        target: TimestampMs,
        search: Search,
    ) -> Result<Option<Found>, ErrorCode> {
        for (at, chunk) in index.chunks.iter().enumerate() {
            if index.offsets(at..at + 1).start >= range.offsets.end {
                break;
            }
            if chunk.max_timestamp < target || chunk.end <= range.offsets.start {
                continue;
            }
            let span = self
                .wait_for(range, |reader| reader.span(index, at, None))
                .await?;
            let (records, offsets) = (
                span.records.slice(..chunk.len as usize),
                range.offsets.clone(),
            );
            let searching = move || {
                let mut results = batches(&records)
                    .map(|batch| first_in_batch(&batch.ok()?, target, offsets.clone()));
                results
                    .find(|result| *result != Some(None))
                    .unwrap_or(Some(None))
            };
            let found = blocking(searching).await.ok_or(ErrorCode::CorruptMessage)?;
            if found.is_none() || matches!(search, Search::First) {
                let mut reader = self.reader(range, None);
                let key = reader.key(index.entry.name, Item::Span(span.chunks.start));
                let now = reader.now;
                reader.cache.release(key, now);
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    async fn wait_for<T>(
        self: &Arc<Self>,
        range: &UploadedRange,
        poll: impl Fn(&mut Reader<'_>) -> Polled<T>,
    ) -> Result<T, ErrorCode> {
        let signal = Arc::new(Signal::default());
        loop {
            if let Some(item) = poll(&mut self.reader(range, Some(&signal)))? {
                return Ok(item);
            }
            let _ = timeout(RECHECK, signal.raised()).await;
        }
    }
}

/// The largest timestamp of the records from `start` on, if that is above `least`. `None` if the batch is damaged.
fn largest_from(batch: &Batch<'_>, start: Offset, least: TimestampMs) -> Option<TimestampMs> {
    let (mut reached, mut highest) = (least, batch.header.max_timestamp);
    if batch.header.base_offset >= start {
        return Some(reached.max(highest));
    }
    while reached < highest {
        let middle = reached.midpoint(highest).max(reached + 1);
        match first_in_batch(batch, middle, start..Offset::MAX)? {
            Some(found) => reached = found.timestamp,
            None => highest = middle - 1,
        }
    }
    Some(reached)
}
