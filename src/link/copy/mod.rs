//! Copies the mirror partitions of one link that this node leads. One task holds their state, and waits for
//! all its requests at once.
//!
//! ```text
//! load the last batch → find the source's leader → fetch and append ⇄ wait for the followers
//!        ↑                       ↑                    ├→ list offsets, after OFFSET_OUT_OF_RANGE
//!        └────────── rest ───────┴────────────────────┴→ skip deleted records, with the controller
//! ```
//!
//! Invariant: a partition is in one queue, request or session at a time. A new leader epoch gives it a new
//! [`Key`], so the results of earlier requests do not find it.

mod cursor;
mod deletions;
mod expected;
mod fetching;
mod lookups;
mod pace;
mod report;
mod session;
mod skips;
mod stops;
mod trouble;
mod writers;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};

use self::cursor::Cursor;
pub(crate) use self::fetching::OLDEST_FETCH;
use self::fetching::SourceBroker;
use self::lookups::Lookups;
use self::pace::{Forecast, Pace, Window};
pub(crate) use self::report::CopyReport;
pub(crate) use self::skips::Skips;
use self::trouble::{Stop, Trouble};
pub(crate) use self::writers::{Ends, Writer};
use crate::{Links, Running};
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::links::{MirrorTopic, StoredStop};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::time::Mono;
use klamm_replica::partition::Partition;

const TICK: Duration = Duration::from_millis(500);
/// Shortest time between two looks at the metadata, each of which visits all mirror topics.
const METADATA_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Key(u64);

/// A mirror partition that this node leads.
struct Led {
    name: TopicPartition,
    topic_id: TopicId,
    leader_epoch: LeaderEpoch,
    mirror: Arc<MirrorTopic>,
    /// `None` until its log was read.
    log: Option<LedLog>,
    /// The broker of the source in whose session it is, or waits to be.
    source: Option<BrokerId>,
    /// The source's end, for the time without a log.
    listed_end: Option<Offset>,
    trouble: Trouble,
    /// What this leader and earlier ones have found. An equal batch ends a divergence.
    earlier_stop: StoredStop,
    /// When this node began to copy it.
    since_ms: TimestampMs,
}

struct LedLog {
    partition: Arc<Partition>,
    led_since: LeaderEpoch,
    /// All records below this offset are deleted.
    start: Offset,
    /// A later start of the source, and when it was seen. See [`deletions`].
    next_start: Option<(Offset, Mono)>,
    cursor: Cursor,
    window: Window,
}

pub(crate) enum Question {
    Report(oneshot::Sender<CopyReport>),
    Write(Writer),
    /// The source has stored the batches of a writer.
    Hurry(Ends, oneshot::Sender<()>),
}

/// What the task does with the result of a request.
type Continuation = Box<dyn FnOnce(&mut Copier) + Send>;

struct Copier {
    links: Arc<Links>,
    running: Arc<Running>,
    next_key: u64,
    led: HashMap<Key, Led>,
    /// The metadata that `led` was made from.
    topics: HashMap<TopicId, (Arc<TopicImage>, HashMap<i32, Key>)>,
    lookups: Lookups,
    resting: BTreeSet<(Mono, Key)>,
    brokers: HashMap<BrokerId, SourceBroker>,
    /// How long the next fetch from each broker may take, judging by the last one.
    fetch_delays: HashMap<BrokerId, Duration>,
    requests: FuturesUnordered<BoxFuture<'static, Continuation>>,
    pace: Pace,
    forecast: Forecast,
    /// The number of partitions in the last value of the forecast.
    measured: usize,
    copied_bytes: i64,
    is_storing_stops: bool,
    is_asking_for_commits: bool,
    /// When to list the source's ends again.
    next_listing: Mono,
    writers: Vec<Writer>,
    /// The ends of forwarded batches, and until when they count.
    awaited: HashMap<(TopicId, i32), (Offset, Mono)>,
}

pub(crate) async fn run(links: Arc<Links>, running: Arc<Running>) {
    let (questions, mut asked) = mpsc::channel(16);
    *running.questions.lock() = Some(questions);
    let broker = links.broker.clone();
    let mut copier = Copier {
        links,
        running,
        next_key: 0,
        led: HashMap::new(),
        topics: HashMap::new(),
        lookups: Lookups::default(),
        resting: BTreeSet::new(),
        brokers: HashMap::new(),
        fetch_delays: HashMap::new(),
        requests: FuturesUnordered::new(),
        pace: Pace::default(),
        forecast: Forecast::default(),
        measured: 0,
        copied_bytes: 0,
        is_storing_stops: false,
        is_asking_for_commits: false,
        next_listing: Mono::ZERO,
        writers: Vec::new(),
        awaited: HashMap::new(),
    };
    let newer_than = |seen: Offset| {
        let broker = &broker;
        Box::pin(async move {
            tokio::time::sleep(METADATA_PAUSE).await;
            broker
                .metadata
                .wait_until(|image| image.offset() != seen)
                .await
        })
    };
    let (mut changed, mut next_tick) = (newer_than(-1), Mono::ZERO);
    loop {
        let now = broker.clock.mono();
        if next_tick <= now {
            copier.tick(now);
            next_tick = now + TICK;
        }
        let wake_at = copier
            .start_requests(now)
            .min(copier.admit_writers(now))
            .min(next_tick);
        tokio::select! {
            Some(continuation) = copier.requests.next() => {
                // A stop ends this task only when it waits, and a paused link must not append.
                if copier.running.stop.is_cancelled() {
                    return;
                }
                continuation(&mut copier);
            }
            image = &mut changed => {
                copier.follow(&image);
                changed = newer_than(image.offset());
            }
            Some(question) = asked.recv() => match question {
                Question::Report(reply) => drop(reply.send(copier.report())),
                Question::Write(writer) => copier.writers.push(writer),
                Question::Hurry(ends, reply) => {
                    copier.hurry_to(ends, broker.clock.mono());
                    let _ = reply.send(());
                }
            },
            () = broker.clock.sleep_until(Some(wake_at)) => {}
        }
    }
}

