//! The machines of a run, and what their operator does to bring the cluster back.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tracing::info;

use super::bucket::Bucket;
use super::clients::admin;
use super::clients::client::{Client, Recorder};
use super::commands::{klamm, succeeds};
use super::history::{Event, Loss};
use super::machine::{Machine, data_dirs};
use super::mistakes::Mistakes;
use super::network::Network;
use super::operations::Operations;
use super::plan::{Flush, Operation, Plan, Workload};
use super::process::{Conditions, State};
use super::timeouts::Timeout;
use super::wire::View;
use klamm_base::ids::BrokerId;
use klamm_controller::quorum::recovery::{Recovery, RecoveryOptions};

/// The operator asks for the status if the cluster has not healed by itself in this time.
const SELF_HEALING: Duration = Duration::from_secs(8);
const RECOVER: &str = "klamm cluster recover";
const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const UNCLEAN_ELECTION: &str = "klamm cluster elect --unclean";
const BALANCING: [&str; 2] = ["auto.balance.enable=true", "auto.balance.delay.ms=200"];
/// The recovery point follows the end of a long segment, as it does within minutes on a real node.
const LONG_SEGMENTS: [&str; 3] = [
    "log.index.interval.bytes=0",
    "log.flush.interval.messages=200",
    "log.flush.offset.checkpoint.interval.ms=500",
];
const SLOW_LINK: Duration = Duration::from_millis(10);
const SMALL_WINDOWS: [&str; 2] = [
    "replica.fetch.max.bytes=512",
    "replica.fetch.response.max.bytes=4096",
];
const LITTLE_MEMORY: [&str; 2] = [
    "queued.max.request.bytes=1048576",
    "socket.request.max.bytes=1048576",
];
/// For [`Plan::interval`]. Upkeep is frequent, so that it meets the faults.
const UPKEEP: [(&str, u64); 4] = [
    ("replica.high.watermark.checkpoint.interval.ms", 1000),
    ("log.retention.check.interval.ms", 1000),
    ("log.cleaner.backoff.ms", 500),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        1000,
    ),
];
const UPKEEP_OF_UPLOADS: [(&str, u64); 2] = [
    ("remote.copy.interval.ms", 500),
    ("log.retention.check.interval.ms", 300),
];
const UPLOADS: [&str; 3] = [
    "remote.log.storage.url=s3://in-memory",
    "remote.log.delete.delay.ms=1000",
    "log.segment.delete.delay.ms=300",
];

pub struct Cluster {
    pub plan: Plan,
    pub network: Network,
    /// The node on the first one has the id 1.
    pub machines: Vec<Machine>,
    /// Machines that run on a copy of another one's disk.
    pub copies: Vec<Machine>,
    /// Nodes use it only if the plan says so.
    pub bucket: Bucket,
    /// A disk was rolled back or a majority recovered, so the bucket may be ahead of the metadata.
    pub may_lack_metadata: bool,
    pub operator: Client,
    pub operations: Operations,
    pub mistakes: Mistakes,
    pub time_limit: Timeout,
    /// For all nodes.
    pub settings: Vec<String>,
}

impl Cluster {
    pub fn new(
        plan: Plan,
        network: Network,
        settings: Vec<String>,
        time_limit: Timeout,
        recorder: &Rc<Recorder>,
    ) -> Self {
        if plan.has_slow_links {
            network.slow_down(SLOW_LINK);
        }
        let machines = (1..=plan.nodes).map(|id| Machine::new(id as BrokerId, &network));
        Self {
            machines: machines.collect(),
            copies: Vec::new(),
            bucket: Bucket::default(),
            may_lack_metadata: false,
            network,
            operator: Client::new(&Rc::new(View::default()), recorder, plan.seed),
            operations: Operations::default(),
            mistakes: Mistakes::default(),
            time_limit,
            settings,
            plan,
        }
    }

    pub fn nodes(&self) -> Vec<(BrokerId, SocketAddr)> {
        let machines = self.machines.iter();
        machines.map(|it| (it.id(), it.address)).collect()
    }

    /// The addresses at which nodes and links reach the nodes.
    pub fn advertised(&self) -> Vec<String> {
        self.machines.iter().map(Machine::advertised).collect()
    }

