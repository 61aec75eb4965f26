//! A machine of the cluster: its address, its simulated disk, and the process of its node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::bucket::Bucket;
use super::network::{Network, Place};
use super::plan::{Partition, Side, Topic};
use super::process::{Conditions, Process, State};
use klamm_base::config::{Inputs, load};
use klamm_base::disk::Disk;
use klamm_base::disk::simulated::{Crash, Operation, SimulatedDisk};
use klamm_base::ids::BrokerId;
use klamm_base::random::Random;
use klamm_network::peer::kept_secret;

const SECRET: &str = "the-secret-of-the-faults";
const MEMORY: u64 = 512 << 20;

/// All timeouts have their defaults. Files and buffers are small.
const SETTINGS: &[&str] = &[
    "auto.create.topics.enable=false",
    "auto.leader.rebalance.enable=false",
    "auto.balance.enable=false",
    "log.index.interval.bytes=512",
    "log.scrub.bytes.per.second=67108864",
    "log.cleaner.dedupe.buffer.size=1100000",
    "num.recovery.threads.per.data.dir=1",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.share.max.delivery.count.limit=25",
    "group.share.delivery.count.limit=25",
];

pub struct Machine {
    place: Place,
    network: Network,
    pub address: SocketAddr,
    pub disk: SimulatedDisk,
    /// In addition to those that all nodes have.
    pub settings: Vec<String>,
    /// It must not start again.
    pub is_lost: bool,
    /// Its node has `--join` in its command, even if it was the first one.
    pub joins: bool,
    /// Its disk was set back to a snapshot since the cluster was last whole.
    pub was_set_back: bool,
    /// Its node has no `node.id`, and must get its old one by its address.
    pub was_wiped: bool,
    /// Its node starts with the URL of an empty bucket.
    pub is_misdirected: bool,
    /// A write-back has failed since its node has started.
    pub has_lost_writes: bool,
    /// The position of the log directory in which all changes fail.
    failed_log_dir: Option<usize>,
    boots: u64,
    starts: u64,
    conditions: Conditions,
    process: Option<Process>,
}

impl Machine {
    /// A machine with an empty disk and a new address.
    pub fn new(place: Place, network: &Network) -> Self {
        Self {
            place,
            network: network.clone(),
            address: network.add_machine(place),
            disk: SimulatedDisk::default(),
            settings: Vec::new(),
            is_lost: false,
            joins: place != 1,
            was_set_back: false,
            was_wiped: false,
            is_misdirected: false,
            has_lost_writes: false,
            failed_log_dir: None,
            boots: 0,
            starts: 0,
            conditions: Conditions::default(),
            process: None,
        }
    }

    /// An empty machine for the node of this lost one.
    pub fn replacement(&self) -> Self {
        Self {
            joins: true,
            starts: self.starts,
            ..Self::new(self.place, &self.network)
        }
    }

    pub fn id(&self) -> BrokerId {
        self.place.abs()
    }

    pub fn advertised(&self) -> String {
        self.network.advertised(self.place, self.address)
    }

    pub fn state(&self) -> State {
        let process = self.process.as_ref();
        process.map_or(State::Ended(None), Process::state)
    }

    pub fn start(&mut self, others: &[String], bucket: &Bucket) {
        assert!(self.process.is_none());
        let own = [
            format!("cluster.secret={SECRET}"),
            format!("listeners=PLAINTEXT://{}", self.address),
            format!("advertised.listeners=PLAINTEXT://{}", self.advertised()),
        ];
        let id = (!self.was_wiped).then(|| format!("node.id={}", self.id()));
        let common = SETTINGS.iter().map(|setting| setting.to_string()).chain(id);
        let settings = load(Inputs {
            set: [
                &common.collect::<Vec<_>>()[..],
                &own,
                others,
                &self.settings,
            ]
            .concat(),
            ..Inputs::default()
        });
        self.inject_failure();
        self.starts += 1;
        let kind = match self.network.side {
            _ if self.place < 0 => "copy",
            Side::Source => "node",
            Side::Target => "target",
        };
        let wrong = Bucket::default().read_only("a node with a wrong URL");
        let id = klamm_simulator::Process::new(format!("{kind} {}.{}", self.id(), self.starts));
        self.network.add_node(id, self.address);
        self.network.set_power(self.address, true);
        let process = Process::start(
            id,
            settings.expect("valid settings"),
            &self.disk,
            if self.is_misdirected { &wrong } else { bucket },
            self.network.names.clone().unwrap_or_default(),
            format!("boot-{}-{}", self.address.port(), self.boots),
            self.conditions,
        );
        self.process = Some(process);
    }

