//! The simulated cluster: nodes with their disks and clocks, the connections between them, clients
//! and faults. One seed decides everything, and one loop runs it event by event.

mod clients;
mod connections;
mod metadata;
mod processes;
mod storm;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use uuid::Uuid;

use crate::stepwise::broker::{Broker, CallId, Moment};
use crate::stepwise::controller::{ActiveController, MetadataLog};
use crate::stepwise::history::{History, Violation};
use crate::stepwise::messages::{Request, Response};
use crate::stepwise::plan::Plan;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::random::Random;
use klamm_base::time::Mono;
use klamm_controller::testing::Suspect;
use klamm_network::peer::Probe;
use klamm_protocol::peer::Purpose;

/// Microseconds since the start of the run.
type Time = u64;

const MS: Time = 1_000;
/// How long faults happen.
const FAULTS_FOR: Time = 5_000 * MS;
const STORM_FOR: Time = 60_000 * MS;
/// Clients write for a while after the last fault, so that the cluster recovers under load.
const PRODUCES_FOR: Time = 1_000 * MS;
/// Longest time until everything is in sync after the last fault.
/// The slowest followers copy one record in each round trip, about eight in a second.
const HEALED_WITHIN: Time = 30_000 * MS;
/// A caller gives up a connection that has not responded for this long.
const REQUEST_TIMEOUT: Time = 1_000 * MS;
const WALL_MS: i64 = 1_700_000_000_000;

enum Event {
    /// A request arrives at the called node.
    Call(ConnectionId, CallId, Request),
    /// A response arrives at the caller.
    Return(ConnectionId, CallId, Response),
    /// The caller notices that a connection has ended.
    Disconnected(ConnectionId),
    Tick(BrokerId, Uuid),
    /// The quorum commits the oldest proposal of this term.
    Commit(u64),
    /// A node receives the next entries of the metadata log.
    Deliver(BrokerId, Uuid),
    /// A node learns who leads the quorum.
    Learn(BrokerId, u64, Option<BrokerId>),
    Elect,
    Probed(BrokerId, Suspect, Probe),
    Produce,
    Ask,
    Start(BrokerId),
    Fault,
}

pub type ConnectionId = usize;

struct Connection {
    caller: (BrokerId, Uuid),
    called: (BrokerId, Uuid),
    purpose: Purpose,
    /// The caller still uses it.
    is_open: bool,
    /// Requests without a response at the caller, with the time of sending. A stream has one entry,
    /// with the time of its last message.
    unanswered: VecDeque<(CallId, Time)>,
    /// Requests at the called node in order, with their responses if they are ready.
    responses: VecDeque<(CallId, Option<Response>)>,
    /// When the last message of each direction arrives.
    arrivals: [Time; 2],
}

struct Node {
    id: BrokerId,
    disk: SimulatedDisk,
    broker: Option<Broker>,
    active: Option<ActiveController>,
    /// Its last AlterPartition request. It has given up the earlier ones.
    isr_call: CallId,
    /// Boots of the machine.
    boot: u64,
    /// Entries of the metadata log that the broker has read.
    delivered: usize,
    /// Entries of the metadata log on the disk.
    stored: usize,
    /// The process does nothing until then.
    paused_until: Time,
    /// Nothing is flushed until then.
    flushes_from: Time,
    /// Parts per thousand by which its clock is faster.
    clock_rate: i64,
    /// Log end offset and durable end of each partition when the process ended.
    ends: Vec<(Offset, Offset)>,
}

pub struct Cluster {
    random: Random,
    plan: Arc<Plan>,
    now: Time,
    events: BTreeMap<(Time, u64), Event>,
    next_event: u64,
    next_id: u64,
    nodes: Vec<Node>,
    connections: Vec<Connection>,
    open: BTreeMap<(BrokerId, BrokerId, Purpose), ConnectionId>,
    /// The connection of each request that is at the called node.
    calls: BTreeMap<CallId, ConnectionId>,
    /// Messages from one node to another one arrive only after this time.
    held_until: BTreeMap<(BrokerId, BrokerId), Time>,
    log: MetadataLog,
    history: History,
    is_healing: bool,
    trace: Option<Vec<String>>,
    pub acknowledged: usize,
    pub faults: usize,
}

/// What happened in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    pub acknowledged: usize,
    pub committed: usize,
    pub lost: usize,
    pub faults: usize,
    pub events: u64,
}

impl Summary {
    pub fn add(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.committed += other.committed;
        self.lost += other.lost;
        self.faults += other.faults;
        self.events += other.events;
    }
}