    pub fn record(&self, event: Event) {
        let recorder = &self.operator.recorder;
        recorder.history().events.push((recorder.now(), event));
    }

    fn data_dirs(&self) -> Vec<PathBuf> {
        data_dirs()[..self.plan.log_dirs()].to_vec()
    }

    /// The settings with which a node on this machine starts.
    pub fn settings_of(&self, machine: &Machine) -> Vec<String> {
        let was_alone = self.plan.first_was_alone && !machine.joins;
        let journal = u32::from(self.plan.has_journal) << 20;
        let mut settings = vec![format!("log.journal.bytes={journal}")];
        let dirs = self
            .data_dirs()
            .into_iter()
            .map(|it| it.display().to_string());
        settings.push(format!("log.dirs={}", dirs.collect::<Vec<_>>().join(",")));
        if self.plan.has(Workload::FollowerReads) {
            settings.push(format!("broker.rack={}", machine.id()));
            settings.push(format!("replica.selector.class={RACK_AWARE}"));
        }
        settings.push(format!(
            "num.replica.fetchers={}",
            1 + u8::from(machine.id() == 2)
        ));
        // Without a trash, DeleteRecords takes another path. The other plans have one.
        if self.plan.has(Workload::Deletions)
            && !self.plan.has_mistakes()
            && !self.plan.has_bucket()
        {
            settings.push("log.trash.retention.ms=0".into());
        }
        if self.plan.balances() {
            settings.extend(BALANCING.map(String::from));
        }
        if self.plan.has_long_segments() {
            settings.extend(LONG_SEGMENTS.map(String::from));
        }
        // The topics of the coordinators must then wait for the disk only because the others do.
        if self.plan.flush == Flush::OnAck {
            settings.push("log.flush.policy=background".into());
        }
        if self.plan.has_slow_links {
            settings.extend(SMALL_WINDOWS.map(String::from));
        }
        if self.plan.has(Workload::LargeRequests) {
            settings.extend(LITTLE_MEMORY.map(String::from));
        }
        let interval = |(name, ms)| format!("{name}={}", self.plan.interval(ms));
        settings.extend(UPKEEP.map(interval));
        if self.plan.has_bucket() {
            settings.extend(UPKEEP_OF_UPLOADS.map(interval));
            settings.extend(UPLOADS.map(String::from));
        }
        settings.extend_from_slice(&self.settings);
        if self.plan.nodes > 1 && !was_alone {
            let addresses = self.advertised().join(",");
            settings.push(format!("controller.quorum.bootstrap.servers={addresses}"));
        }
        settings
    }

    /// Starts the node of a machine, unless it runs.
    pub fn start(&mut self, n: usize) {
        let State::Ended(error) = self.machines[n].state() else {
            return;
        };
        if let Some(error) = error {
            info!("node {} has ended: {error}", self.machines[n].id());
        }
        // A recovery ends at the lost bytes, so the unflushed records behind them are lost now.
        if std::mem::take(&mut self.machines[n].has_lost_writes) {
            self.record(Event::Harm(self.machines[n].id(), Loss::Unflushed));
        }
        // The manual requires `--join` of an empty first node if no member can call it.
        let is_alone = self.machines.iter().all(|it| it.state() != State::Serving);
        self.machines[n].joins |= is_alone && self.machines[n].was_wiped;
        let settings = self.settings_of(&self.machines[n]);
        let machine = &mut self.machines[n];
        machine.kill();
        machine.start(&settings, &self.bucket);
        let addresses = self.machines.iter().map(|it| it.address).collect();
        self.operator.wire.view.set_bootstrap(addresses);
    }

    pub async fn stop(&mut self, n: usize) -> Result<(), String> {
        let machine = &mut self.machines[n];
        if machine.terminate() {
            let stopped = async || match machine.state() {
                State::Ended(_) => Ok(()),
                _ => Err("it still runs"),
            };
            self.time_limit.until("a node stops", stopped).await?;
        }
        machine.kill();
        Ok(())
    }

    /// Starts all nodes, and waits until they serve clients.
    pub async fn start_all(&mut self) -> Result<(), String> {
        let time_limit = self.time_limit.clone();
        let start = async || self.try_to_start_all();
        time_limit.until("all nodes start", start).await
    }

