//! The quorum's interface for the controller: claim leadership, propose batches, read the image,
//! follow its changes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::EntryPayload;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::rt::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};
use uuid::Uuid;

use self::opening::{introduce, newest_membership};
use crate::quorum::disk_watch::DiskWatch;
use crate::quorum::error::{QuorumError, stopped};
use crate::quorum::links::Links;
use crate::quorum::log::MetadataLog;
use crate::quorum::log::format::next_index;
use crate::quorum::log::space::Room;
use crate::quorum::log_store::LogStore;
use crate::quorum::members::Members;
use crate::quorum::network::{Network, Sender};
use crate::quorum::port::QuorumPort;
use crate::quorum::probing::{probe_log_dir, probe_metadata};
use crate::quorum::raft::{self, Entry, Vote, VoterKey, VoterNode, entry_id};
use crate::quorum::receiving::Receiving;
use crate::quorum::shared::{Shared, State};
use crate::quorum::snapshot_file::SnapshotDir;
use crate::quorum::state_machine::{MetadataChange, Raft, StateMachine};
use crate::quorum::timeouts::Timeouts;
use crate::quorum::voter_files::{RECOVERING, VoterFiles, read_held};
use crate::quorum::{callbacks, heartbeat, standby, troubles};
use klamm_base::disk::Disk;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::{Applied, MetadataImage, RecordBatch, uuid64};
use klamm_base::tasks::{join_all, spawn_vital};
use klamm_base::time::{Clock, Mono};
use klamm_network::peer::Peers;

mod opening;

/// Time until a node that raft has not confirmed as leader looks again.
const RETRY: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct QuorumOptions {
    pub node_id: BrokerId,
    /// The connections to other nodes.
    pub peers: Arc<Peers>,
    pub start: Start,
    /// Directory of the metadata log. Must not contain anything else.
    pub dir: PathBuf,
    /// All data directories. That of the metadata log may be another volume, mounted in the first.
    pub log_dirs: Vec<PathBuf>,
    /// `disk.timeout.ms`
    pub disk_timeout: Duration,
    pub timeouts: Timeouts,
    /// Name of the listener for other nodes.
    pub listener: String,
    /// The endpoints at which other voters reach this node.
    pub node: VoterNode,
    /// Take a snapshot after this many bytes of log
    /// (`metadata.log.max.record.bytes.between.snapshots`).
    pub max_bytes_between_snapshots: u64,
    /// Take a snapshot after this time, if the log has grown
    /// (`metadata.log.max.snapshot.interval.ms`).
    pub max_snapshot_interval: Duration,
}

/// What to do with an empty directory. A directory with a log continues as it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Create a cluster with this node as the only member.
    Found,
    /// Wait for the leader of the cluster that has admitted this node.
    Join { directory_id: Uuid },
}

/// What the leader knows about a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberState {
    /// First offset that the member does not have, as far as known.
    pub log_end: Offset,
    /// Time since the member's last answer; `None` if it has not answered yet.
    pub silent_for: Option<Duration>,
}

/// The data for DescribeQuorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    pub leader: Option<VoterKey>,
    /// First offset that is not committed.
    pub high_watermark: Offset,
    /// First offset after the end of this node's log.
    pub log_end: Offset,
    pub voters: Vec<(VoterKey, VoterNode)>,
    /// The members without a vote.
    pub learners: Vec<(VoterKey, VoterNode)>,
    /// The state of the other members, if this node leads.
    pub states: BTreeMap<VoterKey, MemberState>,
    /// All members as candidates for a vote, if this node leads.
    pub members: Members,
}

pub struct MetadataQuorum {
    shared: Arc<Shared>,
    unsnapshotted: Arc<AtomicU64>,
    options: QuorumOptions,
    last_snapshot: Mono,
}

