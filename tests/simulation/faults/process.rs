//! The process of a node: a real [`Node`] with its own runtime and threads, on a machine that may treat it badly.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::bucket::Bucket;
use super::names::Names;
use super::plan::{Hang, Outage};
use klamm_base::config::Settings;
use klamm_base::disk::simulated::{Operation, SimulatedDisk};
use klamm_base::random::Random;
use klamm_base::time::Clock;
use klamm_network::connection::NameService;
use klamm_node::{Failure, Launch, Machine, Node};

/// Changes take up to this time, so that other events can happen meanwhile, also a crash.
const SYNC_MICROS: u64 = 3000;
const CHANGE_MICROS: u64 = 60;
/// In addition, for the records on a slow disk.
const SLOW_SYNC_TIME: Duration = Duration::from_millis(20);
/// On a slow disk, the kernel pauses a writer now and then.
const SLOW_WRITE_TIME: Duration = Duration::from_millis(60);
const SLOW_WRITE_ONE_IN: u64 = 50;
/// The time after which the system's resolver asks its second name server.
const SLOW_LOOK_UP: Duration = Duration::from_secs(5);

/// How a machine treats its process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    pub is_paused: bool,
    pub hang: Option<Hang>,
    pub is_slow: bool,
    pub has_slow_look_ups: bool,
    pub clock_error_ms: i64,
    pub outage: Option<Outage>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Starting,
    Serving,
    /// With the error message, if the node has ended by itself.
    Ended(Option<String>),
}

pub struct Process {
    id: klamm_simulator::Process,
    gate: Arc<Gate>,
    terminate: Option<oneshot::Sender<()>>,
}

impl Process {
    pub fn start(
        id: klamm_simulator::Process,
        settings: Settings,
        disk: &SimulatedDisk,
        bucket: &Bucket,
        names: Arc<Names>,
        boot_id: String,
        conditions: Conditions,
    ) -> Self {
        let gate = Arc::new(Gate {
            conditions: Mutex::new(conditions),
            changed: Condvar::new(),
            state: Mutex::new(State::Starting),
        });
        let [for_disk, for_store, own] = [(); 3].map(|()| gate.clone());
        let undelayed = disk.clone();
        let machine = Machine {
            disk: Arc::new(disk.with_delay(move |change, path| {
                for_disk.delay(change, path);
                undelayed.set_now(Clock::system().wall_ms());
            })),
            clock: Clock::system(),
            boot_id,
            names: Arc::new(NameServer {
                names,
                gate: gate.clone(),
            }),
            store: Some(bucket.store(move || for_store.conditions.lock().unwrap().outage)),
        };
        let (terminate, signal) = oneshot::channel();
        id.set_wall_clock_error(conditions.clock_error_ms);
        id.start(move || {
            let runtime = klamm_base::tasks::workers::runtime_for(2)
                .build()
                .expect("a runtime");
            let error = runtime.block_on(run(machine, settings, signal, &own));
            runtime.shutdown_background();
            own.report(State::Ended(error));
        });
        Self {
            id,
            gate,
            terminate: Some(terminate),
        }
    }

    pub fn state(&self) -> State {
        self.gate.state.lock().unwrap().clone()
    }

    pub fn set(&self, conditions: Conditions) {
        self.id.set_paused(conditions.is_paused);
        self.id.set_wall_clock_error(conditions.clock_error_ms);
        *self.gate.conditions.lock().unwrap() = conditions;
        self.gate.changed.notify_all();
    }

    pub fn terminate(&mut self) {
        self.terminate = None;
    }

    pub fn is_stopping(&self) -> bool {
        self.terminate.is_none()
    }

    pub fn kill(self) {
        self.id.kill();
    }
}

fn is_metadata(path: &Path) -> bool {
    path.iter().any(|name| name == "metadata")
}

/// Does what `klamm serve` does. Returns its error message.
async fn run(
    machine: Machine,
    settings: Settings,
    mut signal: oneshot::Receiver<()>,
    gate: &Gate,
) -> Option<String> {
    let launch = Launch::new(machine, settings);
    let mut starting = Node::launch(launch).boxed_local();
    loop {
        let mut node = tokio::select! {
            started = starting => match started {
                Ok(node) => node,
                Err(error) => return Some(error.to_string()),
            },
            _ = &mut signal => return None,
        };
        create_journal(&node);
        gate.report(State::Serving);
        let failure = tokio::select! {
            _ = &mut signal => {
                node.stop().await;
                return None;
            }
            failure = node.failed() => failure,
        };
        if !matches!(failure, Failure::Recalled) {
            node.stop().await;
            return Some(failure.to_string());
        }
        gate.report(State::Starting);
        starting = node.rejoin().boxed_local();
    }
}

/// A node creates its journal only under more load than a run has.
fn create_journal(node: &Node) {
    let bytes = node.broker().config().log_upkeep.journal_bytes;
    node.broker().replicas.logs.create_journals(bytes as u64);
}

struct NameServer {
    names: Arc<Names>,
    gate: Arc<Gate>,
}

impl NameService for NameServer {
    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let conditions = self.gate.conditions.lock().unwrap();
        drop(
            self.gate
                .changed
                .wait_timeout_while(conditions, SLOW_LOOK_UP, |it| it.has_slow_look_ups),
        );
        Ok(vec![self.names.ip_for_nodes(host)?])
    }
}

/// Where the threads of a process wait for their machine. A lock of parking_lot could pass to a killed thread.
struct Gate {
    conditions: Mutex<Conditions>,
    changed: Condvar,
    state: Mutex<State>,
}

impl Gate {
    fn report(&self, state: State) {
        *self.state.lock().unwrap() = state;
    }

    /// Returns when the disk makes the change.
    fn delay(&self, change: Operation, path: &Path) {
        let is_sync = matches!(change, Operation::Sync | Operation::SyncDir);
        let mut random = Random(klamm_simulator::elapsed().as_micros() as u64);
        thread::sleep(Duration::from_micros(random.below(if is_sync {
            SYNC_MICROS
        } else {
            CHANGE_MICROS
        })));
        let hangs = |conditions: &mut Conditions| match conditions.hang {
            Some(Hang::Changes) => true,
            Some(Hang::Syncs) => is_sync,
            Some(Hang::RecordSyncs) => is_sync && !is_metadata(path),
            None => false,
        };
        let conditions = *self
            .changed
            .wait_while(self.conditions.lock().unwrap(), hangs)
            .unwrap();
        if conditions.is_slow && !is_metadata(path) {
            if change == Operation::Sync {
                thread::sleep(SLOW_SYNC_TIME);
            } else if change == Operation::Write && random.chance(SLOW_WRITE_ONE_IN) {
                thread::sleep(SLOW_WRITE_TIME);
            }
        }
    }
}
