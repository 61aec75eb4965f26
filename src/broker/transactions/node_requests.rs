//! Collects questions for another node and sends all that wait in one request. Transactions need
//! this for markers and for verifications: many producers have the same few nodes to ask.
//!
//! Invariants:
//! - a question waits only while [`REQUESTS_MAX`] requests to its node have no response yet
//! - a question is not sent any more if its caller has stopped waiting

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use klamm_base::ErrorCode;
use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::spawn_vital;
use klamm_network::connection::{ClientError, Connection};
use klamm_network::peer::Peers;
use klamm_protocol::peer::Purpose;

/// Requests to one node that wait for their response.
const REQUESTS_MAX: usize = 4;
/// Questions in one request.
const QUESTIONS_MAX: usize = 1024;

/// Failures that are further apart belong to different outages.
const OUTAGE_GAP: Duration = Duration::from_secs(15);
/// A reported node is tested for this long after the last question, because its producers may be restarting.
const TESTED_FOR: Duration = Duration::from_secs(60);
const TEST_EVERY: Duration = Duration::from_secs(1);
const UNREACHED: &str = "unreached-for-transactions";

/// Sends questions over a connection and returns their answers in the same order.
pub type Exchange<Q, A> = fn(
    Arc<Connection>,
    Vec<Q>,
) -> Pin<Box<dyn Future<Output = Result<Vec<A>, ClientError>> + Send>>;

struct Question<Q, A> {
    question: Q,
    answer: oneshot::Sender<Result<A, ErrorCode>>,
}

/// Questions of one kind for all nodes. There is one task for each node that was ever asked.
pub struct NodeRequests<Q, A> {
    purpose: Purpose,
    exchange: Exchange<Q, A>,
    queues: Mutex<HashMap<BrokerId, mpsc::UnboundedSender<Question<Q, A>>>>,
}

impl<Q: Send + 'static, A: Send + 'static> NodeRequests<Q, A> {
    pub fn new(purpose: Purpose, exchange: Exchange<Q, A>) -> Self {
        Self {
            purpose,
            exchange,
            queues: Mutex::default(),
        }
    }

    /// Returns the answer of a node, or the error of the request that contained the question.
    /// NETWORK_EXCEPTION: the node may or may not have received it.
    pub async fn ask(&self, peers: &Arc<Peers>, to: BrokerId, question: Q) -> Result<A, ErrorCode> {
        let (answer, answered) = oneshot::channel();
        let queue = self
            .queues
            .lock()
            .entry(to)
            .or_insert_with(|| {
                let (queue, questions) = mpsc::unbounded_channel();
                spawn_vital(
                    "node-requests",
                    send_all(peers.clone(), to, self.purpose, self.exchange, questions),
                );
                queue
            })
            .clone();
        // Without the task, the channel of the answer is closed as well.
        let _ = queue.send(Question { question, answer });
        answered.await.unwrap_or(Err(ErrorCode::NetworkException))
    }
}

/// Sends the questions for one node until the broker is dropped.
async fn send_all<Q: Send + 'static, A: Send + 'static>(
    peers: Arc<Peers>,
    to: BrokerId,
    purpose: Purpose,
    exchange: Exchange<Q, A>,
    mut questions: mpsc::UnboundedReceiver<Question<Q, A>>,
) {
    let mut sent = FuturesUnordered::new();
    let mut waiting = Vec::new();
    let mut outage = Outage::default();
    let mut last_asked = Instant::now();
    loop {
        let is_test_due =
            outage.is_reported(&peers) && sent.is_empty() && last_asked.elapsed() < TESTED_FOR;
        tokio::select! {
            biased;
            Some(result) = sent.next(), if !sent.is_empty() => outage.note(&peers, to, result),
            count = questions.recv_many(&mut waiting, QUESTIONS_MAX), if sent.len() < REQUESTS_MAX => {
                if count == 0 {
                    return;
                }
                let (asked, answers): (Vec<_>, Vec<_>) = waiting
                    .drain(..)
                    .filter(|it| !it.answer.is_closed())
                    .map(|it| (it.question, it.answer))
                    .unzip();
                if !asked.is_empty() {
                    last_asked = Instant::now();
                    sent.push(send(&peers, to, purpose, exchange, asked, answers));
                }
            }
            () = tokio::time::sleep(TEST_EVERY), if is_test_due => {
                sent.push(send(&peers, to, purpose, exchange, Vec::new(), Vec::new()));
            }
        }
    }
}

