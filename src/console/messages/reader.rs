//! Reads one page in steps. Each step fetches from some partitions, and scans beside the runtime's threads.
//!
//! The futures that call the client are boxed. Otherwise they are nested too deeply for the compiler.

use std::ops::Bound;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;

use super::decoder::Decoder;
use super::fetch::Fetch;
use super::page::{Lane, Order, Page};
use super::query::{Extent, Query};
use super::scan::{Chunk, Scan, Scanner};
use crate::state::Console;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::Client;
use klamm_client::bounds::bounds;
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel;
use klamm_client::search::Filter;
use klamm_client::search::json::Path;
use klamm_web::{Caller, Error, LentClient, Share, StatusCode, Threads};

/// Partitions that are fetched at the same time.
const LANES_PER_STEP: usize = 8;

pub struct Reader {
    console: Arc<Console>,
    pub caller: Arc<Caller>,
    client: Arc<Client>,
    pub topic: Topic,
    order: Order,
    isolation: IsolationLevel,
    /// Locked by one step at a time.
    scanner: Arc<Mutex<Scanner>>,
    threads: Threads,
    _counted: Share,
    _lent: Option<LentClient>,
    pub page: Page,
    /// The partitions in which the query looks.
    pub partitions: Vec<i32>,
    pub extent: Extent,
    /// Bytes of records that were scanned.
    pub bytes: usize,
    /// Whether the schema of a scanned record was found.
    pub has_schemas: bool,
    /// Whether records of aborted transactions were left out.
    pub hides_aborted: bool,
    /// Why a schema that exists, or may exist, was not available.
    pub undecoded: Option<String>,
}

impl Reader {
    pub async fn open(
        console: Arc<Console>,
        caller: Arc<Caller>,
        name: &str,
        mut query: Query,
    ) -> Result<Self, Error> {
        caller.check(AclOperation::Read, AclResourceType::Topic, name)?;
        query.check()?;
        let counted = console.begin_read(&caller)?;
        let searches = query.search.take().into_iter();
        let filter = Filter::new(searches.chain(query.also.drain(..)));
        // The fetches of a long search or a download would delay the caller's other requests.
        let lent = (filter.is_some() || query.whole).then(|| caller.lend_client());
        let (client, threads) = match &lent {
            Some(lent) => (lent.client.clone(), console.search_threads.clone()),
            None => (caller.client().clone(), console.page_threads.clone()),
        };
        let topic = client.topic(name, false).await?;
        let count = topic.partitions.len() as i32;
        // A key can be in any partition: producers choose differently, and partitions can be added.
        let mut partitions: Vec<i32> = (0..count).collect();
        if let Some(chosen) = query.partition {
            if !partitions.contains(&chosen) {
                return Err(Error::new(
                    404,
                    format!("topic {name} has no partition {chosen}"),
                ));
            }
            partitions = vec![chosen];
        }
        let named = partitions
            .iter()
            .map(|it| TopicPartition::new(name, *it))
            .collect();
        let extent = Box::pin(query.extent(&client, named)).await?;
        let paths = |all: &Vec<String>| all.iter().map(|it| Path::new(it)).collect();
        let scanner = Scanner {
            order: query.order,
            times: (
                query.since.map_or(Bound::Unbounded, Bound::Included),
                query.until.map_or(Bound::Unbounded, Bound::Excluded),
            ),
            shows_aborted: query.uncommitted,
            filter,
            decoder: Decoder {
                has_registry: console.registry.is_some(),
                is_complete: query.whole,
                chosen: query.decoders,
                columns: query.columns.each_ref().map(paths),
                ..Decoder::default()
            },
            buffers: Default::default(),
        };
        Ok(Self {
            page: Page::new(query.order, &extent.spans, query.limit()),
            order: query.order,
            isolation: query.isolation(),
            scanner: Arc::new(Mutex::new(scanner)),
            _counted: counted,
            _lent: lent,
            bytes: 0,
            has_schemas: false,
            hides_aborted: false,
            undecoded: None,
            console,
            caller,
            client,
            topic,
            threads,
            partitions,
            extent,
        })
    }

