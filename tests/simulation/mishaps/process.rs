//! Simulates the process of a node: a real [`Node`] with its own runtime and threads.
//!
//! Threads cannot be stopped from outside. A paused node's threads wait at their next use of the
//! clock or the disk. A killed node has already lost its links, its disk and its store ([`super::machine`]), so
//! it ends in the ordinary way without any effect.

use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{oneshot, watch};

use super::bucket::Bucket;
use super::names::Names;
use super::plan::{Hang, Outage};
use klamm_base::config::Settings;
use klamm_base::disk::simulated::{Operation, SimulatedDisk};
use klamm_base::time::Clock;
use klamm_network::connection::NameService;
use klamm_node::{Failure, Launch, Machine, Node};

/// Syncs take time, so that other events can happen meanwhile.
const SYNC_TIME: Duration = Duration::from_millis(1);
/// In addition, for the records on a slow disk.
const SLOW_SYNC_TIME: Duration = Duration::from_millis(20);
/// On a slow disk, the kernel pauses a writer now and then.
const SLOW_WRITE_TIME: Duration = Duration::from_millis(60);
const SLOW_WRITE_EVERY: u32 = 50;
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Terminate,
    Kill,
}

pub struct Process {
    gate: Arc<Gate>,
    signal: Option<oneshot::Sender<Signal>>,
    pub state: watch::Receiver<State>,
}

impl Process {
    pub fn start(
        name: String,
        settings: Settings,
        disk: &SimulatedDisk,
        bucket: &Bucket,
        names: Arc<Names>,
        boot_id: String,
        conditions: Conditions,
    ) -> Self {
        let gate = Arc::new(Gate {
            name,
            conditions: Mutex::new(conditions),
            changed: Condvar::new(),
            controllers: watch::Sender::new(0),
        });
        let (for_disk, for_clock, own) = (gate.clone(), gate.clone(), gate.clone());
        let for_store = gate.clone();
        let writes = AtomicU32::new(0);
        let machine = Machine {
            disk: Arc::new(disk.with_delay(move |change, path| {
                if change == Operation::Sync {
                    thread::sleep(SYNC_TIME);
                }
                let conditions = for_disk.pass(Some((change, path)));
                if conditions.is_slow && !is_metadata(path) {
                    if change == Operation::Sync {
                        thread::sleep(SLOW_SYNC_TIME);
                    } else if change == Operation::Write
                        && writes
                            .fetch_add(1, Relaxed)
                            .is_multiple_of(SLOW_WRITE_EVERY)
                    {
                        thread::sleep(SLOW_WRITE_TIME);
                    }
                }
            })),
            clock: Clock::disturbed(move || for_clock.pass(None).clock_error_ms),
            boot_id,
            names: Arc::new(NameServer {
                names,
                gate: gate.clone(),
            }),
            store: Some(bucket.store(move || for_store.conditions.lock().outage)),
        };
        let (signal, signalled) = oneshot::channel();
        let (report, state) = watch::channel(State::Starting);
        thread::spawn(move || {
            own.adopt_thread();
            let for_threads = own.clone();
            let runtime = klamm_base::tasks::workers::runtime_for(2)
                .on_thread_start(move || for_threads.adopt_thread())
                .build()
                .expect("a runtime");
            let error = runtime.block_on(run(machine, settings, signalled, &report));
            // The controller has a runtime of its own, and ends soon after an interrupted start. It
            // must not use the links of the next process.
            let mut controllers = own.controllers.subscribe();
            let _ = runtime.block_on(controllers.wait_for(|running| *running == 0));
            runtime.shutdown_background();
            report.send_replace(State::Ended(error));
        });
        Self {
            gate,
            signal: Some(signal),
            state,
        }
    }

    pub fn set(&self, conditions: Conditions) {
        *self.gate.conditions.lock() = conditions;
        self.gate.changed.notify_all();
    }

    /// Only the first signal counts.
    pub fn send(&mut self, signal: Signal) {
        if let Some(sender) = self.signal.take() {
            let _ = sender.send(signal);
        }
    }
}

fn is_metadata(path: &Path) -> bool {
    path.iter().any(|name| name == "metadata")
}

/// Does what `klamm serve` does. Returns its error message.
async fn run(
    machine: Machine,
    settings: Settings,
    mut signal: oneshot::Receiver<Signal>,
    report: &watch::Sender<State>,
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
        report.send_replace(State::Serving);
        let failure = tokio::select! {
            signal = &mut signal => {
                match signal {
                    Ok(Signal::Terminate) => node.stop().await,
                    _ => node.stop_or_cut_off(async {}).await,
                }
                return None;
            }
            failure = node.failed() => failure,
        };
        if !matches!(failure, Failure::Recalled) {
            node.stop().await;
            return Some(failure.to_string());
        }
        report.send_replace(State::Starting);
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
        let Gate {
            conditions,
            changed,
            ..
        } = &*self.gate;
        changed.wait_while_for(
            &mut conditions.lock(),
            |it| it.has_slow_look_ups,
            SLOW_LOOK_UP,
        );
        Ok(vec![self.names.ip_for_nodes(host)?])
    }
}

/// Where the threads of a process wait while it is paused or its disk hangs.
struct Gate {
    name: String,
    conditions: Mutex<Conditions>,
    changed: Condvar,
    /// The number of running threads of the controller.
    controllers: watch::Sender<usize>,
}

impl Gate {
    fn pass(self: &Arc<Self>, change: Option<(Operation, &Path)>) -> Conditions {
        self.adopt_thread();
        let is_closed = |conditions: &mut Conditions| match (conditions.hang, change) {
            (Some(Hang::Changes), Some(_)) => true,
            (Some(hang), Some((Operation::Sync | Operation::SyncDir, path))) => {
                hang == Hang::Syncs || !is_metadata(path) || conditions.is_paused
            }
            _ => conditions.is_paused,
        };
        let mut conditions = self.conditions.lock();
        self.changed.wait_while(&mut conditions, is_closed);
        *conditions
    }

    fn adopt_thread(self: &Arc<Self>) {
        // Fails while the thread ends.
        let _ = OWNER.try_with(|owner| {
            owner.borrow_mut().get_or_insert_with(|| {
                let is_controller = thread::current().name() == Some("controller");
                self.controllers
                    .send_modify(|running| *running += usize::from(is_controller));
                Owner {
                    gate: self.clone(),
                    is_controller,
                }
            });
        });
    }
}

/// The process that a thread belongs to.
struct Owner {
    gate: Arc<Gate>,
    is_controller: bool,
}

impl Drop for Owner {
    fn drop(&mut self) {
        let controllers = &self.gate.controllers;
        controllers.send_modify(|running| *running -= usize::from(self.is_controller));
    }
}

thread_local! {
    static OWNER: RefCell<Option<Owner>> = const { RefCell::new(None) };
}

/// The name of the process of this thread, for the log.
pub fn current_name() -> Option<String> {
    let name = |owner: &RefCell<Option<Owner>>| Some(owner.borrow().as_ref()?.gate.name.clone());
    OWNER.try_with(name).ok()?
}