    /// Adds a node, and waits until all nodes serve clients.
    pub async fn join(&mut self) -> Result<(), String> {
        self.plan.nodes += 1;
        let machine = Machine::new(self.plan.nodes as BrokerId, &self.network);
        self.machines.push(machine);
        self.start_all().await
    }

    fn try_to_start_all(&mut self) -> Result<(), String> {
        let mut result = Ok(());
        for n in 0..self.machines.len() {
            match self.machines[n].state() {
                State::Serving => {}
                State::Ended(Some(error)) => result = Err(format!("node {}: {error}", n + 1)),
                _ => result = result.and(Err(format!("node {} is starting", n + 1))),
            }
            self.start(n);
        }
        result
    }

    /// Ends all faults, and waits until all nodes report that all replicas are in sync.
    pub async fn heal(&mut self) -> Result<(), String> {
        self.network.mend();
        self.bucket.mend();
        self.operations.interrupt();
        let mut copies = std::mem::take(&mut self.copies);
        for copy in &mut copies {
            copy.kill();
            // The original node lacks the data that the copy received instead.
            self.record(Event::Harm(copy.id(), Loss::Anything));
        }
        let remaining = (0..self.machines.len()).filter(|n| !self.machines[*n].is_lost);
        let remaining: Vec<usize> = remaining.collect();
        // Only the operator knows that the other nodes are lost for good.
        let mut survivor = (remaining.len() == 1 && self.plan.nodes > 1).then(|| remaining[0]);
        for machine in &mut self.machines {
            if machine.is_lost && self.operations.leaving != Some(machine.id()) {
                *machine = machine.replacement();
            }
            machine.disk.set_capacity(None);
            machine.change(|conditions| *conditions = Conditions::default());
        }
        for n in 0..self.machines.len() {
            // A failed directory stays offline until the next start.
            let was_misdirected = std::mem::take(&mut self.machines[n].is_misdirected);
            if self.machines[n].repair_log_dir()
                || was_misdirected
                || self.machines[n].is_stopping()
            {
                self.stop(n).await?;
            }
        }
        let time_limit = self.time_limit.clone();
        let mut ask_at = time_limit.now() + SELF_HEALING;
        let heal = async || {
            let result = self.check_whole(&copies).await;
            if result.is_err() && time_limit.now() >= ask_at {
                self.follow_advice(&mut survivor, &copies).await?;
                ask_at = time_limit.now() + SELF_HEALING;
            }
            result
        };
        time_limit.until("the cluster heals", heal).await?;
        (self.machines.iter_mut()).for_each(|machine| machine.was_set_back = false);
        if self.may_lack_metadata && self.plan.has_bucket() {
            self.take_bucket_over().await?;
        }
        Ok(())
    }

    /// It changes nothing if the cluster is the owner, and its metadata is not behind the bucket.
    pub async fn take_bucket_over(&self) -> Result<(), String> {
        let line = format!(
            "klamm backup take-over --yes --accept-loss {}",
            self.options()
        );
        let take_over = async || succeeds(line.clone()).await.map(drop);
        self.time_limit
            .until("the bucket is taken over", take_over)
            .await
    }

    async fn check_whole(&mut self, copies: &[Machine]) -> Result<(), String> {
        if self.mistakes.are_pending() {
            // The following steps see only the topics that exist.
            for n in 0..self.machines.len() {
                if !self.machines[n].is_lost {
                    self.start(n);
                }
            }
            self.undo_mistakes().await?;
        }
        if let Some(id) = self.operations.leaving {
            self.complete_removal(id).await?;
        }
        self.try_to_start_all()?;
        for machine in &self.machines {
            let whole = admin::check_whole(&mut self.operator, &self.plan, machine.address);
            let ports = whole.await.map_err(|failure| failure.to_string())?;
            if copies
                .iter()
                .any(|copy| ports.contains(&copy.address.port().into()))
            {
                return Err("a copy is registered instead of its original".into());
            }
        }
        if !self.operations.are_complete() {
            let options = self.options();
            self.operations.complete(&options).await?;
            return Err("the operations have only just ended".into());
        }
        if self.mistakes.are_pending() {
            self.undo_mistakes().await?;
        }
        let without_plans = admin::check_no_plans(&mut self.operator).await;
        without_plans.map_err(|failure| failure.to_string())?;
        let controller = admin::controller(&mut self.operator, &self.plan).await;
        controller.map(drop).map_err(|failure| failure.to_string())
    }