async fn send<Q, A>(
    peers: &Arc<Peers>,
    to: BrokerId,
    purpose: Purpose,
    exchange: Exchange<Q, A>,
    asked: Vec<Q>,
    answers: Vec<oneshot::Sender<Result<A, ErrorCode>>>,
) -> Result<(), ClientError> {
    let result = match peers.connection(to, purpose).await {
        Ok(connection) => exchange(connection, asked).await,
        Err(error) => Err(error),
    };
    // Callers may have stopped waiting.
    match result {
        Ok(results) => {
            for (answer, result) in answers.into_iter().zip(results) {
                let _ = answer.send(Ok(result));
            }
            Ok(())
        }
        Err(error) => {
            debug!(node = to, ?purpose, %error, "a request to another node failed");
            let code = error.code().unwrap_or(ErrorCode::NetworkException);
            for answer in answers {
                let _ = answer.send(Err(code));
            }
            Err(error)
        }
    }
}

/// The first and the last of the failed requests since a node has answered.
#[derive(Default)]
struct Outage(Option<(Instant, Instant)>);

impl Outage {
    fn is_reported(&self, peers: &Peers) -> bool {
        self.0
            .is_some_and(|(first, last)| last - first > peers.silence_limit())
    }

    /// Reports a node that stays a leader although this one cannot reach it.
    fn note(&mut self, peers: &Peers, to: BrokerId, result: Result<(), ClientError>) {
        let before = self.0.take();
        let Err(error) = result else {
            if before.is_some() {
                peers.notices().clear(UNREACHED, to);
            }
            return;
        };
        let now = Instant::now();
        let continued = before.filter(|(_, last)| now - *last < OUTAGE_GAP);
        let first = continued.map_or(now, |(first, _)| first);
        self.0 = Some((first, now));
        if self.is_reported(peers) {
            let id = peers.id();
            let concern = Concern {
                problem: format!(
                    "Transactions wait, because node {id} cannot reach node {to}: {error}."
                ),
                advice: "Check the network between these nodes, including firewalls and the MTU."
                    .into(),
            };
            peers.notices().raise(UNREACHED, to, concern);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_network::peer::secret::Secret;

    #[tokio::test]
    async fn outage_stays_reported_while_no_producer_asks() {
        let peers = Peers::with_network(1, Secret::random(), Default::default(), Duration::ZERO);
        let requests = NodeRequests::<u32, u32>::new(Purpose::Requests, |_, questions| {
            Box::pin(async { Ok(questions) })
        });
        let reported_twice = async {
            for is_asking in [true, false] {
                while peers.concerns().all().is_empty() {
                    if is_asking {
                        requests.ask(&peers, 2, 0).await.unwrap_err();
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                peers.notices().clear(UNREACHED, 2);
            }
        };
        tokio::time::timeout(Duration::from_secs(30), reported_twice)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn an_unreachable_node_fails_its_questions() {
        let peers = Peers::new(1, Secret::random());
        let requests = NodeRequests::<u32, u32>::new(Purpose::Requests, |_, questions| {
            Box::pin(async { Ok(questions) })
        });
        let asked = (0..3).map(|question| requests.ask(&peers, 2, question));
        for answer in futures_util::future::join_all(asked).await {
            assert_eq!(answer, Err(ErrorCode::NetworkException));
        }
    }
}
