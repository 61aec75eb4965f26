//! The task that runs the controller. While this node leads the quorum, it claims the role of
//! active controller and decides requests in rounds. While another node leads, it rejects requests.
//!
//! A round takes all requests that wait in the mailbox, decides them on one draft, proposes their
//! records, and responds after the records are applied. Requests that arrive during a round wait
//! for the next one. This is group commit: one disk sync for all requests of a round. The draft is
//! dropped after each round, so the metadata is not kept in memory twice.
//!
//! Invariant: a response is sent only after its records are committed or, if it has none, after
//! this node has proven that it still leads.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use uuid::Uuid;

use super::activation::activation_batch;
use super::mailbox::{Mailbox, Submission, not_controller};
use super::pace::Pace;
use super::round::{Decided, Round};
use super::space::Space;
use crate::Controller;
use crate::brokers::failure_detection::Suspect;
use crate::quorum::{MetadataQuorum, QuorumError, QuorumPort};
use crate::request::Moment;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::Settings;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::features::LOWEST_KLAMM_VERSION;
use klamm_base::metadata::{Applied, MetadataImage, MetadataRecord, RecordBatch};
use klamm_base::metrics::controller::ControllerMetrics;
use klamm_base::tasks::{Subtasks, spawn_vital};
use klamm_base::time::{Clock, Mono};
use klamm_network::peer::{Peers, Probe};
use klamm_protocol::peer::Purpose;

/// Time for a broker to return after it has closed its connection.
const RETURN_WITHIN: Duration = Duration::from_millis(300);
/// How long a stop waits for the other voters. They may answer heartbeats but commit nothing, and this
/// node then keeps the lead.
const LAST_ROUND: Duration = Duration::from_secs(1);

pub struct Driver {
    pub quorum: MetadataQuorum,
    /// The leader of the quorum, as far as this node knows.
    pub leaders: watch::Receiver<Option<BrokerId>>,
    pub peers: Arc<Peers>,
    pub settings: Arc<Settings>,
    pub first_records: Vec<MetadataRecord>,
    pub cluster_id: Uuid,
    pub ignores_case: bool,
    pub clock: Clock,
    pub mailbox: Mailbox,
    pub metrics: Arc<ControllerMetrics>,
    /// Nodes that have closed their connection to this controller.
    pub disconnected: mpsc::UnboundedReceiver<BrokerId>,
    /// Its sender is dropped when the controller must stop.
    pub stop: watch::Receiver<()>,
}

/// Why this node stopped being the active controller.
enum End {
    /// Another node leads, or this node must claim leadership again.
    LeadershipLost,
    Stop,
}

