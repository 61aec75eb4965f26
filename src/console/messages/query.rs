//! What a caller wants to read, and the offsets that this means now.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::binary::Binary;
use super::page::{Order, Span};
use super::transactions::OpenTransactions;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_client::Client;
use klamm_client::bounds::{known_bounds, offsets_at};
use klamm_client::offsets::{IsolationLevel, OffsetSpec, all_found};
use klamm_client::search::Search;
use klamm_web::Error;

const LIMIT_MAX: usize = 1000;
const SEARCH_BYTES_MAX: usize = 16 << 10;
const CONDITIONS_MAX: usize = 8;
const COLUMNS_MAX: usize = 24;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Query {
    pub order: Order,
    pub limit: Option<usize>,
    pub partition: Option<i32>,
    /// The first offset in the order of reading.
    pub offset: Option<Offset>,
    pub since: Option<TimestampMs>,
    /// Records with this timestamp are left out.
    pub until: Option<TimestampMs>,
    pub search: Option<Search>,
    /// Further conditions. A message must meet all of them.
    pub also: Vec<Search>,
    /// For the key and for the value.
    pub decoders: [Option<Binary>; 2],
    /// The paths of fields that each message returns, of its key and of its value.
    pub columns: [Vec<String>; 2],
    /// Returns messages without cuts.
    pub whole: bool,
    /// Includes the records of open and aborted transactions.
    pub uncommitted: bool,
    /// Reads only these offsets: the rest after an earlier page.
    pub cursor: Option<Vec<Span>>,
    /// Reads only what was written after these ends of an earlier page.
    pub after: Option<BTreeMap<i32, Offset>>,
}

pub struct Extent {
    pub spans: Vec<Span>,
    /// The end of each partition that has a leader.
    pub ends: BTreeMap<i32, Offset>,
    /// The number of offsets from the first open transaction on.
    pub held_back: i64,
    /// With `uncommitted`, the partitions that have an open transaction, and their last stable offsets.
    unstable: BTreeMap<i32, (Offset, OpenTransactions)>,
}

impl Extent {
    /// The open transactions of a partition, unless `offset` is below all of them.
    pub fn open_at(&self, partition: i32, offset: Offset) -> Option<OpenTransactions> {
        let (stable_end, open) = self.unstable.get(&partition)?;
        (offset >= *stable_end).then(|| open.clone())
    }

    /// The partition and the first offset of each open transaction.
    pub fn open_transactions(&self) -> Vec<(i32, Offset)> {
        let all = self.unstable.iter();
        all.flat_map(|(id, (_, open))| open.values().map(move |first| (*id, *first)))
            .collect()
    }
}

impl Query {
    pub fn check(&self) -> Result<(), Error> {
        if !(1..=LIMIT_MAX).contains(&self.limit()) {
            return Err(Error::new(
                400,
                format!("the limit must be between 1 and {LIMIT_MAX}"),
            ));
        }
        let searches = || self.search.iter().chain(&self.also);
        let columns = || self.columns.iter().flatten();
        let sizes = searches()
            .map(Search::size)
            .chain(columns().map(String::len));
        for (amount, most, unit) in [
            (searches().count(), CONDITIONS_MAX, "conditions"),
            (columns().count(), COLUMNS_MAX, "columns"),
            (
                sizes.sum(),
                SEARCH_BYTES_MAX,
                "bytes in conditions and columns",
            ),
        ] {
            if amount > most {
                return Err(Error::new(400, format!("use at most {most} {unit}")));
            }
        }
        Ok(())
    }

    pub fn limit(&self) -> usize {
        self.limit.unwrap_or(50)
    }

    pub fn isolation(&self) -> IsolationLevel {
        match self.uncommitted {
            true => IsolationLevel::ReadUncommitted,
            false => IsolationLevel::ReadCommitted,
        }
    }

    /// Leaves out the partitions without a leader.
    pub async fn extent(
        &self,
        client: &Client,
        partitions: Vec<TopicPartition>,
    ) -> Result<Extent, Error> {
        let bounds = known_bounds(client, partitions).await?;
        let led: Vec<_> = bounds.keys().cloned().collect();
        let latest = led
            .iter()
            .map(|it| (it.clone(), OffsetSpec::Latest))
            .collect();
        let stable = client.list_offsets(latest, IsolationLevel::ReadCommitted);
        let stable = all_found(stable.await?)?;
        let unstable = bounds
            .iter()
            .filter(|(name, log)| self.uncommitted && stable[*name] < log.latest);
        let unstable = unstable.map(|(name, _)| (name.clone(), stable[name]));
        let unstable = BTreeMap::from_iter(unstable);
        let firsts = match self.since {
            Some(since) => offsets_at(client, &led, since, self.isolation()).await?,
            None => BTreeMap::new(),
        };
        let cursor = self.cursor.as_ref().map(|all| {
            all.iter()
                .map(|it| (it.0, (it.1, it.2)))
                .collect::<BTreeMap<_, _>>()
        });
        let mut extent = Extent {
            spans: Vec::new(),
            ends: BTreeMap::new(),
            held_back: 0,
            unstable: Box::pin(with_open_transactions(client, unstable)).await?,
        };
        for (name, log) in bounds {
            let (id, mut start, mut end) = (name.partition, log.earliest, stable[&name]);
            if self.uncommitted {
                end = end.max(log.latest);
            }
            extent.ends.insert(id, end);
            extent.held_back += (log.latest - end).max(0);
            let mut narrow =
                |from: Offset, to: Offset| (start, end) = (start.max(from), end.min(to));
            match (self.offset, self.order) {
                (Some(offset), Order::Newest) => narrow(0, offset.saturating_add(1)),
                (Some(offset), Order::Oldest) => narrow(offset, Offset::MAX),
                (None, _) => {}
            }
            // `until` cannot narrow the range, because later offsets may have earlier timestamps.
            match firsts.get(&name) {
                Some(..0) => continue,
                Some(first) => narrow(*first, Offset::MAX),
                None => {}
            }
            if let Some(seen) = self.after.as_ref().and_then(|all| all.get(&id)) {
                narrow(*seen, Offset::MAX);
            }
            if let Some(cursor) = &cursor {
                let (from, to) = cursor.get(&id).copied().unwrap_or_default();
                narrow(from, to);
            }
            extent
                .spans
                .extend((start < end).then_some((id, start, end)));
        }
        Ok(extent)
    }
}

async fn with_open_transactions(
    client: &Client,
    stable_ends: BTreeMap<TopicPartition, Offset>,
) -> Result<BTreeMap<i32, (Offset, OpenTransactions)>, Error> {
    if stable_ends.is_empty() {
        return Ok(BTreeMap::new());
    }
    let partitions = Vec::from_iter(stable_ends.keys().cloned());
    let producers = client.describe_producers(partitions).await?;
    let all = stable_ends.into_iter().map(|(name, end)| {
        let known = producers.get(&name).into_iter().flatten().flatten();
        let open = known.filter_map(|it| Some((it.producer_id, it.transaction_start_offset?)));
        (name.partition, (end, open.collect()))
    });
    Ok(all.collect())
}