    /// Begins an orderly stop. Returns false if the node cannot react.
    pub fn terminate(&mut self) -> bool {
        let is_responsive = self.state() == State::Serving
            && !self.conditions.is_paused
            && self.conditions.hang.is_none();
        if is_responsive && let Some(process) = &mut self.process {
            process.terminate();
        }
        is_responsive
    }

    pub fn is_stopping(&self) -> bool {
        self.process.as_ref().is_some_and(Process::is_stopping)
    }

    pub fn kill(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill();
            // The process has left its locks and maps behind.
            self.disk = self.disk.copy();
            self.conditions.is_paused = false;
        }
    }

    pub fn change_address(&mut self) {
        self.network.change_address(self.place);
        self.network.set_power(self.address, false);
        self.kill();
    }

    pub fn power_off(&mut self, random: &mut Random) {
        self.network.set_power(self.address, false);
        self.remount(random);
        self.boots += 1;
    }

    pub fn remount(&mut self, random: &mut Random) {
        self.kill();
        let seed = random.number();
        self.disk.crash(Crash::Power { seed });
    }

    pub fn wipe(&mut self) {
        self.kill();
        self.disk = SimulatedDisk::default();
        self.was_wiped = true;
    }

    pub fn change(&mut self, change: impl FnOnce(&mut Conditions)) {
        change(&mut self.conditions);
        let Some(process) = &self.process else {
            self.conditions.is_paused = false;
            return;
        };
        process.set(self.conditions);
    }

    pub fn fail_log_dir(&mut self, position: usize) {
        self.failed_log_dir = Some(position);
        if self.process.is_some() {
            self.inject_failure();
        }
    }

    /// Returns whether a directory had failed.
    pub fn repair_log_dir(&mut self) -> bool {
        self.disk.fail_no_more();
        self.failed_log_dir.take().is_some()
    }

    /// The failure ends with the process, so that steps can still change the disk.
    fn inject_failure(&self) {
        let Some(position) = self.failed_log_dir else {
            return;
        };
        let dir = data_dirs()[position].clone();
        self.disk.fail_when(move |operation, path| {
            use Operation::{List, Load, Map, Open, Read, Touch};
            let is_change = !matches!(operation, Open | List | Read | Map | Load | Touch);
            (is_change && path.starts_with(&dir)).then_some(rustix::io::Errno::IO)
        });
    }

    /// Changes one of the segments of a topic's first partition, if the machine has one with records.
    pub fn damage(&self, topic: Topic, choice: u64, change: impl FnOnce(&mut Vec<u8>)) {
        let dir = self.directory(topic);
        let mut segments = self.disk.list(&dir).unwrap_or_default();
        segments.retain(|file| file.name.ends_with(".log") && file.len > 0);
        if let Some(n) = choice.checked_rem(segments.len() as u64) {
            let path = dir.join(&segments[n as usize].name);
            // A running node may just have removed the segment.
            self.disk.damage_if_exists(&path, change);
        }
    }

    pub fn delete_directory(&self, topic: Topic) {
        self.delete(&self.directory(topic));
    }

    pub fn wipe_log_dir(&self) {
        self.delete(&data_dirs()[1]);
    }

    fn delete(&self, dir: &Path) {
        if self.disk.remove_dir_all(dir).is_ok() {
            self.disk
                .sync_dir(dir.parent().unwrap())
                .expect("it exists");
        }
    }

    /// That of a topic's first partition.
    fn directory(&self, topic: Topic) -> PathBuf {
        let [first, second] = data_dirs().map(|it| it.join(Partition(topic, 0).to_string()));
        match self.disk.exists(&second) {
            true => second,
            false => first,
        }
    }

    pub fn write_back(&self) {
        self.disk.sync_all(Path::new("/")).expect("the disk works");
    }
}

/// The paths of the data directories on every simulated disk. Most plans use only the first one.
pub fn data_dirs() -> [PathBuf; 2] {
    // The same text in every run, although each has its own real directory for the secret.
    ["/proc/self/cwd/data", "/proc/self/cwd/more-data"].map(PathBuf::from)
}

/// The secret is the only file that a node does not reach through [`Disk`]. If it exists, no node
/// writes it.
pub fn keep_secret() -> std::io::Result<()> {
    let dir = data_dirs()[0].join("metadata");
    std::fs::create_dir_all(&dir)?;
    std::fs::write(dir.join(kept_secret::FILE_NAME), SECRET)
}

/// Gives all nodes the same memory limit on every machine, because their buffers and so their timing depend on it.
pub fn limit_memory() -> std::io::Result<()> {
    std::fs::write("memory.max", MEMORY.to_string())?;
    std::fs::write("mounts", "1 1 0:1 / /proc/self/cwd rw - cgroup2 none rw")?;
    klamm_simulator::substitute_file(c"/proc/self/mountinfo", c"mounts");
    assert_eq!(klamm_base::memory::total(), MEMORY);
    Ok(())
}
