//! A stream between a leader and a follower with real logs, in simulated time. Both sides act only on the
//! signals and deadlines that their tasks wait for.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::fetcher::{FetchOptions, FetcherKey, SharedFetcher, Work, perform};
use crate::manager::ReplicaManager;
use crate::sender::{Read, Senders, SharedSender};
use crate::testing::{NOW, OWN, flushed_position, follower};
use klamm_base::time::Mono;
use klamm_protocol::replication::{ToFollower, ToLeader};

/// The fetcher that copies from the broker under test.
pub const FETCHER: FetcherKey = FetcherKey {
    leader: OWN,
    is_durable: false,
    number: 0,
};

pub struct Link {
    pub senders: Senders,
    pub sender: SharedSender,
    fetcher: Arc<SharedFetcher>,
    options: FetchOptions,
    /// In each direction.
    pub delay: Duration,
    /// Bytes of records that reach the follower in a second.
    pub capacity: u64,
    /// The records that were sent so far occupy the link until then.
    busy_until: Mono,
    to_leader: VecDeque<(Mono, ToLeader)>,
    to_follower: VecDeque<(Mono, ToFollower)>,
    /// The writes of these partitions do not end.
    pub hung: Vec<i32>,
    pub unfinished: Vec<Work>,
    /// The follower has something new to tell.
    pub has_news: bool,
    /// Times that one of the two sides was woken.
    pub wake_ups: usize,
    /// Bytes of records that were sent, by partition.
    pub sent: Vec<usize>,
    /// The most bytes of records that were queued at once.
    pub largest_round: usize,
    /// The partition of each number.
    started: Vec<i32>,
}

impl Link {
    pub fn open(fetcher: Arc<SharedFetcher>, options: FetchOptions) -> Self {
        let open = fetcher.lock().open_stream(&options, FETCHER);
        let senders = Senders::default();
        Self {
            sender: senders.open(2, &open),
            senders,
            fetcher,
            options,
            delay: Duration::ZERO,
            capacity: u64::MAX,
            busy_until: Mono::ZERO,
            to_leader: VecDeque::new(),
            to_follower: VecDeque::new(),
            hung: Vec::new(),
            unfinished: Vec::new(),
            has_news: true,
            wake_ups: 0,
            sent: vec![0; 100],
            largest_round: 0,
            started: Vec::new(),
        }
    }

    /// How often a partition was started.
    pub fn starts(&self, partition: i32) -> usize {
        self.started.iter().filter(|it| **it == partition).count()
    }

    pub fn lead(&mut self, leader: &ReplicaManager, now: Mono) {
        let mut sender = self.sender.lock();
        let mut is_woken = sender.signal.take() || sender.next_deadline() <= now;
        while let Some((_, message)) = self.to_leader.pop_front_if(|(at, _)| *at <= now) {
            sender.receive(message);
            is_woken = true;
        }
        self.wake_ups += usize::from(is_woken);
        while std::mem::take(&mut is_woken) {
            let mut round = sender.read(leader, follower(2), true, now).unwrap();
            is_woken = !round.cold.is_empty();
            let loaded = round.cold.into_iter().map(Read::load).collect();
            round.messages.extend(sender.loaded(loaded));
            let before: usize = self.sent.iter().sum();
            for message in round.messages {
                self.busy_until = self.busy_until.max(now);
                if let ToFollower::Part(part) = &message {
                    let bytes = part.content.bytes();
                    self.sent[self.started[part.number as usize] as usize] += bytes;
                    let micros = bytes as u64 * 1_000_000 / self.capacity;
                    self.busy_until = self.busy_until + Duration::from_micros(micros);
                }
                let arrival = self.busy_until + self.delay;
                self.to_follower.push_back((arrival, message));
            }
            let bytes = self.sent.iter().sum::<usize>() - before;
            self.largest_round = self.largest_round.max(bytes);
        }
    }

    pub fn follow(&mut self, replicas: &ReplicaManager, now: Mono) {
        let mut fetcher = self.fetcher.lock();
        self.has_news |= fetcher.next_deadline().is_some_and(|at| at <= now);
        while let Some((_, message)) = self.to_follower.pop_front_if(|(at, _)| *at <= now) {
            fetcher.received(message);
            self.has_news = true;
        }
        self.wake_ups += usize::from(self.has_news);
        while std::mem::take(&mut self.has_news) {
            let position =
                |id: &(_, i32), epoch| flushed_position(&*replicas.partition("t", id.1)?, epoch);
            for message in fetcher.next_messages(&self.options, now, position) {
                if let ToLeader::Start { partition, .. } = message {
                    self.started.push(partition);
                }
                self.to_leader.push_back((now + self.delay, message));
            }
            self.unfinished.extend(fetcher.take_work(now));
            let ends = |work: &mut Work| !self.hung.contains(&work.partition.1);
            let work: Vec<Work> = self.unfinished.extract_if(.., ends).collect();
            self.has_news = !work.is_empty();
            fetcher.performed(perform(replicas, work, NOW), now);
        }
    }
}
