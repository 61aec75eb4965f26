//! The task that runs one shard: receives requests, loads the log, decides, appends, replays and
//! replies.
//!
//! There is one task per led partition, from election to resignation. It sleeps until a request, a
//! commit or a deadline of the shard wakes it. Invariants:
//! - requests are decided in the order of the mailbox. Those that wait at the same time share one
//!   appended batch;
//! - a reply is sent when the log is committed up to the end at which it was decided. Errors are
//!   sent immediately;
//! - if the log rejects an append or does not match, the shard ([`super::active`]) is dropped and
//!   loaded again, and its waiting requests get a retriable error. The same follows a panic;
//! - without a shard, every request gets an immediate reply;
//! - while the log has too few in-sync replicas, the shard stays loaded and answers reads. Requests
//!   that may write get an error, and notices and timers wait.
//!
//! The errors are those of Kafka's CoordinatorRuntime. [`super::mailbox::client_error`] translates
//! them for clients.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_base::tasks::{Restarter, Restarts, blocking, spawn_vital};

use super::active::Active;
pub use super::active::Place;
use super::loader::{self, Loaded};
use super::log::CoordinatorLog;
use super::mailbox::{self, Envelope, Inbox, Mailbox};
use super::shard::Shard;

/// Requests to decide before the batch is appended.
const DECIDED_AT_ONCE: usize = 128;
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// Starts the task of a shard. It runs until `stop` is called.
pub fn start<S: Shard, L: CoordinatorLog>(
    place: Place<L>,
    new_shard: impl Fn() -> S + Send + 'static,
    stop: CancellationToken,
    restarter: &Restarter,
) -> Mailbox<S> {
    let restarts = restarter.task(format!("coordinator of {}", place.log.topic_partition()));
    let (mailbox, inbox) = mailbox::new();
    let runtime = Runtime {
        place,
        stop,
        inbox,
        notice: None,
    };
    spawn_vital("coordinator", runtime.run(new_shard, restarts));
    mailbox
}

/// Why a shard stopped serving.
enum Ended {
    Stopped,
    /// The log rejected an append; the shard must be loaded again.
    Failed(ErrorCode),
}

struct Runtime<S: Shard, L> {
    place: Place<L>,
    stop: CancellationToken,
    /// Keeps notices while no shard is loaded.
    inbox: Inbox<S>,
    /// The next notice, until the log accepts appends.
    notice: Option<S::Request>,
}

impl<S: Shard, L: CoordinatorLog> Runtime<S, L> {
    async fn run(mut self, new_shard: impl Fn() -> S, restarts: Restarts) {
        let mut retry = RETRY_MIN;
        loop {
            let shard = new_shard();
            let serving = async {
                match self.load(shard).await {
                    Ok((shard, loaded)) => {
                        let served_from = self.place.clock.mono();
                        let ended = self.serve(shard, loaded).await;
                        if self.place.clock.mono().since(served_from) > RETRY_MAX {
                            retry = RETRY_MIN;
                        }
                        ended
                    }
                    Err(ended) => ended,
                }
            };
            let ended = restarts.run(Box::pin(serving)).await;
            let refusal = match ended.unwrap_or(Ended::Failed(ErrorCode::CoordinatorNotAvailable)) {
                Ended::Stopped => break,
                // The next leader is not chosen here: wait to be stopped, or replaced by the task
                // of a later epoch.
                Ended::Failed(ErrorCode::NotLeaderOrFollower) => {
                    let _ = self.refuse(ErrorCode::NotLeaderOrFollower, None).await;
                    break;
                }
                Ended::Failed(error) => error,
            };
            tracing::warn!(partition = %self.place.log.topic_partition(), error = ?refusal, "loading the coordinator again in {retry:?}");
            if self.refuse(refusal, Some(retry)).await.is_err() {
                break;
            }
            retry = (retry * 2).min(RETRY_MAX);
        }
        self.inbox.requests.close();
        while let Some(envelope) = self.inbox.requests.recv().await {
            let _ = envelope.reply.send(Err(ErrorCode::NotCoordinator));
        }
    }