impl MetadataQuorum {
    /// Opens the log. An empty directory becomes that of a new cluster, or of a new member. A node
    /// that is alone leads immediately.
    pub async fn open(
        disk: Arc<dyn Disk>,
        options: QuorumOptions,
        now: Mono,
    ) -> Result<Self, QuorumError> {
        let links = Links::Peers(options.peers.clone());
        Self::open_linked(disk, options, links, now).await
    }

    pub(in crate::quorum) async fn open_linked(
        disk: Arc<dyn Disk>,
        options: QuorumOptions,
        links: Links,
        now: Mono,
    ) -> Result<Self, QuorumError> {
        if disk.exists(&options.dir.join(RECOVERING)) {
            return Err(QuorumError::Recovering { dir: options.dir });
        }
        let mut log = MetadataLog::open(disk.clone(), &options.dir)?;
        let files = match VoterFiles::open(disk.clone(), &options.dir, options.node_id)? {
            Some(files) => files,
            None => format(disk.clone(), &options, &mut log)?,
        };
        let key = files.key();
        let unsnapshotted = Arc::new(AtomicU64::new(0));
        let machine = StateMachine::open(
            SnapshotDir {
                disk: disk.clone(),
                dir: options.dir.clone(),
            },
            unsnapshotted.clone(),
        )?;
        if log.last().is_none() && machine.snapshot_id().is_none() && !files.is_joining() {
            return Err(QuorumError::LogMissing { dir: options.dir });
        }
        unsnapshotted.store(
            log.bytes_from(next_index(&machine.snapshot_id())),
            Ordering::Relaxed,
        );
        let members = newest_membership(&log, &machine)?;
        let is_alone = members.nodes().count() == 1;
        if !is_alone {
            let unknown = next_index(&files.read_committed()?).max(machine.applied_end());
            introduce(&links, &members, &log, unknown, &options.listener)?;
        }
        let held = read_held(&*disk, &options.dir);
        // The quorum uses only monotonic time, and its timers must run even if a test holds the clock
        // of the node.
        let clock = Clock::system();
        let disks = Arc::new(DiskWatch::new(clock.clone(), options.disk_timeout));
        let config = Arc::new(raft::config("klamm", is_alone));
        let is_alone = Arc::new(AtomicBool::new(is_alone));
        let store = LogStore::new(
            log,
            files,
            unsnapshotted.clone(),
            is_alone.clone(),
            disks.clone(),
        );
        let sender = Sender {
            own: key,
            links,
            timeouts: options.timeouts,
        };
        let transferred = Arc::new(AtomicU64::new(0));
        let network = Network {
            sender: sender.clone(),
            disk: disk.clone(),
            disks: disks.clone(),
            transferred: transferred.clone(),
        };
        let raft = Raft::new(key, config, network, store.clone(), machine.clone())
            .await
            .map_err(stopped)?;
        // Before its first step, raft reports no members and an empty log.
        raft.with_raft_state(|_| ()).await.map_err(stopped)?;
        let shared = Arc::new(Shared {
            key,
            raft,
            machine,
            store,
            is_alone,
            sender,
            state: Mutex::new(State::new(key, options.timeouts, held, clock.mono())),
            clock,
            disks,
            changed: Notify::new(),
            held_changed: Notify::new(),
            leaders: watch::Sender::new(None),
            transferred,
            receiving: Receiving::default(),
            applicants: Mutex::default(),
            changing: tokio::sync::Mutex::new(()),
            watch: Mutex::new(None),
            has_skipped: tokio::sync::Mutex::new(false),
        });
        spawn_vital("quorum", heartbeat::run(shared.clone()));
        spawn_vital(
            "quorum-watch",
            keep_watch(shared.clone(), disk, options.clone()),
        );
        Ok(Self {
            shared,
            unsnapshotted,
            options,
            last_snapshot: now,
        })
    }

    /// The interface for other threads.
    pub fn port(&self) -> QuorumPort {
        QuorumPort {
            shared: self.shared.clone(),
        }
    }