    /// One attempt. It repeats the command, stops the node when it is empty, and finally gives its id to an
    /// empty machine. The old disk is then gone, and the judge excuses nothing for that.
    async fn complete_removal(&mut self, id: BrokerId) -> Result<(), String> {
        let (leaving, count) = (id as usize - 1, self.machines.len());
        for other in (0..count).filter(|n| *n != leaving) {
            self.start(other);
        }
        let witness = self.machines[(leaving + 1) % count].address;
        let metadata = self.operator.wire.metadata(witness).await;
        let assignment = admin::assignment(&metadata.map_err(|it| it.to_string())?);
        let is_empty = !assignment.is_empty() && !assignment.values().any(|it| it.contains(&id));
        if is_empty {
            self.stop(leaving).await?;
        } else if !self.machines[leaving].is_lost {
            self.start(leaving);
        }
        if self.operations.are_running() {
            return Err(format!("the removal of node {id} still runs"));
        }
        let is_member = admin::is_member(&mut self.operator, id, witness).await;
        if is_member.map_err(|it| it.to_string())? {
            self.operations
                .begin(Operation::Remove, id, &options_for(witness));
            return Err(format!("node {id} is still a member"));
        }
        info!("node {id} is removed, and an empty machine gets its id");
        self.machines[leaving].kill();
        self.machines[leaving] = self.machines[leaving].replacement();
        self.operations.leaving = None;
        Ok(())
    }

    /// Runs the commands that the status names. They excuse no loss, except on a disk that was set back:
    /// the table counts that one as lost anyway.
    async fn follow_advice(
        &mut self,
        survivor: &mut Option<usize>,
        copies: &[Machine],
    ) -> Result<(), String> {
        let status = self.status().await;
        info!("klamm cluster status:\n{status}");
        if let Some(n) = survivor.take_if(|_| status.contains(RECOVER)) {
            self.stop(n).await?;
            // The command itself would look for the directory on the real disk.
            let disk = Arc::new(self.machines[n].disk.clone());
            let recovery = Recovery::read(disk, &[self.data_dirs()], RecoveryOptions::default());
            let report = recovery.and_then(Recovery::apply);
            self.may_lack_metadata = true;
            info!("{RECOVER} on node {}: {report:?}", n + 1);
        }
        for n in 0..self.machines.len() {
            let id = self.machines[n].id();
            // A copy may take the place of a node that does not answer. The original's data is then refused.
            let is_listed = |copy: &Machine| {
                let row = [id.to_string(), copy.address.to_string()];
                status
                    .lines()
                    .any(|line| line.split_whitespace().take(2).eq(&row))
            };
            let is_replaced = copies.iter().any(is_listed);
            if is_replaced || status.contains(&format!("wipe node {id}")) {
                info!("wiping node {id}");
                if self.machines[n].was_set_back {
                    self.record(Event::Harm(id, Loss::Anything));
                }
                self.machines[n].wipe();
                self.machines[n].joins = true;
            } else if status.contains(&format!("Fix the cause, and restart node {id}")) {
                info!("restarting node {id}");
                self.stop(n).await?;
            }
        }
        // An unclean election chooses among the replicas that run.
        let all_run = self.machines.iter().all(|it| it.state() == State::Serving);
        if all_run && status.contains(UNCLEAN_ELECTION) {
            let output = self.command(&format!("{UNCLEAN_ELECTION} --yes")).await;
            info!("{UNCLEAN_ELECTION}:\n{output}");
        }
        Ok(())
    }

    pub async fn status(&self) -> String {
        self.command("klamm cluster status").await
    }

    async fn command(&self, line: &str) -> String {
        klamm(format!("{line} {}", self.options())).await
    }

    /// Those that every command needs.
    pub fn options(&self) -> String {
        let mut machines = self.machines.iter();
        let serving = machines.rfind(|it| it.state() == State::Serving);
        let node = serving.map_or(self.operator.wire.view.any(), |it| it.address);
        options_for(node)
    }
}

pub fn options_for(node: SocketAddr) -> String {
    format!("--timeout 5 --bootstrap-server {node}")
}