    /// Answers every request with `error` for some time, or until stopped (`Err`).
    async fn refuse(&mut self, error: ErrorCode, time: Option<Duration>) -> Result<(), ()> {
        let until = async {
            match time {
                Some(time) => tokio::time::sleep(time).await,
                None => std::future::pending().await,
            }
        };
        tokio::pin!(until);
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return Err(()),
                () = &mut until => return Ok(()),
                envelope = self.inbox.requests.recv() => match envelope {
                    Some(envelope) => drop(envelope.reply.send(Err(error))),
                    None => return Err(()),
                },
            }
        }
    }

    /// Loads a shard on the blocking pool. Requests get "load in progress" meanwhile.
    async fn load(&mut self, mut shard: S) -> Result<(S, Loaded), Ended> {
        let (log, stop, started) = (
            self.place.log.clone(),
            self.stop.clone(),
            self.place.clock.mono(),
        );
        let growth = self.place.growth.clone();
        let loading = blocking(move || {
            loader::load(&*log, &mut shard, &stop, &growth).map(|loaded| (shard, loaded))
        });
        tokio::pin!(loading);
        let loaded = loop {
            tokio::select! {
                biased;
                loaded = &mut loading => break loaded,
                envelope = self.inbox.requests.recv() => match envelope {
                    Some(envelope) => drop(envelope.reply.send(Err(ErrorCode::CoordinatorLoadInProgress))),
                    None => return Err(Ended::Stopped),
                },
            }
        };
        match loaded {
            Ok((shard, Some(loaded))) => {
                tracing::debug!(
                    partition = %self.place.log.topic_partition(),
                    leader_epoch = self.place.leader_epoch,
                    records = loaded.records,
                    bytes = loaded.bytes,
                    "coordinator loaded in {:?}",
                    self.place.clock.mono().since(started)
                );
                Ok((shard, loaded))
            }
            Ok((_, None)) => Err(Ended::Stopped),
            Err(error) => Err(Ended::Failed(error)),
        }
    }

    /// Serves requests until stopped or until the log fails.
    async fn serve(&mut self, shard: S, loaded: Loaded) -> Ended {
        let mut active = Active::new(self.place.clone(), shard, loaded);
        match self.serve_active(&mut active).await {
            Ok(()) => {
                active.end(ErrorCode::NotCoordinator);
                Ended::Stopped
            }
            Err(error) => {
                active.end(error);
                Ended::Failed(error)
            }
        }
    }

    async fn serve_active(&mut self, active: &mut Active<S, L>) -> Result<(), ErrorCode> {
        active.loaded()?;
        let Place {
            log,
            leader_epoch,
            clock,
            ..
        } = self.place.clone();
        let mut requests = Vec::with_capacity(DECIDED_AT_ONCE);
        let mut committed = Committed::nothing();
        loop {
            active.release()?;
            let can_append = active.can_append()?;
            if let Some(notice) = self.notice.take_if(|_| can_append) {
                let at = active.at();
                active.decide(&at, notice, None)?;
                active.flush()?;
                continue;
            }
            if let Some(end) = active.awaits().filter(|end| *end != committed.end) {
                committed = Committed {
                    end,
                    future: Box::pin(log.wait_committed(leader_epoch, end)),
                };
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return Ok(()),
                outcome = &mut committed.future => {
                    outcome?;
                    committed = Committed::nothing();
                }
                () = clock.own().sleep_until(active.next_deadline(can_append)) => {
                    match can_append && active.can_append()? {
                        true => active.on_time()?,
                        false => active.expire(),
                    }
                }
                Some(notice) = self.inbox.notices.recv(), if self.notice.is_none() => {
                    self.notice = Some(notice);
                }
                received = self.inbox.requests.recv_many(&mut requests, DECIDED_AT_ONCE) => {
                    if received == 0 {
                        return Ok(());
                    }
                    let can_append = active.can_append()?;
                    let at = active.at();
                    for Envelope { request, reply } in requests.drain(..) {
                        if can_append || !S::may_write(&request) {
                            active.decide(&at, request, Some(reply))?;
                        } else {
                            let _ = reply.send(Err(ErrorCode::NotEnoughReplicas));
                        }
                    }
                    active.flush()?;
                }
            }
        }
    }
}

/// A pending commit, kept across other events.
struct Committed {
    end: Offset,
    future: Pin<Box<dyn Future<Output = Result<(), ErrorCode>> + Send>>,
}

impl Committed {
    fn nothing() -> Self {
        Self {
            end: Offset::MIN,
            future: Box::pin(std::future::pending()),
        }
    }
}

#[cfg(test)]
mod tests;