    /// Messages are not cut from now on.
    pub fn show_everything(&self) {
        self.scanner.lock().decoder.is_complete = true;
    }

    /// Returns false if the page is complete.
    pub async fn step(&mut self) -> Result<bool, Error> {
        self.caller.check_login()?;
        let lanes = self.page.next_lanes(LANES_PER_STEP);
        if lanes.is_empty() {
            return Ok(false);
        }
        let client = self.client.clone();
        let mut fetches = FuturesUnordered::new();
        for lane in lanes {
            let from = lane.fetch_offset(self.order);
            let fetch = Fetch {
                partition: self.name_of(&lane),
                from,
                bytes: lane.fetch_bytes,
                open: self.extent.open_at(lane.partition, from),
            };
            let leader = self.topic.partitions[lane.partition as usize].leader;
            fetches.push(Box::pin(fetch.send(&client, leader)).map(|it| (lane, it)));
        }
        let (mut scans, mut out_of_range) = (Vec::new(), Vec::new());
        // No chunk is kept, because the other fetches may be waiting for its memory.
        while let Some((lane, fetched)) = fetches.next().await {
            match fetched {
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    out_of_range.push((lane, error));
                }
                other => scans.push(self.scan(Arc::new((lane, other?))).await?),
            }
        }
        for (lane, error) in out_of_range {
            if !Box::pin(self.leave_out_deleted(lane)).await? {
                return Err(error.into());
            }
        }
        scans.sort_by_key(|it| it.lane.partition);
        self.hides_aborted |= scans.iter().any(|it| it.hides_aborted);
        self.bytes += scans.iter().map(|it| it.bytes).sum::<usize>();
        self.page
            .add(scans.into_iter().map(|it| (it.lane, it.found)).collect());
        Ok(true)
    }

    /// Retention may remove records during a search. Returns whether it has.
    async fn leave_out_deleted(&mut self, mut lane: Lane) -> Result<bool, Error> {
        let before = lane.unread.clone();
        for log in bounds(&self.client, &[self.name_of(&lane)], self.isolation)
            .await?
            .values()
        {
            lane.unread = before.start.max(log.earliest)..before.end.min(log.latest);
        }
        let is_changed = lane.unread != before;
        self.page.add(vec![(lane, Vec::new())]);
        Ok(is_changed)
    }

    /// Scans again if the records name schemas that were not looked up yet.
    async fn scan(&mut self, fetched: Arc<(Lane, Chunk)>) -> Result<Scan, Error> {
        let (room, bar) = (self.page.room(), self.page.bar());
        loop {
            let (scanner, fetched) = (self.scanner.clone(), fetched.clone());
            let scan = self.threads.run(move || {
                let (lane, chunk) = &*fetched;
                let damaged = |why| Error::new(500, format!("partition {}: {why}", lane.partition));
                scanner.lock().scan(lane, chunk, room, bar).map_err(damaged)
            });
            let scan = scan.await?;
            if !Box::pin(self.look_up_schemas()).await {
                return scan;
            }
        }
    }

    /// Returns whether any were missing.
    async fn look_up_schemas(&mut self) -> bool {
        let missing = std::mem::take(&mut self.scanner.lock().decoder.missing);
        let Some(registry) = &self.console.registry else {
            return false;
        };
        for &(side, id) in &missing {
            let subject = side.subject(&self.topic.name);
            let mut found = registry.schema(&self.caller, id, Some(&subject)).await;
            // The subject may be named after the record instead of the topic.
            if found
                .as_ref()
                .is_err_and(|it| it.status().is_client_error())
            {
                found = registry.schema(&self.caller, id, None).await;
            }
            match &found {
                Ok(_) => self.has_schemas = true,
                // Binary data can look like an id.
                Err(error) if error.status() == StatusCode::NOT_FOUND => {}
                Err(error) => self.undecoded = Some(error.message.clone()),
            }
            let found = found.map(|it| it.schema).map_err(|it| it.message);
            self.scanner
                .lock()
                .decoder
                .schemas
                .insert((side, id), found);
        }
        !missing.is_empty()
    }

    fn name_of(&self, lane: &Lane) -> TopicPartition {
        TopicPartition::new(&*self.topic.name, lane.partition)
    }
}