impl Cluster {
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut random = Random(seed);
        let plan = Arc::new(Plan::new(seed, &mut random));
        let node = |id| Node {
            id,
            disk: SimulatedDisk::default(),
            broker: None,
            active: None,
            isr_call: 0,
            boot: 0,
            delivered: 0,
            stored: 0,
            paused_until: 0,
            flushes_from: 0,
            clock_rate: random.below(200) as i64 - 100,
            ends: vec![(0, 0); plan.partitions as usize],
        };
        let nodes = (1..=plan.nodes as BrokerId).map(node).collect();
        let mut cluster = Self {
            random,
            now: 0,
            events: BTreeMap::new(),
            next_event: 0,
            next_id: 0,
            nodes,
            connections: Vec::new(),
            open: BTreeMap::new(),
            calls: BTreeMap::new(),
            held_until: BTreeMap::new(),
            log: MetadataLog::default(),
            history: History::new(plan.partitions),
            is_healing: false,
            trace: is_traced.then(Vec::new),
            acknowledged: 0,
            faults: 0,
            plan,
        };
        let plan = cluster.plan.clone();
        cluster.note(|| format!("{plan:?}"));
        for id in 1..=plan.nodes as BrokerId {
            cluster.at(0, Event::Start(id));
        }
        cluster.at(MS, Event::Elect);
        cluster.at(20 * MS, Event::Produce);
        cluster.at(20 * MS, Event::Ask);
        cluster.at(500 * MS, Event::Fault);
        cluster
    }

    /// Runs until the end, or until a promise is broken.
    pub fn run(&mut self) -> Result<Summary, Violation> {
        while let Some(((at, _), event)) = self.events.pop_first() {
            self.now = at;
            if self.now >= self.faults_until() && !self.is_healing {
                self.heal();
            }
            if self.now >= self.faults_until() + HEALED_WITHIN {
                return Err(format!("not in sync after the last fault: {}", self.lag()));
            }
            self.handle(event)?;
            if self.is_healing && self.is_in_sync() {
                self.check_equal()?;
                return Ok(Summary {
                    acknowledged: self.acknowledged,
                    committed: self.history.committed(),
                    lost: self.history.lost(),
                    faults: self.faults,
                    events: self.next_event,
                });
            }
        }
        Err("the cluster stands still".into())
    }

    fn faults_until(&self) -> Time {
        if self.plan.is_storm {
            STORM_FOR
        } else {
            FAULTS_FOR
        }
    }

    pub fn take_trace(&mut self) -> Vec<String> {
        self.trace.take().unwrap_or_default()
    }

    fn note(&mut self, text: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>7}.{:03} {}", now / MS, now % MS, text()));
        }
    }

    fn at(&mut self, time: Time, event: Event) {
        self.events.insert((time, self.next_event), event);
        self.next_event += 1;
    }

    fn after(&mut self, delay: Time, event: Event) {
        self.at(self.now + delay, event);
    }

    fn node(&mut self, id: BrokerId) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    fn is_current(&self, (id, incarnation): (BrokerId, Uuid)) -> bool {
        let broker = self.nodes[id as usize - 1].broker.as_ref();
        broker.is_some_and(|broker| broker.incarnation == incarnation)
    }

    fn moment(&self, id: BrokerId) -> Moment {
        let rate = self.nodes[id as usize - 1].clock_rate;
        let own = self.now as i64 + self.now as i64 * rate / 1000;
        Moment {
            mono: Mono::from_nanos(own as u64 * 1000),
            wall_ms: WALL_MS + own / 1000 + rate * 1000,
        }
    }

    /// The node that handles an event.
    fn receiver(&self, event: &Event) -> Option<BrokerId> {
        match event {
            Event::Call(connection, ..) => Some(self.connections[*connection].called.0),
            Event::Return(connection, ..) | Event::Disconnected(connection) => {
                Some(self.connections[*connection].caller.0)
            }
            Event::Tick(id, _)
            | Event::Deliver(id, _)
            | Event::Learn(id, ..)
            | Event::Probed(id, ..) => Some(*id),
            _ => None,
        }
    }

    /// Whether an earlier message of the same connection is due, too. A pause that was extended
    /// leaves them in another order.
    fn overtakes(&self, event: &Event) -> bool {
        let mut due = self.events.range(..(self.now + 1, 0));
        due.any(|(_, other)| match (event, other) {
            (Event::Call(connection, call, _), Event::Call(same, earlier, _))
            | (Event::Return(connection, call, _), Event::Return(same, earlier, _)) => {
                connection == same && earlier < call
            }
            _ => false,
        })
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        if let Some(id) = self.receiver(&event) {
            let paused_until = self.node(id).paused_until;
            if self.now < paused_until || self.overtakes(&event) {
                self.at(paused_until.max(self.now), event);
                return Ok(());
            }
        }
        match event {
            Event::Call(connection, call, request) => self.call(connection, call, request)?,
            Event::Return(connection, call, response) => {
                self.returned(connection, call, response)?
            }
            Event::Disconnected(connection) => {
                let Connection {
                    caller,
                    called,
                    purpose,
                    ..
                } = self.connections[connection];
                let key = (caller.0, called.0, purpose);
                if self.open.get(&key) == Some(&connection) {
                    self.open.remove(&key);
                }
                if self.is_current(caller) {
                    self.with_broker(caller.0, |broker, now, _| {
                        broker.disconnected(called.0, purpose, now);
                    })?;
                }
            }
            Event::Tick(id, incarnation) => self.tick(id, incarnation)?,
            Event::Commit(term) => self.commit(term)?,
            Event::Deliver(id, incarnation) if self.is_current((id, incarnation)) => {
                self.deliver(id)?;
            }
            Event::Deliver(..) => {}
            Event::Learn(id, term, leader) => self.learn(id, term, leader)?,
            Event::Elect => self.elect()?,
            Event::Probed(id, suspect, found) => {
                if let Some(active) = &mut self.node(id).active {
                    active.decide(move |controller, draft| {
                        controller.on_probed(draft, suspect, found)
                    });
                }
                self.with_broker(id, |_, _, _| ())?;
            }
            Event::Produce => self.produce()?,
            Event::Ask => {
                let id = self.any_node();
                let number = self.random.below(self.plan.partitions as u64) as i32;
                if let Some(broker) = &self.nodes[id as usize - 1].broker {
                    self.history.ask_end(broker, number)?;
                }
                let pause = self.random.below(60 * MS);
                self.after(pause, Event::Ask);
            }
            Event::Start(id) => self.start(id)?,
            Event::Fault if !self.is_healing && self.plan.is_storm => self.storm()?,
            Event::Fault if !self.is_healing => {
                self.disturb()?;
                let pause = self.random.below(400 * MS);
                self.after(pause, Event::Fault);
            }
            Event::Fault => {}
        }
        Ok(())
    }

    fn any_node(&mut self) -> BrokerId {
        1 + self.random.below(self.plan.nodes as u64) as BrokerId
    }
}
