//! The requests of `klamm backup`, and the restore point of a node that stops. Any node passes them to the
//! controller's node, which answers at once; the sender asks again until the outcome is there.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};
use uuid::Uuid;

use super::taking::{MAX_PROBLEMS, failed, is_complete, obstacle_of};
use super::{STEP_TIMEOUT, nodes_of, request};
use crate::Tier;
use crate::restore::{self, OnProgress, Progress, RestoreOptions};
use crate::store::StoreError;
use klamm_base::events::{Actor, Event, Kind};
use klamm_base::ids::{LeaderEpoch, NO_LEADER, TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::{catching, spawn_isolated};
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::membership::leaving;
use klamm_protocol::backup::{
    Action, BackupStepRequest, Outcome, RunBackupRequest, RunBackupResponse, Step,
};
use klamm_protocol::peer::Purpose;

/// A request whose sender has not asked for this time is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
const MAX_REQUESTS: usize = 1000;
const MAX_VERIFICATIONS: usize = 2;
const POLL: Duration = Duration::from_millis(10);
const SWEEP_POLL: Duration = Duration::from_millis(100);
/// A purge gives up if no partition has finished its sweep for this time.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Requests(HashMap<Uuid, Request>);

struct Request {
    action: Action,
    asked: Instant,
    state: State,
}

enum State {
    Waiting,
    Served,
    /// With the bytes that are left.
    Verifying(
        Arc<AtomicI64>,
        #[expect(dead_code, reason = "only its drop matters")] AbortOnDropHandle<()>,
    ),
    Done(Outcome),
}

impl Requests {
    pub fn has_waiting(&mut self) -> bool {
        self.0.retain(|_, it| it.asked.elapsed() < FORGOTTEN_AFTER);
        self.0.values().any(|it| matches!(it.state, State::Waiting))
    }

    /// Whether a sender waits for the present cut.
    pub fn is_serving(&self) -> bool {
        let mut all = self.0.values();
        all.any(|it| matches!(it.state, State::Served) && it.asked.elapsed() < STEP_TIMEOUT)
    }

    /// The actions of the waiting requests, and of those that a panic has interrupted.
    fn begin(&mut self) -> Vec<Action> {
        let open = self
            .0
            .values_mut()
            .filter(|it| matches!(it.state, State::Waiting | State::Served));
        let begun = open.map(|request| {
            request.state = State::Served;
            request.action
        });
        begun.collect()
    }

    fn finish(&mut self, outcome: &Outcome) {
        for request in self
            .0
            .values_mut()
            .filter(|it| matches!(it.state, State::Served))
        {
            request.state = State::Done(outcome.clone());
        }
    }
}

fn leader_epochs(image: &MetadataImage) -> HashMap<(TopicId, i32), LeaderEpoch> {
    let epochs = image.topics().iter_by_id().flat_map(|topic| {
        let partitions = topic.iter();
        partitions.map(|(number, it)| ((topic.id, number), it.leader_epoch))
    });
    epochs.collect()
}

fn refused(error: ApiError) -> RunBackupResponse {
    RunBackupResponse {
        error_code: error.code.code(),
        error_message: error.message.unwrap_or_default(),
        ..RunBackupResponse::default()
    }
}

impl Tier {
    pub(crate) async fn run_backup(
        self: Arc<Self>,
        request: RunBackupRequest,
        actor: Actor,
    ) -> RunBackupResponse {
        let is_new_purge = request.action == Action::Purge as i8
            && request.ticket.is_nil()
            && !request.is_forwarded;
        let response = self.ask_keeper(request).await.unwrap_or_else(refused);
        if is_new_purge && response.error_code == 0 {
            let message = "A purge deletes all earlier restore points, and the deleted topics and records in them.";
            self.broker
                .events()
                .record(Event::new(Kind::BackupPurged, message).by(actor));
        }
        response
    }

    async fn ask_keeper(
        self: &Arc<Self>,
        request: RunBackupRequest,
    ) -> Result<RunBackupResponse, ApiError> {
        let keeper = self.broker.metadata.image().controller_id();
        if self.is_controller() {
            return self.accept(&request);
        }
        if request.is_forwarded || [NO_LEADER, self.broker.id].contains(&keeper) {
            return Err(ErrorCode::NotController.into());
        }
        let request = RunBackupRequest {
            is_forwarded: true,
            ..request
        };
        let asking = async {
            let connection = self.broker.peers.connection(keeper, Purpose::Backup).await;
            connection.ok()?.send_version(&request, 0).await.ok()
        };
        let response = timeout(STEP_TIMEOUT, asking).await.ok().flatten();
        response.ok_or_else(|| ErrorCode::NotController.into())
    }

    /// A ticket of another controller begins the action again.
    fn accept(self: &Arc<Self>, request: &RunBackupRequest) -> Result<RunBackupResponse, ApiError> {
        let action = Action::from_code(request.action).ok_or(ErrorCode::InvalidRequest)?;
        let obstacle = self.ownership.lock().obstacle();
        if let Some(obstacle) = obstacle.filter(|_| action != Action::Verify && !self.is_owner()) {
            let message = format!(
                "node {} uploads nothing: {}. {}",
                self.broker.id, obstacle.problem, obstacle.advice
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        if action == Action::Purge && request.ticket.is_nil() && self.is_restoring_a_topic() {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "a topic is being restored from the backup; wait for that, or delete the topic. `klamm cluster status` shows it",
            ));
        }
        let uploading_bytes = self.points.keeper.lock().left_bytes;
        let mut requests = self.points.requests.lock();
        let mut ticket = request.ticket;
        if !requests.0.contains_key(&ticket) {
            requests.has_waiting();
            if requests.0.len() >= MAX_REQUESTS {
                requests
                    .0
                    .retain(|_, it| !matches!(it.state, State::Done(_)));
            }
            let verifying = requests
                .0
                .values()
                .filter(|it| matches!(it.state, State::Verifying(..)));
            let is_busy = action == Action::Verify && verifying.count() >= MAX_VERIFICATIONS;
            if is_busy || requests.0.len() >= MAX_REQUESTS {
                return Err(ApiError::new(
                    ErrorCode::PolicyViolation,
                    "too many such commands are running; try again when one has ended",
                ));
            }
            ticket = Uuid::new_v4();
            let state = match action {
                Action::Verify => self.begin_verification(ticket, request.at_ms),
                Action::Now | Action::Purge => State::Waiting,
            };
            requests.0.insert(
                ticket,
                Request {
                    action,
                    asked: Instant::now(),
                    state,
                },
            );
            self.points.has_request.notify_one();
        }
        let own = requests.0.get_mut(&ticket).expect("it was added");
        own.asked = Instant::now();
        let (left_bytes, outcome) = match &own.state {
            State::Waiting | State::Served => (uploading_bytes, None),
            State::Verifying(left, _) => (left.load(Relaxed), None),
            State::Done(outcome) => (0, Some(outcome.clone())),
        };
        Ok(RunBackupResponse {
            ticket,
            left_bytes,
            outcome,
            ..RunBackupResponse::default()
        })
    }

    /// Takes one restore point, for the interval and for all waiting requests.
    pub(super) async fn serve_requests(self: &Arc<Self>) -> Outcome {
        let actions = self.points.requests.lock().begin();
        let outcome = if actions.contains(&Action::Purge) {
            let mut objects = 0;
            let outcome = self.purge(&mut objects).await.unwrap_or_else(failed);
            Outcome { objects, ..outcome }
        } else {
            self.take_point(!actions.is_empty()).await
        };
        self.points.requests.lock().finish(&outcome);
        outcome
    }

    /// It deletes before it writes, because the bucket may be full. One restore point exists at every moment.
    /// Counts the `deleted` ones.
    async fn purge(self: &Arc<Self>, deleted: &mut i64) -> Result<Outcome, StoreError> {
        self.keep_offsets_of_left_out_topics().await?;
        let purged = self.give_up_deleted_topics().await?;
        *deleted += self.delete_earlier_points().await?;
        self.sweep(false, false).await?;
        if !is_complete(&self.take_point(true).await) {
            *deleted += self.delete_earlier_points().await?;
            self.empty_deleted_topics(true).await?;
            self.sweep(false, true).await?;
            self.take_point(true).await;
        }
        *deleted += self.delete_earlier_points().await?;
        self.empty_deleted_topics(true).await?;
        self.sweep(true, false).await?;
        let mut outcome = self.take_point(true).await;
        self.delete_earlier_points().await?;
        self.sweep(false, false).await?;
        self.look_after_purge(&purged, &mut outcome).await?;
        outcome.problems.truncate(MAX_PROBLEMS);
        Ok(outcome)
    }

    /// Returns when all leaders have deleted what the newest restore point does not need.
    async fn sweep(self: &Arc<Self>, rewrites: bool, makes_room: bool) -> Result<(), StoreError> {
        let failed = |why: &str| StoreError::Failed(format!("the purge is incomplete: {why}"));
        let (_, verdict) = self
            .verdict()
            .ok_or_else(|| failed("the bucket has another owner"))?;
        let id = Uuid::new_v4().as_u64_pair().1 as i64;
        let sweep = BackupStepRequest {
            verdict,
            rewrites,
            makes_room,
            ..request(Step::Sweep, id)
        };
        let nodes = nodes_of(&self.broker.metadata.image(), self.broker.id);
        let before = leader_epochs(&self.committed_image());
        let has_same_leaders = || {
            let mut now = leader_epochs(&self.committed_image()).into_iter();
            now.all(|(partition, epoch)| before.get(&partition).is_none_or(|it| *it == epoch))
        };
        let mut progress = (i64::MAX, Instant::now());
        loop {
            let responses = self.ask_all(&nodes, &sweep, STEP_TIMEOUT).await;
            let left: i64 = responses.iter().map(|(_, it)| it.left).sum();
            if left != progress.0 {
                progress = (left, Instant::now());
            }
            let problem = responses.iter().find_map(|(_, it)| it.problem.as_ref());
            match problem {
                _ if responses.len() < nodes.len() => return Err(failed("a node does not answer")),
                _ if left == 0 && has_same_leaders() => return Ok(()),
                _ if left == 0 => return Err(failed("a leader has changed")),
                Some(why) if progress.1.elapsed() > STEP_TIMEOUT * 4 => return Err(failed(why)),
                _ if progress.1.elapsed() > SWEEP_TIMEOUT || !self.is_keeper() => {
                    return Err(failed("it makes no progress"));
                }
                _ => sleep(SWEEP_POLL).await,
            }
        }
    }

    fn begin_verification(self: &Arc<Self>, ticket: Uuid, at: Option<TimestampMs>) -> State {
        let (tier, left) = (self.clone(), Arc::new(AtomicI64::new(0)));
        let (counter, stop) = (left.clone(), self.stop.clone());
        let on_progress: OnProgress = Arc::new(move |progress| match progress {
            Progress::Verifying(bytes) => counter.store(bytes as i64, Relaxed),
            Progress::Downloaded(bytes) => drop(counter.fetch_sub(bytes as i64, Relaxed)),
            _ => {}
        });
        let verifying = async move {
            let verified = catching(tier.verify(at, on_progress)).await;
            let outcome = verified
                .unwrap_or_else(|panicked| Err(panicked.to_string()))
                .unwrap_or_else(failed);
            if let Some(request) = tier.points.requests.lock().0.get_mut(&ticket) {
                request.state = State::Done(outcome);
            }
        };
        let _on_runtime = self.runtime.enter();
        let task = spawn_isolated(async move {
            stop.run_until_cancelled_owned(verifying).await;
        });
        State::Verifying(left, AbortOnDropHandle::new(task))
    }

    /// Also tells the leaders about bad objects, so that they mend or report them.
    async fn verify(
        self: &Arc<Self>,
        at: Option<TimestampMs>,
        on_progress: OnProgress,
    ) -> Result<Outcome, String> {
        let objects = self.objects().map_err(|error| error.to_string())?.clone();
        // The status must not contradict the result.
        self.read_catalog()
            .await
            .map_err(|error| error.to_string())?;
        let options = RestoreOptions::at(at, self.broker.record_time())
            .map_err(|error| error.with_advice())?;
        let tier = self.clone();
        let rate = Arc::new(move || tier.broker.config().bucket.fetch_rate);
        let verified = restore::verify(objects, options, rate, on_progress).await;
        let mut verified = verified.map_err(|error| error.with_advice())?;
        verified.outcome.problems.truncate(MAX_PROBLEMS);
        if self.is_keeper() && at.is_none() && !verified.suspects.is_empty() {
            let suspect = BackupStepRequest {
                suspects: verified.suspects,
                ..request(Step::Suspect, 0)
            };
            let nodes = nodes_of(&self.broker.metadata.image(), self.broker.id);
            self.ask_all(&nodes, &suspect, STEP_TIMEOUT).await;
        }
        Ok(verified.outcome)
    }

    /// Takes a restore point before this node stops, and says in the log what the backup lacks. Any node may be the
    /// last one that can: several may stop at once, and without a majority, nothing is committed.
    pub async fn before_stop(self: &Arc<Self>, time_limit: Duration) {
        let deadline = Instant::now() + time_limit;
        if self.is_temporary || !self.has_bucket(&self.broker.metadata.image()) {
            return;
        }
        let is_surveyed = self.uploader.catch_up().await;
        let taken = timeout_at(deadline, self.take_last_point()).await;
        let why = match taken {
            Ok(Ok(outcome)) => match obstacle_of(&outcome) {
                None if self.broker.peers.is_alone() => {
                    return info!("took a restore point; the backup is complete");
                }
                None => {
                    return info!(
                        "took a restore point; it lacks the records that clients have written since the stop began"
                    );
                }
                Some(why) => why,
            },
            Ok(Err(error)) => error
                .message
                .unwrap_or_else(|| "the cluster has no active controller".into()),
            Err(_) => format!(
                "the uploads have not ended within {} s",
                time_limit.as_secs_f32()
            ),
        };
        let described = self.describe_here();
        if described.age_ms == 0 && is_surveyed {
            return info!(
                "the backup has all records that this node received before its stop began"
            );
        }
        let waiting_bytes: i64 = described.topics.iter().map(|it| it.waiting_bytes).sum();
        warn!(
            why,
            waiting_bytes,
            backup_age_seconds = described.age_ms / 1000,
            "stopping without a new restore point, so the backup may lack the newest records. To complete it, start the nodes and run `klamm backup now`"
        );
    }

    async fn take_last_point(self: &Arc<Self>) -> Result<Outcome, ApiError> {
        let mut request = RunBackupRequest {
            action: Action::Now as i8,
            ..RunBackupRequest::default()
        };
        loop {
            let response = tokio::select! {
                response = self.ask_keeper(request.clone()) => response?,
                () = leaving::no_controller(&self.broker) => return Err(ErrorCode::NotController.into()),
            };
            if response.error_code != 0 {
                let message = Some(response.error_message).filter(|it| !it.is_empty());
                return Err(ApiError {
                    message,
                    ..ErrorCode::NotController.into()
                });
            }
            if let Some(outcome) = response.outcome {
                return Ok(outcome);
            }
            request.ticket = response.ticket;
            sleep(POLL).await;
        }
    }
}