    /// Returns if a majority has confirmed a short time ago that this node leads.
    ///
    /// # Errors
    /// [`QuorumError::NotLeader`] if it does not lead any more.
    pub async fn confirm_lead(&self) -> Result<(), QuorumError> {
        self.shared.confirm_lead().await
    }

    /// The disk space for new entries on this node; `None` if it loses the lead while it waits for the
    /// disk.
    pub async fn room(&self) -> Option<Room> {
        self.shared.while_leading(self.shared.store.room()).await
    }

    pub fn key(&self) -> VoterKey {
        self.shared.key
    }

    /// Publishes the current image as the first change, then every later change. Call only once.
    pub fn publish(
        &self,
    ) -> (
        watch::Receiver<Arc<MetadataImage>>,
        mpsc::UnboundedReceiver<MetadataChange>,
    ) {
        self.shared.machine.publish()
    }

    /// The image with all committed and applied entries.
    pub fn image(&self) -> MetadataImage {
        self.shared.machine.image()
    }

    /// Waits until this node leads and has applied all previously committed entries. Only then may
    /// it claim the role of active controller.
    pub async fn lead(&self) -> Result<MetadataImage, QuorumError> {
        let mut leaders = self.shared.leaders.subscribe();
        loop {
            let own = Some(self.key().id);
            tokio::select! {
                biased;
                _ = leaders.wait_for(|leader| *leader == own) => {}
                () = self.shared.raft_stopped() => return Err(self.shared.not_leader()),
            }
            match self.shared.read_index().await {
                Ok(()) => return Ok(self.image()),
                Err(QuorumError::NotLeader { .. }) => tokio::time::sleep(RETRY).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Appends a batch and waits until it is committed and applied on this node.
    ///
    /// # Errors
    /// [`QuorumError::NotLeader`]: the batch may or may not be committed later. Proposing it again
    /// is safe: its epoch and sequence number prevent a second effect.
    pub async fn propose(&self, batch: RecordBatch) -> Result<Applied, QuorumError> {
        let writing = self.shared.raft.client_write(Arc::new(batch));
        match self.shared.while_leading(writing).await {
            Some(Ok(response)) => Ok(response.data),
            Some(Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
            )))
            | None => Err(self.shared.not_leader()),
            Some(Err(error)) => Err(stopped(error)),
        }
    }

    /// Starts writing a snapshot if one is due; the log is purged after that. If a snapshot is
    /// already being written, the new one waits. Entries after the snapshot still count, so another
    /// one becomes due later.
    pub async fn maybe_snapshot(&mut self, now: Mono) -> Result<(), QuorumError> {
        let bytes = self.unsnapshotted.load(Ordering::Relaxed);
        let due = bytes >= self.options.max_bytes_between_snapshots
            || self.snapshot_deadline().is_some_and(|at| at <= now);
        if bytes > 0 && due {
            self.last_snapshot = now;
            let Shared { machine, raft, .. } = &*self.shared;
            // A follower may have entries, but not know yet that any of them is committed.
            if machine.applied() > machine.snapshot_id() {
                raft.trigger().snapshot().await.map_err(stopped)?;
            }
        }
        Ok(())
    }

    /// Waits until this node has applied a further entry.
    pub async fn next_applied(&self) {
        let before = self.shared.machine.applied();
        let mut metrics = self.shared.raft.data_metrics();
        if metrics
            .wait_until(|m| m.last_applied > before)
            .await
            .is_err()
        {
            // `lead` reports that raft has stopped.
            std::future::pending::<()>().await;
        }
    }

    /// When a snapshot is due because of its age; `None` if the log has not grown since the last
    /// one.
    pub fn snapshot_deadline(&self) -> Option<Mono> {
        (self.unsnapshotted.load(Ordering::Relaxed) > 0)
            .then(|| self.last_snapshot + self.options.max_snapshot_interval)
    }

    pub fn describe(&self) -> QuorumDescription {
        let shared = &self.shared;
        let metrics = shared.raft.metrics().borrow_watched().clone();
        let next = |index: Option<u64>| index.map_or(0, |i| i as i64 + 1);
        let membership = metrics.membership_config.membership();
        let node = |key| (key, membership.get_node(&key).cloned().unwrap_or_default());
        let voters = shared.machine.voters();
        let members = membership.nodes().map(|(key, _)| *key);
        let learners = members.filter(|key| !voters.contains(key));
        let members = shared.candidates();
        let now = shared.clock.mono();
        let state = shared.state.lock();
        let states = metrics.replication.iter().flatten().map(|(key, matched)| {
            let lead = state.lead.as_ref();
            let answers = lead.map(|lead| lead.answers(key)).unwrap_or_default();
            let state = MemberState {
                log_end: next(matched.map(|id| id.index)),
                silent_for: answers.confirmed.map(|at| now.since(at)),
            };
            (*key, state)
        });
        QuorumDescription {
            leader: metrics.current_leader,
            high_watermark: shared.machine.applied_end() as Offset,
            log_end: next(metrics.last_log_index),
            voters: voters.iter().copied().map(node).collect(),
            learners: learners.map(node).collect(),
            states: states.filter(|(key, _)| *key != shared.key).collect(),
            members,
        }
    }

    /// Stops the quorum and releases the directory.
    pub async fn shutdown(self) {
        if let Err(error) = self.shared.raft.shutdown().await {
            tracing::error!(%error, "the metadata quorum did not stop cleanly");
        }
        self.shared.machine.written().await;
    }
}

/// Ends the published changes, so that the threads that apply them end, too.
impl Drop for MetadataQuorum {
    fn drop(&mut self) {
        self.shared.machine.unpublish();
    }
}

/// Probes the disks and the port, acts on the results, and stays ready to lead, until raft stops.
async fn keep_watch(shared: Arc<Shared>, disk: Arc<dyn Disk>, options: QuorumOptions) {
    let log_dirs = options.log_dirs.into_iter();
    let log_dirs = join_all(log_dirs.map(|dir| probe_log_dir(&shared, disk.clone(), dir)));
    let watching = async {
        tokio::join!(
            probe_metadata(&shared, disk.clone(), options.dir),
            log_dirs,
            troubles::watch(&shared, options.peers.concerns()),
            callbacks::watch(&shared, options.peers.concerns()),
            standby::stay_connected(&shared),
        )
    };
    tokio::select! {
        biased;
        () = shared.raft_stopped() => {}
        _ = watching => {}
    }
}

/// Prepares an empty directory. For the only voter of a new cluster, the files are as if it had
/// led before, so raft elects it at once.
fn format(
    disk: Arc<dyn Disk>,
    options: &QuorumOptions,
    log: &mut MetadataLog,
) -> Result<VoterFiles, QuorumError> {
    match log.last() {
        None => {}
        // A crash interrupted this function between the log and the voter file. Nothing was claimed
        // or acknowledged yet.
        Some(last) if last.index <= 1 => log.truncate(0)?,
        Some(_) => {
            return Err(QuorumError::VoterMissing {
                dir: options.dir.clone(),
            });
        }
    }
    if let Start::Join { directory_id } = options.start {
        let key = VoterKey {
            id: options.node_id,
            dir: directory_id,
        };
        return VoterFiles::create_joining(disk, &options.dir, key);
    }
    let key = VoterKey {
        id: options.node_id,
        dir: uuid64::random(),
    };
    let sole = raft::sole_voter(key, BTreeMap::from([(key, options.node.clone())]));
    log.append(vec![
        Entry {
            log_id: entry_id(0, VoterKey::default(), 0),
            payload: EntryPayload::Membership(sole),
        },
        Entry {
            log_id: entry_id(1, key, 1),
            payload: EntryPayload::Blank,
        },
    ])?;
    VoterFiles::create(disk, &options.dir, key, Vote::new_committed(1, key))
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