impl Copier {
    /// Takes the partitions that this node leads now.
    fn follow(&mut self, image: &MetadataImage) {
        let (name, own) = (self.running.name.clone(), self.links.broker.id);
        let mut before = std::mem::take(&mut self.topics);
        let mut leaders = HashSet::new();
        let mirrors = image
            .topics_of_link(&name)
            .filter(|(_, it)| !it.is_promoted());
        let mut changed = Vec::new();
        for (topic, mirror) in mirrors {
            if self.running.link.rate > 0 {
                leaders.extend(topic.partitions.iter().map(|it| it.leader));
            }
            match before.remove(&topic.id) {
                Some(known) if Arc::ptr_eq(&known.0, topic) => {
                    drop(self.topics.insert(topic.id, known))
                }
                known => changed.push((topic, mirror, known.map(|it| it.1).unwrap_or_default())),
            }
        }
        // First, because a new topic may have the name of one of these.
        for key in before
            .into_values()
            .flat_map(|(_, keys)| keys.into_values())
        {
            self.drop_partition(key);
        }
        for (topic, mirror, mut keys) in changed {
            for (number, registration) in topic.iter() {
                let epoch = (registration.leader == own).then_some(registration.leader_epoch);
                if epoch == keys.get(&number).map(|key| self.led[key].leader_epoch) {
                    continue;
                }
                if let Some(key) = keys.remove(&number) {
                    self.drop_partition(key);
                }
                keys.extend(
                    epoch.map(|epoch| (number, self.add_partition(topic, mirror, number, epoch))),
                );
            }
            self.topics.insert(topic.id, (topic.clone(), keys));
        }
        self.pace.set_rate(self.running.link.rate, leaders.len());
    }

    fn add_partition(
        &mut self,
        topic: &TopicImage,
        mirror: &Arc<MirrorTopic>,
        number: i32,
        leader_epoch: LeaderEpoch,
    ) -> Key {
        let key = self.new_key();
        let led = Led {
            name: TopicPartition::new(topic.name.clone(), number),
            topic_id: topic.id,
            leader_epoch,
            mirror: mirror.clone(),
            log: None,
            source: None,
            listed_end: None,
            trouble: Trouble::default(),
            earlier_stop: mirror.stop_of(number),
            since_ms: self.links.broker.record_time(),
        };
        self.led.insert(key, led);
        self.lookups.load(key);
        key
    }

    fn new_key(&mut self) -> Key {
        self.next_key += 1;
        Key(self.next_key)
    }

    fn drop_partition(&mut self, key: Key) {
        self.leave_session(key);
        self.led.remove(&key);
    }

    /// Returns when it must be called again.
    fn start_requests(&mut self, now: Mono) -> Mono {
        while let Some(&(_, key)) = self.resting.first().filter(|(until, _)| *until <= now) {
            self.resting.pop_first();
            match self.led.get(&key).map(|led| led.log.is_some()) {
                Some(true) => self.lookups.find_leader(key),
                Some(false) => self.lookups.load(key),
                None => {}
            }
        }
        let rested = self.resting.first().map_or(Mono::MAX, |(until, _)| *until);
        self.start_lookups(now)
            .min(self.start_fetches(now))
            .min(rested)
    }

    fn request<T: Send + 'static>(
        &mut self,
        request: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        self.requests.push(Box::pin(async move {
            let result = request.await;
            Box::new(move |copier: &mut Self| then(copier, result)) as Continuation
        }));
    }

    /// Pauses a partition for a reason that usually passes.
    fn wait(&mut self, key: Key, reason: impl ToString) {
        self.rest(key, |trouble, now| trouble.wait(reason.to_string(), now));
    }

    fn stop(&mut self, key: Key, reason: Stop) {
        self.rest(key, |trouble, now| trouble.stop(reason, now));
        if let Some(led) = self.led.get_mut(&key) {
            led.earlier_stop.missed_tombstones |= led.trouble.has_missed_tombstones();
        }
    }

    /// Pauses a partition whose log may have changed.
    fn reload(&mut self, key: Key, reason: impl ToString) {
        self.wait(key, reason);
        if let Some(led) = self.led.get_mut(&key) {
            led.log = None;
        }
    }

    fn rest(&mut self, key: Key, until: impl FnOnce(&mut Trouble, Mono) -> Mono) {
        self.leave_session(key);
        let now = self.links.broker.clock.mono();
        if let Some(led) = self.led.get_mut(&key) {
            self.resting.insert((until(&mut led.trouble, now), key));
        }
    }
}
