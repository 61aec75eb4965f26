//! Reads partitions from given positions, from all their leaders concurrently.
//!
//! Invariants:
//! - each broker has at most one fetch request at a time, so memory is limited to one response per
//!   broker
//! - a partition's position only moves forward past returned records, except by [`Consumer::seek`]
//!   and with [`Polled::Truncated`]
//! - the response to a fetch from another position is dropped

pub(crate) mod fetch;
pub(crate) mod late;
mod truncation;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

pub use self::fetch::{
    ConsumerOptions, DECOMPRESSED_LIMIT, Epochs, Fetched, fetch_once, memory_of,
};
use self::fetch::{fetch, read};
pub use self::late::{PATIENT_WAIT, are_records_late, is_no_records, no_records_from};
pub use self::truncation::Position;
use super::cluster::Client;
use super::retry;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, NO_LEADER, NO_LEADER_EPOCH, Offset, TopicId, TopicPartition};
use klamm_network::connection::ClientError;

/// The result of a poll for one partition.
#[derive(Debug)]
pub enum Polled {
    Records(Fetched),
    /// The position is outside the log. The partition is not read again until [`Consumer::seek`].
    OutOfRange {
        partition: TopicPartition,
        offset: Offset,
    },
    /// An unclean election has removed the returned records from `end` up to `offset`. Other records get
    /// their offsets, so the consumer continues at `end`.
    Truncated {
        partition: TopicPartition,
        offset: Offset,
        end: Position,
    },
}

/// A consumer with manually assigned partitions.
pub struct Consumer {
    client: Arc<Client>,
    options: ConsumerOptions,
    /// Empty if the consumer reads from leaders only.
    rack: StrBytes,
    partitions: BTreeMap<TopicPartition, Reading>,
    topic_ids: BTreeMap<Arc<str>, TopicId>,
    /// Brokers that have not responded yet.
    busy: BTreeSet<BrokerId>,
    requests: JoinSet<Answered>,
    ready: VecDeque<Polled>,
    turn: u64,
    /// When to look up the leaders again.
    refresh: Option<Instant>,
    /// The number of consecutive failures, and the time of the first one.
    failing: Option<(u32, Instant)>,
    has_end: bool,
    /// Since when a partition's records are late, and no other has got any. Only with `has_end`.
    late_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    position: Position,
    /// The leader, or the replica that it has named. The next look-up returns to the leader.
    source: BrokerId,
    /// The turn in which records were last returned. Partitions that have waited longest are
    /// requested first.
    served: u64,
    out_of_range: bool,
    is_paused: bool,
}

impl From<Position> for Reading {
    fn from(position: Position) -> Self {
        Self {
            position,
            source: NO_LEADER,
            served: 0,
            out_of_range: false,
            is_paused: false,
        }
    }
}

struct Answered {
    broker: BrokerId,
    asked: BTreeMap<TopicPartition, Position>,
    asked_at: Instant,
    answer: Result<Checked, ClientError>,
}

struct Checked {
    rows: Vec<(TopicPartition, PartitionData)>,
    /// The rows of these partitions do not continue what was read.
    truncated: BTreeMap<TopicPartition, Position>,
}

impl Checked {
    async fn of(
        client: &Client,
        asked: &BTreeMap<TopicPartition, Position>,
        rows: Vec<(TopicPartition, PartitionData)>,
    ) -> Result<Self, ClientError> {
        let doubtful = rows.iter().filter_map(|(partition, data)| {
            let position = asked.get(partition)?;
            position
                .needs_check(data)
                .then(|| (partition.clone(), *position))
        });
        let truncated = client.truncations(doubtful.collect()).await?;
        Ok(Self { rows, truncated })
    }
}

impl Consumer {
    pub fn new(client: Arc<Client>, options: ConsumerOptions) -> Self {
        Self {
            client,
            options,
            rack: StrBytes::default(),
            partitions: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            busy: BTreeSet::new(),
            requests: JoinSet::new(),
            ready: VecDeque::new(),
            turn: 0,
            refresh: None,
            failing: None,
            has_end: false,
            late_since: None,
        }
    }

    /// Lets leaders send the consumer to replicas in this rack (KIP-392).
    pub fn in_rack(mut self, rack: Option<String>) -> Self {
        self.rack = rack.unwrap_or_default().into();
        self
    }

    /// A reader with an end fails if the records below it do not come within the timeout of an operation.
    pub fn with_end(mut self, has_end: bool) -> Self {
        self.has_end = has_end;
        self
    }

