//! Finds a record by its time. That usually takes the manifest, one index and one chunk.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::cache::Item;
use super::{Polled, Reader};
use crate::Tier;
use crate::format::index::Index;
use klamm_base::ErrorCode;
use klamm_base::ids::TimestampMs;
use klamm_base::tasks::blocking;
use klamm_broker::bucket::Search;
use klamm_protocol::record::batches::batches;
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
        let offsets = &range.offsets;
        let entries = manifest.entries.iter();
        let entries =
            entries.filter(|entry| entry.end > offsets.start && entry.start < offsets.end);
        let entries: Vec<_> = entries.collect();
        let target = match search {
            Search::AtOrAfter(target) => target,
            Search::Largest(least) => entries
                .iter()
                .map(|it| it.max_timestamp)
                .fold(least, TimestampMs::max),
        };
        for entry in entries
            .into_iter()
            .filter(|entry| entry.max_timestamp >= target)
        {
            let index = self.wait_for(&range, |reader| reader.index(entry)).await?;
            let mut within = range.clone();
            within.offsets.end = offsets.end.min(entry.end);
            if let Some(found) = self.search_entry(&within, &index, target).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    async fn search_entry(
        self: &Arc<Self>,
        range: &UploadedRange,
        index: &Arc<Index>,
        target: TimestampMs,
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
            if found.is_some() {
                return Ok(found);
            }
            let mut reader = self.reader(range, None);
            let (key, now) = (
                reader.key(index.entry.name, Item::Span(span.chunks.start)),
                reader.now,
            );
            reader.cache.release(key, now);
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