impl Driver {
    /// Runs until the controller is stopped or the quorum fails.
    pub async fn run(mut self) -> Result<(), QuorumError> {
        let result = loop {
            let image = match self.follow().await {
                Ok(Some(image)) => image,
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            };
            let previous = image.controller_id();
            let term = match self.claim(&image).await {
                Ok(true) => self.serve(previous).await,
                Ok(false) => continue,
                Err(error) => Err(error),
            };
            self.quorum.port().set_rules(None);
            match term {
                Ok(End::LeadershipLost) => {
                    tracing::info!("this node is no longer the active controller")
                }
                Ok(End::Stop) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        if let Err(error) = &result {
            tracing::error!(%error, "the controller has stopped");
        }
        self.quorum.shutdown().await;
        result
    }

    /// Rejects requests until this node leads the quorum. `None` if the controller must stop.
    async fn follow(&mut self) -> Result<Option<MetadataImage>, QuorumError> {
        loop {
            let wake = self.upkeep().await?;
            // Requests that arrive after the election wait until this node is active.
            let leads = self.leads();
            tokio::select! {
                biased;
                _ = self.stop.changed() => return Ok(None),
                led = self.quorum.lead() => return led.map(Some),
                _ = self.leaders.changed() => {}
                submission = self.mailbox.next(), if !leads => match submission {
                    Some(rejected) => drop(rejected),
                    None => return Ok(None),
                },
                Some(_) = self.disconnected.recv() => {}
                () = self.quorum.next_applied(), if !leads => {}
                () = self.clock.sleep_until(wake) => {}
            }
        }
    }

    /// Regular work of the quorum. Returns when there will be more.
    async fn upkeep(&mut self) -> Result<Option<Mono>, QuorumError> {
        let now = self.clock.mono();
        self.quorum.maybe_snapshot(now).await?;
        Ok(self.quorum.snapshot_deadline())
    }

    /// Whether this node leads the quorum. The next change will wake the caller.
    fn leads(&mut self) -> bool {
        *self.leaders.borrow_and_update() == Some(self.quorum.key().id)
    }

    /// Runs work that needs the other voters. If it delays a stop, this node acts as if it had lost
    /// the lead.
    async fn until_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, QuorumError>>,
    ) -> Result<T, QuorumError> {
        let mut stop = self.stop.clone();
        let overdue = async {
            let _ = stop.changed().await;
            tokio::time::sleep(LAST_ROUND).await;
        };
        tokio::select! {
            biased;
            done = work => done,
            () = overdue => Err(QuorumError::NotLeader { leader: None }),
        }
    }

    /// Claims the role of active controller. Returns false if another node claimed it first.
    async fn claim(&mut self, image: &MetadataImage) -> Result<bool, QuorumError> {
        let batch = activation_batch(
            image,
            self.quorum.key().id,
            self.cluster_id,
            self.clock.wall_ms(),
            &self.first_records,
        );
        let epoch = batch.claim_epoch;
        match self.until_stopped(self.quorum.propose(batch)).await {
            Ok(Applied::Ok { offset }) => {
                tracing::info!(epoch, offset, "this node is the active controller");
                self.report_election(image);
                Ok(true)
            }
            Ok(Applied::Fenced { .. }) | Err(QuorumError::NotLeader { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// `before` is the metadata of the previous controller.
    fn report_election(&self, before: &MetadataImage) {
        let (id, previous) = (self.quorum.key().id, before.controller_id());
        let cause = if before.cluster().is_none() {
            "it created the cluster".to_owned()
        } else if previous == id {
            "it won the election after a restart, or after it had lost the other voters".to_owned()
        } else if self.quorum.port().got_leadership_by_transfer() {
            format!("node {previous} transferred the role to it")
        } else {
            format!("the voters lost contact with node {previous}, the previous controller")
        };
        let message = format!("Node {id} became the active controller, because {cause}.");
        let mut event = Event::new(Kind::ControllerElected, message).node(id);
        if previous >= 0 && previous != id {
            event = event.node(previous);
        }
        self.peers.events().record(event);
    }

    /// `previous` is the node that was the active controller before.
    async fn serve(&mut self, previous: BrokerId) -> Result<End, QuorumError> {
        let seed = Uuid::new_v4().as_u128();
        let image = self.quorum.image();
        let mut controller =
            Controller::new(self.settings.clone(), seed, &image, self.clock.mono())
                .counted_by(self.metrics.clone())
                .reporting_to(self.peers.events().clone());
        controller.ignores_case = self.ignores_case;
        if let Some(silence) = self.quorum.port().silence_of_predecessor(previous) {
            controller.count_silence(previous, silence, self.clock.mono());
        }
        let mut probes = Subtasks::default();
        for suspect in controller.suspects(&image) {
            probes.start(probe(self.peers.clone(), suspect));
        }
        let (mut pace, mut seq) = (Pace::default(), image.last_seq());
        let is_outdated = image.klamm_version() < LOWEST_KLAMM_VERSION;
        drop(image);
        if is_outdated
            && !self
                .round(&mut controller, Some(conversion()), &mut probes)
                .await?
        {
            return Ok(End::LeadershipLost);
        }
        loop {
            let upkeep = self.upkeep().await?;
            if !self.leads() {
                return Ok(End::LeadershipLost);
            }
            if controller.take_voter_news() {
                let rules = controller.voter_rules(&self.quorum.image());
                self.quorum.port().set_rules(Some(rules));
            }
            let wake = [Some(controller.next_deadline()), upkeep];
            let submission = tokio::select! {
                biased;
                _ = self.stop.changed() => return Ok(End::Stop),
                _ = self.leaders.changed() => continue,
                Some(id) = self.disconnected.recv() => {
                    let now = self.clock.mono();
                    if let Some(suspect) = controller.suspect(&self.quorum.image(), id, now) {
                        probes.start(probe(self.peers.clone(), suspect));
                    }
                    continue;
                }
                Some((suspect, found)) = probes.join_next() => Some(probed(suspect, found)),
                submission = self.mailbox.next() => match submission {
                    Some(submission) => Some(submission),
                    None => return Ok(End::Stop),
                },
                () = self.clock.sleep_until(wake.into_iter().flatten().min()) => None,
            };
            let began = self.clock.mono();
            if !self.round(&mut controller, submission, &mut probes).await? {
                return Ok(End::LeadershipLost);
            }
            self.excuse_silence(&mut controller, began);
            for id in controller.take_departed() {
                spawn_vital("member-removal", remove_member(self.quorum.port(), id));
            }
            let pause = {
                let image = self.quorum.image();
                let has_committed = std::mem::replace(&mut seq, image.last_seq()) != seq;
                has_committed.then(|| pace.committed(image.brokers().len(), self.clock.mono()))
            };
            if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// The other nodes that answer this one.
    fn running(&self) -> Vec<BrokerId> {
        let members = self.quorum.port().running_members();
        members.iter().map(|key| key.id).collect()
    }

    /// Call it after work that began at this time, and that may have waited for a disk.
    fn excuse_silence(&self, controller: &mut Controller, began: Mono) {
        let now = self.clock.mono();
        controller.excuse_silence(now.since(began), || self.running(), now);
    }

    /// Decides waiting requests and due tasks. Returns false if leadership was lost.
    async fn round(
        &mut self,
        controller: &mut Controller,
        mut submission: Option<Submission>,
        probes: &mut Subtasks<(Suspect, Probe)>,
    ) -> Result<bool, QuorumError> {
        let (mut now, wall_ms) = (self.clock.mono(), self.clock.wall_ms());
        let image = self.quorum.image();
        let (epoch, seq) = (image.claim_epoch(), image.last_seq() + 1);
        controller.wall_ms = wall_ms;
        let mut round = Round::new(image);
        let mut space = None;
        while let Some(Submission { is_change, decide }) = submission {
            // A heartbeat at the end of a long round renews the session from then on.
            now = self.clock.mono();
            let mut decided = {
                let moment = Moment {
                    draft: round.draft(),
                    now,
                    wall_ms,
                    quorum: &|| self.quorum.describe(),
                };
                decide(controller, &moment)
            };
            if is_change && !decided.records.is_empty() {
                if space.is_none() {
                    space = self.quorum.room().await.map(Space::new);
                    self.excuse_silence(controller, now);
                }
                decided = match &mut space {
                    Some(space) => space.admit(decided),
                    None => decided.refused(not_controller()),
                };
            }
            round.take(controller, now, decided);
            submission = match round.is_full() {
                true => None,
                false => self.mailbox.try_next().or_else(|| {
                    let (suspect, found) = probes.try_join_next()?;
                    Some(probed(suspect, found))
                }),
            };
        }
        // Heartbeats may be missing because the port of this node is closed.
        let port = self.quorum.port();
        let transfers_leadership =
            controller.keep_sessions(port.since_last_request(), || self.running(), now);
        let mut is_due = controller.is_due(now);
        while is_due {
            let due = controller.on_time(round.draft(), now);
            round.take(controller, now, Decided::internal(due));
            // The nodes of a lost rack are fenced in one commit.
            is_due = controller.next_stale(now).is_some() && !round.is_full();
        }
        let (batches, replies) = round.finish();
        let mut replies = replies.into_iter().peekable();
        let is_read_only = replies.peek().is_some_and(|(batches, _)| *batches == 0);
        let mut release = |applied: usize, result: Result<(), ApiError>| {
            while let Some((_, reply)) = replies.next_if(|(batches, _)| *batches <= applied) {
                reply(result.clone());
            }
        };
        let mut outcome = Ok(true);
        if is_read_only {
            outcome = led(self.until_stopped(self.quorum.confirm_lead()).await);
        }
        if let Ok(true) = outcome {
            release(0, Ok(()));
        }
        for (n, records) in batches.into_iter().enumerate() {
            if !matches!(outcome, Ok(true)) {
                break;
            }
            let batch = RecordBatch {
                claim_epoch: epoch,
                seq: seq + n as u64,
                records,
            };
            outcome = match self.until_stopped(self.quorum.propose(batch)).await {
                Ok(Applied::Ok { .. }) => {
                    release(n + 1, Ok(()));
                    Ok(true)
                }
                Ok(Applied::Fenced { .. }) => Ok(false),
                Err(error) => {
                    release(n + 1, Err(lost()));
                    led(Err(error))
                }
            };
        }
        release(usize::MAX, Err(not_controller()));
        // Not earlier: a successor without the entries of this round would lose its election.
        if transfers_leadership {
            spawn_vital("controller-hand-over", async move {
                port.transfer_leadership_if_unreachable().await
            });
        }
        outcome
    }
}

/// Whether this node still leads, by the result of an operation that only the leader may do.
fn led(result: Result<(), QuorumError>) -> Result<bool, QuorumError> {
    match result {
        Ok(()) => Ok(true),
        Err(QuorumError::NotLeader { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn remove_member(quorum: QuorumPort, id: BrokerId) {
    if let Err(error) = quorum.remove(id).await {
        tracing::warn!(node = id, %error, "cannot remove a node from the metadata quorum; unregister it again");
    }
}

async fn probe(peers: Arc<Peers>, suspect: Suspect) -> (Suspect, Probe) {
    // A new leader has just connected to each node that runs.
    if suspect.disconnected.is_none() && peers.is_connected(suspect.id, Purpose::QuorumHeartbeat) {
        return (suspect, Probe::Alive);
    }
    let returned = tokio::time::sleep(RETURN_WITHIN);
    let found = peers.probe(suspect.id, RETURN_WITHIN).await;
    if found == Probe::Silent {
        returned.await;
    }
    (suspect, found)
}

/// The conversion of older metadata, as a request of the controller to itself.
fn conversion() -> Submission {
    Submission {
        is_change: false,
        decide: Box::new(|controller, at| Decided::internal(controller.convert_metadata(at.draft))),
    }
}

/// The decision about a probed broker, as a request of the controller to itself.
fn probed(suspect: Suspect, found: Probe) -> Submission {
    Submission {
        is_change: false,
        decide: Box::new(move |controller, at| {
            Decided::internal(controller.on_probed(at.draft, suspect, found))
        }),
    }
}

/// The error for requests whose decision may take effect or not.
fn lost() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "The active controller changed before the decision was replicated. It may still take effect.",
    )
}
