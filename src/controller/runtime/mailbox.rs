//! The requests that wait for the controller, in two queues: heartbeats do not wait for other
//! requests, so a controller with much work fences no broker.

use tokio::sync::{mpsc, oneshot};

use super::round::Decided;
use crate::Controller;
use crate::decision::Decision;
use crate::request::{Kind, Moment};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::crash_point::panic_point;
use klamm_base::tasks::catching_now;

/// Maximum number of requests in each queue. Further callers wait for a free place.
const MAILBOX: usize = 1024;

type Decide = Box<dyn FnOnce(&mut Controller, &Moment<'_>) -> Decided + Send>;

/// A request with its response channel inside. Dropping it rejects the request with NOT_CONTROLLER.
pub struct Submission {
    /// A client has requested a change, which can be refused.
    pub is_change: bool,
    pub decide: Decide,
}

/// The controller's side.
pub struct Mailbox {
    vital: mpsc::Receiver<Submission>,
    others: mpsc::Receiver<Submission>,
}

/// The side that submits requests to the controller.
#[derive(Clone)]
pub struct Post {
    vital: mpsc::Sender<Submission>,
    others: mpsc::Sender<Submission>,
}

pub fn mailbox() -> (Post, Mailbox) {
    let (vital, vital_queue) = mpsc::channel(MAILBOX);
    let (others, other_queue) = mpsc::channel(MAILBOX);
    let mailbox = Mailbox {
        vital: vital_queue,
        others: other_queue,
    };
    (Post { vital, others }, mailbox)
}

impl Mailbox {
    /// Waits for a request. `None` if nothing can send one any more.
    pub async fn next(&mut self) -> Option<Submission> {
        tokio::select! {
            biased;
            submission = self.vital.recv() => submission,
            submission = self.others.recv() => submission,
        }
    }

    /// The next request, if one is waiting.
    pub fn try_next(&mut self) -> Option<Submission> {
        let vital = self.vital.try_recv().ok();
        vital.or_else(|| self.others.try_recv().ok())
    }
}

impl Post {
    /// Whether the controller has stopped.
    pub fn is_closed(&self) -> bool {
        self.others.is_closed()
    }

    /// Has the controller of this node decide a request. Returns after the decision is durable and
    /// applied.
    ///
    /// # Errors
    /// The error of the decision; NOT_CONTROLLER if nothing was decided; REQUEST_TIMED_OUT if
    /// leadership was lost before the decision was durable, so that it may take effect or not.
    pub async fn submit<T: Send + 'static>(
        &self,
        kind: Kind,
        decide: impl FnOnce(&mut Controller, &Moment<'_>) -> Result<Decision<T>, ApiError>
        + Send
        + 'static,
    ) -> Result<T, ApiError> {
        let (answer, answered) = oneshot::channel();
        let decide = Box::new(move |controller: &mut Controller, at: &Moment<'_>| {
            let decided = match kind {
                Kind::Vital | Kind::Broker => decide(controller, at),
                // A client must not end the process. Its request changes the metadata only through its records.
                Kind::Question | Kind::Change => catching_now(|| {
                    panic_point("controller-request");
                    decide(controller, at)
                })
                .unwrap_or_else(|_| Err(ErrorCode::UnknownServerError.into())),
            };
            let (records, atomic, outcome) = match decided {
                Ok(Decision {
                    records,
                    response,
                    atomic,
                }) => (records, atomic, Ok(response)),
                Err(error) => (Vec::new(), true, Err(error)),
            };
            // The caller may have stopped waiting. The decision still applies.
            let reply = Box::new(move |committed: Result<(), ApiError>| {
                drop(answer.send(committed.and(outcome)))
            });
            Decided {
                records,
                atomic,
                reply,
            }
        });
        let submission = Submission {
            is_change: kind == Kind::Change,
            decide,
        };
        let queue = match kind {
            Kind::Vital => &self.vital,
            _ => &self.others,
        };
        queue.send(submission).await.map_err(|_| not_controller())?;
        answered.await.unwrap_or_else(|_| Err(not_controller()))
    }
}

/// The error for requests that this controller has not decided.
pub fn not_controller() -> ApiError {
    ApiError::new(
        ErrorCode::NotController,
        "No controller appears to be active.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use klamm_base::time::Mono;

    #[tokio::test]
    async fn heartbeats_are_decided_first_and_dropped_requests_are_rejected() {
        let (post, mut mailbox) = mailbox();
        let ask = |kind| {
            let post = post.clone();
            tokio::spawn(async move {
                let decide = move |_: &mut Controller, _: &Moment<'_>| Ok(Decision::reply(kind));
                post.submit(kind, decide).await
            })
        };
        let (change, beat) = (ask(Kind::Change), ask(Kind::Vital));
        while post.vital.capacity() == MAILBOX || post.others.capacity() == MAILBOX {
            tokio::task::yield_now().await;
        }
        let mut world = World::new(&[1]);
        let moment = Moment {
            draft: &world.image,
            now: Mono::ZERO,
            wall_ms: 0,
            quorum: &|| unreachable!("no request needs it"),
        };
        let first = mailbox.next().await.unwrap();
        assert!(!first.is_change);
        ((first.decide)(&mut world.controller, &moment).reply)(Ok(()));
        assert_eq!(beat.await.unwrap(), Ok(Kind::Vital));
        let second = mailbox.try_next().unwrap();
        assert!(second.is_change);
        drop(second);
        assert_eq!(change.await.unwrap(), Err(not_controller()));
        assert!(mailbox.try_next().is_none() && !post.is_closed());
        drop(mailbox);
        assert!(post.is_closed());
    }
}