    /// Replaces the assigned partitions. Each is read from the given offset.
    pub fn assign(
        &mut self,
        positions: impl IntoIterator<Item = (TopicPartition, impl Into<Position>)>,
    ) {
        self.partitions = positions
            .into_iter()
            .map(|(partition, position)| (partition, Reading::from(position.into())))
            .collect();
        self.ready.clear();
        self.refresh = Some(Instant::now());
    }

    /// Adds a partition.
    pub fn add(&mut self, partition: TopicPartition, position: Offset) {
        let reading = Reading::from(Position::from(position));
        self.partitions.insert(partition, reading);
        self.refresh = Some(Instant::now());
    }

    /// Keeps only the partitions for which `is_kept` returns true.
    pub fn retain(&mut self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.partitions.retain(|partition, _| is_kept(partition));
        self.ready.retain(|polled| is_kept(polled.partition()));
    }

    /// Continues reading a partition at another offset.
    pub fn seek(&mut self, partition: &TopicPartition, offset: Offset) {
        if let Some(reading) = self.partitions.get_mut(partition) {
            reading.position = offset.into();
            reading.out_of_range = false;
        }
    }

    /// No new fetch includes a paused partition.
    pub fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        if let Some(reading) = self.partitions.get_mut(partition) {
            reading.is_paused = is_paused;
        }
    }

    /// Stops reading a partition.
    pub fn remove(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
        self.ready.retain(|polled| polled.partition() != partition);
    }

    /// Whether no partition is assigned.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The most bytes that its fetches in progress return, unless a single batch is larger.
    pub fn expected_bytes(&self) -> usize {
        self.busy.len() * self.options.max_bytes as usize
    }

    /// Returns the next result of any partition. Can be cancelled and called again. Without
    /// partitions it waits forever.
    // Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
    pub fn poll(&mut self) -> BoxFuture<'_, Result<Polled, ClientError>> {
        Box::pin(self.next_result())
    }

    async fn next_result(&mut self) -> Result<Polled, ClientError> {
        loop {
            if let Some(polled) = self.ready.pop_front() {
                return Ok(polled);
            }
            if !self.partitions.is_empty() && self.refresh.is_some_and(|at| at <= Instant::now()) {
                self.look_up_leaders().await?;
            }
            self.fetch();
            tokio::select! {
                Some(answered) = self.requests.join_next() => {
                    self.on_answer(answered.expect("a request neither panics nor is cancelled"))?;
                    self.fetch();
                }
                () = until(self.refresh), if !self.partitions.is_empty() && self.refresh.is_some() => {}
                else => std::future::pending().await,
            }
        }
    }

    async fn look_up_leaders(&mut self) -> Result<(), ClientError> {
        let names: BTreeSet<Arc<str>> = self
            .partitions
            .keys()
            .map(|partition| partition.topic.clone())
            .collect();
        let all = Vec::from_iter(names.iter().map(|it| &**it));
        for (name, topic) in names.iter().cloned().zip(self.client.topics(&all).await) {
            let topic = topic?;
            for partition in &topic.partitions {
                let key = TopicPartition::new(name.clone(), partition.partition);
                if let Some(reading) = self.partitions.get_mut(&key) {
                    reading.source = partition.leader.unwrap_or(NO_LEADER);
                }
            }
            self.topic_ids.insert(name, topic.id);
        }
        self.refresh = None;
        let (led, lost): (Vec<_>, Vec<_>) = self
            .partitions
            .iter()
            .partition(|(_, reading)| reading.source != NO_LEADER);
        match lost.first() {
            Some((partition, _)) if led.is_empty() => {
                let error =
                    ClientError::refused(partition.to_string(), ErrorCode::LeaderNotAvailable);
                self.try_again_after(error)
            }
            // Read the partitions that have a leader, and look up the others again later.
            Some(_) => {
                self.refresh = Some(Instant::now() + retry::LONGEST_PAUSE);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Schedules a retry. Returns `error` if it is not retriable or has lasted too long.
    fn try_again_after(&mut self, error: ClientError) -> Result<(), ClientError> {
        let now = Instant::now();
        let (failures, since) = self.failing.unwrap_or((0, now));
        // A broker that can still repair a batch answers KAFKA_STORAGE_ERROR.
        let may_pass =
            retry::is_temporary(&error) && error.code() != Some(ErrorCode::CorruptMessage);
        if !may_pass || now - since > self.client.options().operation_timeout {
            return Err(error);
        }
        self.failing = Some((failures + 1, since));
        self.refresh = Some(now + retry::pause(failures));
        Ok(())
    }

    /// Sends a fetch request to each leader that is not busy, unless the leaders must be looked up
    /// first.
    fn fetch(&mut self) {
        if self.failing.is_some() && self.refresh.is_some() {
            return;
        }
        let mut asked = BTreeMap::<BrokerId, Vec<(&TopicPartition, &Reading)>>::new();
        let readable = |reading: &Reading| {
            !reading.out_of_range
                && !reading.is_paused
                && reading.source != NO_LEADER
                && !self.busy.contains(&reading.source)
        };
        for (partition, reading) in self
            .partitions
            .iter()
            .filter(|(_, reading)| readable(reading))
        {
            asked
                .entry(reading.source)
                .or_default()
                .push((partition, reading));
        }
        let mut requests = Vec::new();
        for (broker, mut partitions) in asked {
            partitions.sort_by_key(|(_, reading)| reading.served);
            let wanted: Vec<_> = partitions
                .iter()
                .map(|(partition, reading)| ((*partition).clone(), reading.position))
                .collect();
            requests.push((broker, wanted));
        }
        for (broker, wanted) in requests {
            self.busy.insert(broker);
            let (client, mut options, ids) =
                (self.client.clone(), self.options, self.topic_ids.clone());
            if self.late_since.is_some() {
                options.max_wait = PATIENT_WAIT;
            }
            let (rack, asked_at) = (self.rack.clone(), Instant::now());
            self.requests.spawn(async move {
                let offsets = wanted
                    .iter()
                    .map(|(partition, at)| (partition.clone(), at.offset));
                let offsets = Vec::from_iter(offsets);
                let mut asked = BTreeMap::new();
                asked.extend(wanted);
                let answer = match fetch(&client, broker, &options, rack, &offsets, &ids).await {
                    Ok(rows) => Checked::of(&client, &asked, rows).await,
                    Err(error) => Err(error),
                };
                Answered {
                    broker,
                    asked,
                    asked_at,
                    answer,
                }
            });
        }
    }

    fn on_answer(&mut self, answered: Answered) -> Result<(), ClientError> {
        self.busy.remove(&answered.broker);
        let Checked { rows, truncated } = match answered.answer {
            Ok(checked) => checked,
            Err(error) => return self.try_again_after(error),
        };
        let (mut passing, mut late, turn) = (None, None, self.turn);
        let mut room = self.options.decoded_max_bytes;
        for (partition, data) in rows {
            let Some(reading) = self
                .partitions
                .get_mut(&partition)
                .filter(|r| answered.asked.get(&partition) == Some(&r.position))
            else {
                continue;
            };
            let offset = reading.position.offset;
            if let Some(&end) = truncated.get(&partition) {
                reading.position = end;
                self.ready.push_back(Polled::Truncated {
                    partition,
                    offset,
                    end,
                });
                continue;
            }
            match data.error_code.err() {
                None if data.preferred_read_replica.0 >= 0 => {
                    reading.source = data.preferred_read_replica.0;
                    continue;
                }
                None if room == 0 => continue,
                None => {}
                Some(ErrorCode::OffsetOutOfRange) => {
                    reading.out_of_range = true;
                    self.ready
                        .push_back(Polled::OutOfRange { partition, offset });
                    continue;
                }
                Some(code) => {
                    passing = Some(ClientError::refused(format!("fetching {partition}"), code));
                    continue;
                }
            }
            if self.has_end
                && late.is_none()
                && are_records_late(&data, offset, self.options.isolation)
            {
                late = Some(late::error(&partition, offset, &data));
            }
            if let Some(fetched) = read(&partition, offset, data, &self.options, &mut room)? {
                self.turn += 1;
                reading.served = self.turn;
                reading.position = Position {
                    offset: fetched.position,
                    epoch: fetched
                        .epochs
                        .before(fetched.position)
                        .unwrap_or(NO_LEADER_EPOCH),
                };
                self.ready.push_back(Polled::Records(fetched));
            }
        }
        if self.turn > turn {
            self.late_since = None;
        } else if let Some(error) = late {
            let since = *self.late_since.get_or_insert(answered.asked_at);
            if answered.asked_at > since + self.client.options().operation_timeout {
                return Err(error);
            }
        }
        match passing {
            Some(error) => self.try_again_after(error),
            None => {
                self.failing = None;
                Ok(())
            }
        }
    }
}

impl Polled {
    pub fn partition(&self) -> &TopicPartition {
        match self {
            Polled::Records(fetched) => &fetched.partition,
            Polled::OutOfRange { partition, .. } | Polled::Truncated { partition, .. } => partition,
        }
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
