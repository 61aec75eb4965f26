//! Tests whether large messages reach other brokers. Heartbeats are small, so they pass a link with a
//! wrong MTU. A broker that leads nothing has no other way to learn that the link works again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::Broker;
use klamm_base::ids::BrokerId;
use klamm_protocol::repair::ReadReplicaRequest;

/// Larger than any packet.
const PADDING: usize = 64 << 10;
/// A broker is unreached after this many rounds without an answer.
const ROUNDS: u32 = 2;
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Paths<'a> {
    broker: &'a Broker,
    /// A broker is tested until it answers.
    suspects: BTreeMap<BrokerId, Suspect>,
    tests: FuturesUnordered<BoxFuture<'a, (BrokerId, bool)>>,
}

#[derive(Default)]
struct Suspect {
    rounds: u32,
    is_being_tested: bool,
}

impl<'a> Paths<'a> {
    pub fn new(broker: &'a Broker) -> Self {
        Self {
            broker,
            suspects: BTreeMap::new(),
            tests: FuturesUnordered::new(),
        }
    }

    pub fn suspect(&mut self, ids: Vec<BrokerId>) {
        for id in ids {
            self.suspects.entry(id).or_default();
        }
        let image = self.broker.metadata.image();
        self.suspects.retain(|id, _| image.is_active(*id));
    }

    pub fn unreached(&self) -> Vec<BrokerId> {
        let unreached = self.suspects.iter().filter(|(_, it)| it.rounds >= ROUNDS);
        unreached.map(|(id, _)| *id).collect()
    }

    /// Runs one round, which always takes `time`. Unanswered tests continue in the next one.
    pub async fn test_for(&mut self, time: Duration) {
        for (id, suspect) in &mut self.suspects {
            suspect.rounds = suspect.rounds.saturating_add(1);
            if !std::mem::replace(&mut suspect.is_being_tested, true) {
                self.tests.push(test(self.broker, *id).boxed());
            }
        }
        let end = tokio::time::Instant::now() + time;
        while let Ok(Some((id, has_answered))) =
            tokio::time::timeout_at(end, self.tests.next()).await
        {
            if has_answered {
                self.suspects.remove(&id);
            } else if let Some(suspect) = self.suspects.get_mut(&id) {
                suspect.is_being_tested = false;
            }
        }
        tokio::time::sleep_until(end).await;
    }
}

async fn test(broker: &Broker, id: BrokerId) -> (BrokerId, bool) {
    let request = ReadReplicaRequest {
        padding: Bytes::from(vec![0; PADDING]),
        ..ReadReplicaRequest::default()
    };
    let exchange = async {
        // On a shared connection, it could wait behind a request that waits for a disk.
        let connection = broker.peers.own_connection(id).await?;
        connection.send_within(&request, 0, TIMEOUT).await
    };
    (
        id,
        matches!(tokio::time::timeout(TIMEOUT, exchange).await, Ok(Ok(_))),
    )
}
