//! A cluster with its clients, and the steps that a plan takes on it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;
use tracing::info;

use super::backup;
use super::clients::admin::Assignment;
use super::clients::{Clients, admin, groups, records, status};
use super::cluster::Cluster;
use super::history::{DAY, Event, Loss, Span, Time};
use super::inspection::{Topics, inspect};
use super::machine::Machine;
use super::network::Scope;
use super::plan::{Nth, Partition, Plan, Step, Target, Topic};
use super::process::State;
use super::wire::{Failure, partition_in, topic_in};
use klamm_base::disk::simulated::{Crash, SimulatedDisk};
use klamm_base::ids::BrokerId;
use klamm_base::random::Random;
use klamm_tier::format::names::Folder;

const SECTOR: usize = 512;
const LATE_REQUESTS: Duration = Duration::from_millis(500);
/// The longest wait of [`Step::AwaitMoves`].
const MOVES_TIMEOUT: Duration = Duration::from_secs(4);
/// Short, so that the next step comes right after the last move.
const MOVES_INTERVAL: Duration = Duration::from_millis(10);
/// Of [`Step::WatchCopies`]. It is several sessions long.
const COPIES_TIME: Duration = Duration::from_secs(12);
const COPIES_INTERVAL: Duration = Duration::from_millis(50);

pub struct Site {
    pub cluster: Cluster,
    /// `None` while the cluster has only mirrors.
    pub clients: Option<Clients>,
    random: Random,
    /// The machine that the steps call 0.
    first: usize,
    snapshots: BTreeMap<usize, (Time, SimulatedDisk)>,
    /// After the last `Heal` or `AwaitMoves`.
    assignment: Assignment,
    /// A node has stopped since the last `Heal`.
    has_stopped: bool,
}

impl Site {
    pub fn new(cluster: Cluster) -> Self {
        Self {
            random: Random(cluster.plan.seed),
            cluster,
            clients: None,
            first: 0,
            snapshots: BTreeMap::new(),
            assignment: Assignment::new(),
            has_stopped: false,
        }
    }

    /// Stops the clients, and reads every replica.
    pub async fn inspect(&mut self, topics: Topics<'_>) -> Result<(), String> {
        self.clients = None;
        let nodes = self.cluster.nodes();
        let Cluster {
            plan,
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        inspect(plan, operator, time_limit, &nodes, topics).await
    }

    /// Starts the nodes and the clients.
    pub async fn create(&mut self) -> Result<(), String> {
        self.cluster.start_all().await?;
        let Cluster {
            plan,
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        let create = async || admin::create_topics(operator, plan).await;
        time_limit.until("topics are created", create).await?;
        self.start_clients().await
    }

    pub async fn start_clients(&mut self) -> Result<(), String> {
        let Cluster { plan, operator, .. } = &mut self.cluster;
        operator.wire.refresh().await;
        let (view, recorder) = (&operator.wire.view, &operator.recorder);
        self.clients = Some(Clients::start(plan, view, recorder));
        // The first requests create the topics of the coordinators.
        self.serve().await?;
        self.heal().await
    }

    pub fn now(&self) -> Time {
        self.cluster.operator.recorder.now()
    }

    fn index(&self, nth: Nth) -> usize {
        (self.first + nth) % self.cluster.machines.len()
    }

    fn id(&self, nth: Nth) -> BrokerId {
        self.cluster.machines[self.index(nth)].id()
    }

    /// The ids of all nodes, beginning with this one.
    fn ids_from(&self, nth: Nth) -> Vec<BrokerId> {
        let all = nth..nth + self.cluster.machines.len();
        all.map(|n| self.id(n)).collect()
    }

    fn machine(&mut self, nth: Nth) -> &mut Machine {
        let n = self.index(nth);
        &mut self.cluster.machines[n]
    }

    fn harm(&self, nth: Nth, loss: Loss) {
        self.cluster.record(Event::Harm(self.id(nth), loss));
    }

    /// `klamm cluster status --can-stop` would not permit a second stop, so that counts as a failure.
    fn note_failure(&mut self, step: Step) {
        let is_second_stop =
            matches!(step, Step::Stop(_)) && std::mem::replace(&mut self.has_stopped, true);
        if is_second_stop || !step.is_planned() {
            let failure = Span::begun(self.now());
            self.cluster
                .operator
                .recorder
                .history()
                .failures
                .push(failure);
        }
    }

    pub async fn take(&mut self, step: Step) -> Result<(), String> {
        let mut random = Random(self.random.number());
        self.note_failure(step);
        match step {
            Step::Aim(target) => {
                self.first = self.find(target).await? as usize - 1;
                info!("0 is node {}", self.first + 1);
            }
            Step::Wait(ms) => sleep(Duration::from_millis(ms)).await,
            Step::Linger(seconds) => self.linger(Duration::from_secs(seconds)).await,
            Step::AwaitUpkeep(ms) => {
                sleep(Duration::from_millis(ms)).await;
                self.linger(Duration::from_millis(self.cluster.plan.interval(ms) - ms))
                    .await;
            }
            Step::SkipDays(days) => {
                self.cluster.time_limit.skip(DAY * days);
                self.cluster.operator.recorder.history().skipped_to = self.now();
            }
            Step::FallBehind => self.fall_behind().await,
            Step::Expire => self.await_expiry().await?,
            Step::Serve | Step::ServeOrStall | Step::ServeWithoutStore
                if self.cluster.mistakes.are_pending() => {}
            Step::Serve => self.serve().await?,
            Step::Stall | Step::ServeOrStall => self.observe(step == Step::Stall).await?,
            Step::Heal => self.heal().await?,
            Step::WriteBack => {
                self.cluster.record(Event::WrittenBack);
                self.cluster.machines.iter().for_each(Machine::write_back);
            }
            Step::Start(n) if self.machine(n).is_lost => {}
            Step::Start(n) => self.cluster.start(self.index(n)),
            Step::Stop(n) => self.cluster.stop(self.index(n)).await?,
            Step::Terminate(n) => _ = self.machine(n).terminate(),
            Step::Kill(n) => self.machine(n).kill(),
            Step::Pause(n) => self.machine(n).change(|it| it.is_paused = true),
            Step::Resume(n) => self.machine(n).change(|it| it.is_paused = false),
            Step::PowerOff(n) => {
                self.machine(n).power_off(&mut random);
                self.harm(n, Loss::Unflushed);
            }
            Step::Remount(n) => {
                self.machine(n).remount(&mut random);
                self.harm(n, Loss::Unflushed);
            }
            Step::Lose(n) => {
                self.machine(n).power_off(&mut random);
                self.machine(n).is_lost = true;
                self.harm(n, Loss::Anything);
            }
            Step::FailWriteBack(n) => {
                self.machine(n).disk.fail_write_back();
                self.machine(n).has_lost_writes = true;
                self.harm(n, Loss::Unflushed);
            }
            Step::Wipe(n) => {
                self.machine(n).wipe();
                self.harm(n, Loss::Anything);
            }
            Step::Fill(n, free) => {
                let disk = &self.machine(n).disk;
                disk.set_capacity(Some(disk.used() + free));
            }
            Step::Hang(n, hang) => self.machine(n).change(|it| it.hang = Some(hang)),
            Step::SlowDown(n) => self.machine(n).change(|it| it.is_slow = true),
            Step::FailLogDir(n, position) => self.machine(n).fail_log_dir(position),
            Step::WipeLogDir(n) => {
                self.machine(n).kill();
                self.machine(n).wipe_log_dir();
                self.harm(n, Loss::Anything);
            }
            Step::Lengthen(topic) => {
                let Cluster {
                    operator,
                    time_limit,
                    ..
                } = &mut self.cluster;
                let lengthen = async || {
                    let result = records::lengthen(operator, Partition(topic, 0)).await;
                    operator.refreshing(result).await
                };
                time_limit.until("the segment grows", lengthen).await?;
            }
            Step::ZeroSector(n, topic) => {
                self.machine(n).damage(topic, random.number(), |bytes| {
                    // Half of the time among the first records, which are those of the workloads.
                    let sectors = bytes.len().div_ceil(SECTOR).max(1) as u64;
                    let among = random.pick(&[sectors, sectors.min(6)]);
                    let first = random.below(among) as usize * SECTOR;
                    (bytes.iter_mut().skip(first).take(SECTOR)).for_each(|byte| *byte = 0);
                });
                self.harm(n, Loss::Unnoticed);
            }
            Step::Damage(n, topic) => {
                self.machine(n).damage(topic, random.number(), |bytes| {
                    if let Some(at) = random.number().checked_rem(bytes.len() as u64) {
                        bytes[at as usize] ^= 0x55;
                    }
                });
                self.harm(n, Loss::Unnoticed);
            }
            Step::Shorten(n, topic) => {
                self.machine(n).kill();
                let shorten = |bytes: &mut Vec<u8>| bytes.truncate(bytes.len() / 2);
                self.machine(n).damage(topic, random.number(), shorten);
                self.harm(n, Loss::Anything);
            }
            Step::DeleteDirectory(n, topic) => {
                self.machine(n).kill();
                self.machine(n).delete_directory(topic);
                self.harm(n, Loss::Anything);
            }
            Step::Snapshot(n) => {
                let (taken, disk) = (self.now(), self.machine(n).disk.copy());
                let seed = random.number();
                disk.crash(Crash::Power { seed });
                self.snapshots.insert(self.index(n), (taken, disk));
            }
            Step::RollBack(n) => {
                self.machine(n).kill();
                self.machine(n).disk = self.restore(n);
                self.machine(n).was_set_back = true;
                self.cluster.may_lack_metadata = true;
            }
            Step::StartCopy(n) => {
                let mut copy = Machine::new(-self.id(n), &self.cluster.network);
                copy.disk = self.restore(n);
                let settings = self.cluster.settings_of(&copy);
                copy.start(&settings, &self.cluster.bucket);
                self.cluster.copies.push(copy);
            }
            Step::WatchCopies => self.watch_copies().await?,
            Step::SetClock(n, days) => {
                let machine = self.machine(n);
                machine.change(|it| it.clock_error_ms = days * DAY.as_millis() as i64);
            }
            Step::Misconfigure(n) => self.machine(n).settings = vec!["log.retention.ms=1".into()],
            Step::Cut(from, to) => self.cluster.network.cut(self.id(from), self.id(to)),
            Step::Isolate(n) => {
                for (other, _) in self.cluster.nodes() {
                    self.cluster.network.cut(self.id(n), other);
                    self.cluster.network.cut(other, self.id(n));
                }
            }
            Step::ClosePort(n) => self.cluster.network.close_port(self.id(n)),
            Step::CutMarkers(n) => self.cluster.network.cut_markers(self.id(n)),
            Step::Silence(n, connections) => {
                let scope = Scope::Peers(self.id(n), connections);
                self.cluster.network.silence(scope);
            }
            Step::Hold(n, connections) => {
                let scope = Scope::Peers(self.id(n), connections);
                self.cluster.network.hold(scope);
            }
            Step::Reconnect => self.cluster.network.mend(),
            Step::Release => self.cluster.network.release(),
            Step::ChangeAddress(n) => self.machine(n).change_address(),
            Step::SlowLookUps(n) => self.machine(n).change(|it| it.has_slow_look_ups = true),
            Step::LoseLargePackets(n) => self.cluster.network.lose_large_packets(self.id(n)),
            Step::Lead(n) => {
                let (id, address) = (self.id(n), self.machine(n).address);
                let Cluster {
                    operator,
                    time_limit,
                    ..
                } = &mut self.cluster;
                let lead = async || admin::lead(operator, id, address).await;
                time_limit.for_leads().until("the node leads", lead).await?;
            }
            Step::Reassign => {
                let ids: Vec<BrokerId> = self.cluster.machines.iter().map(Machine::id).collect();
                let shifted = |replicas: &[BrokerId]| {
                    let other = ids.iter().find(|id| !replicas.contains(id));
                    [&replicas[1..], &[*other.unwrap_or(&replicas[0])]].concat()
                };
                self.reassign(shifted).await;
            }
            Step::Crowd(n) => {
                let ids = self.ids_from(n);
                self.reassign(|replicas| ids[..replicas.len()].to_vec())
                    .await;
            }
            Step::Relocate(n) => {
                let ids = self.ids_from(n);
                // The new replicas come first, so that the next such step replaces the other ones.
                let relocated = |replicas: &[BrokerId]| {
                    let others = ids.iter().filter(|id| !replicas.contains(id));
                    others
                        .chain(replicas)
                        .take(replicas.len())
                        .copied()
                        .collect()
                };
                self.reassign(relocated).await;
            }
            Step::Join => self.cluster.join().await?,
            Step::AwaitMoves => self.await_moves().await,
            Step::Begin(operation, n) => {
                let (id, options) = (self.id(n), self.cluster.options());
                self.cluster.operations.begin(operation, id, &options);
            }
            Step::Mistake(mistake, topic) => self.cluster.make_mistake(mistake, topic).await,
            Step::BeginUndo => self.cluster.begin_undo(),
            Step::Replicate => self.replicate().await?,
            Step::DisturbStore(n, outage) => self.machine(n).change(|it| it.outage = Some(outage)),
            Step::ServeWithoutStore => self.serve_those(Clients::needs_no_store).await?,
            Step::HarmObjects(topic, harm) => {
                let metadata = self.cluster.operator.wire.view.metadata.borrow();
                let topic_id = topic_in(&metadata, topic).expect("it was created").topic_id;
                let folder = Folder {
                    topic_id,
                    partition: 0,
                };
                self.cluster
                    .bucket
                    .harm(&format!("{folder}/"), harm, &mut random);
            }
            Step::Misdirect(n) => self.machine(n).is_misdirected = true,
            Step::Rehearse => backup::rehearse(&self.cluster).await?,
            Step::Restore => backup::replace_cluster(&mut self.cluster).await?,
            Step::Link(_) => return Err("the plan has no link".into()),
        }
        Ok(())
    }

    /// A copy of the snapshot. It is a loss for the node, even if it only runs beside it: it may take
    /// the place of a node that does not answer.
    fn restore(&self, nth: Nth) -> SimulatedDisk {
        let (taken, snapshot) = &self.snapshots[&self.index(nth)];
        // The snapshot lacks the old records of a replica that has moved to the node since.
        let loss = if self.cluster.plan.moves_replicas() {
            Loss::Anything
        } else {
            Loss::Since(*taken)
        };
        self.harm(nth, loss);
        snapshot.copy()
    }

    async fn serve(&mut self) -> Result<(), String> {
        self.serve_those(|_, _| true).await
    }

    /// `is_chosen` gets the name of a client.
    async fn serve_those(&mut self, is_chosen: fn(&Plan, &str) -> bool) -> Result<(), String> {
        let (since, Some(clients)) = (self.now(), &self.clients) else {
            return Ok(());
        };
        let plan = &self.cluster.plan;
        let served = async || clients.check_served_since(since, |name| is_chosen(plan, name));
        let time_limit = &self.cluster.time_limit;
        time_limit.until("all clients are served", served).await
    }

    /// Lets a stall last until the status can be judged.
    async fn observe(&self, must_stall: bool) -> Result<(), String> {
        let Cluster {
            operator,
            time_limit,
            ..
        } = &self.cluster;
        let since = time_limit.now();
        let observed = async || {
            let history = operator.recorder.history();
            if !must_stall
                && history
                    .rounds
                    .iter()
                    .all(|it| it.has_succeeded_since(since))
            {
                return Ok(());
            }
            status::check_observed_since(&history, since)
        };
        time_limit.until("the status is observed", observed).await
    }

    pub async fn heal(&mut self) -> Result<(), String> {
        self.cluster.heal().await?;
        if self.cluster.mistakes.are_pending() {
            // The request of a command that was killed may take effect only now.
            sleep(LATE_REQUESTS).await;
            self.cluster.heal().await?;
        }
        self.cluster.end_mistakes();
        let whole = self.now();
        self.serve().await?;
        self.cluster.machines.iter().for_each(Machine::write_back);
        let Cluster {
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        self.has_stopped = false;
        let now = operator.recorder.now();
        for failure in &mut operator.recorder.history().failures {
            failure.until.get_or_insert(now);
        }
        let settled = (whole, Event::Settled);
        operator.recorder.history().events.push(settled);
        let read = async || operator.wire.metadata(operator.wire.view.any()).await;
        let metadata = time_limit.until("a node answers", read).await?;
        self.assignment = admin::assignment(&metadata);
        operator.wire.view.metadata.replace(metadata);
        Ok(())
    }

    async fn linger(&self, time: Duration) {
        let view = &self.cluster.operator.wire.view;
        view.is_calm.set(!time.is_zero());
        sleep(time).await;
        view.is_calm.set(false);
    }

    /// Another fault may prevent the commit.
    async fn fall_behind(&mut self) {
        let from = self.now();
        let operator = &mut self.cluster.operator;
        let committed = groups::commit(operator, groups::SLOW_GROUP, 0).await;
        if operator.refreshing(committed).await.is_ok() {
            let until = Some(operator.recorder.now());
            let mut history = operator.recorder.history();
            history.fell_behind.get_or_insert(Span { from, until });
        }
    }

    async fn await_expiry(&mut self) -> Result<(), String> {
        let Cluster {
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        let set = async || {
            let result = admin::set_retention(operator, Topic::Plain).await;
            operator.refreshing(result).await
        };
        time_limit.until("a retention is set", set).await?;
        let expired = async || {
            let result = records::check_expired(operator, Partition(Topic::Plain, 0)).await;
            operator.refreshing(result).await
        };
        time_limit.until("old records are deleted", expired).await
    }

    async fn watch_copies(&self) -> Result<(), String> {
        let end = self.now() + COPIES_TIME;
        while self.now() < end {
            let mut copies = self.cluster.copies.iter();
            if let Some(copy) = copies.find(|it| it.state() == State::Serving) {
                return Err(format!("a copy of node {} serves clients", copy.id()));
            }
            sleep(COPIES_INTERVAL).await;
        }
        Ok(())
    }

    async fn await_moves(&mut self) {
        let Cluster {
            plan,
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        let deadline = time_limit.now() + MOVES_TIMEOUT;
        while time_limit.now() < deadline {
            if let Ok(metadata) = operator.wire.metadata(operator.wire.view.any()).await {
                let assignment = admin::assignment(&metadata);
                let has_changed = !assignment.is_empty() && assignment != self.assignment;
                if has_changed && !admin::has_moves(&metadata, plan) {
                    self.assignment = assignment;
                    operator.wire.view.metadata.replace(metadata);
                    return;
                }
            }
            sleep(MOVES_INTERVAL).await;
        }
        info!("the moves have not ended, or there are none");
    }

    async fn find(&mut self, target: Target) -> Result<BrokerId, String> {
        let Cluster {
            plan,
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        let find = async || match target {
            Target::Node(id) => Ok(id),
            Target::Controller => admin::controller(operator, plan).await,
            Target::Leader(topic) => {
                let metadata = operator.wire.metadata(operator.wire.view.any()).await?;
                let partition = partition_in(&metadata, Partition(topic, 0));
                let leader = partition.map(|it| it.leader_id.0).filter(|id| *id > 0);
                leader.ok_or(Failure::Other("there is no leader".into()))
            }
        };
        time_limit.until("the target exists", find).await
    }

    /// One attempt, because another fault may prevent it.
    async fn reassign(&mut self, change: impl Fn(&[BrokerId]) -> Vec<BrokerId>) {
        let Cluster { plan, operator, .. } = &mut self.cluster;
        let mut metadata = operator.wire.view.metadata.borrow().clone();
        // A partition that is moving must not keep both its old and its new replicas.
        for topic in &mut metadata.topics {
            let count = plan.replicas_of(topic.is_internal);
            for partition in &mut topic.partitions {
                partition.replica_nodes.truncate(count);
            }
        }
        if let Err(failure) = admin::reassign(operator, &metadata, change).await {
            info!("no reassignment: {failure}");
        }
    }

    async fn replicate(&mut self) -> Result<(), String> {
        let nodes = self.cluster.nodes();
        let Cluster {
            plan,
            operator,
            time_limit,
            ..
        } = &mut self.cluster;
        plan.replicas = nodes.len();
        let on_all = |replicas: &[BrokerId]| -> Vec<BrokerId> {
            let ids = nodes.iter().map(|(id, _)| *id);
            let others = ids.filter(|id| !replicas.contains(id));
            replicas.iter().copied().chain(others).collect()
        };
        let replicate = async || {
            let metadata = operator.wire.metadata(operator.wire.view.any()).await?;
            admin::reassign(operator, &metadata, on_all).await
        };
        time_limit.until("the reassignment starts", replicate).await
    }
}
