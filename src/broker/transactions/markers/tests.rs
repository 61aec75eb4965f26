//! The task that ends transactions, with a shard on a log in memory. Nothing is written to
//! partitions.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Barrier;

use futures_util::FutureExt;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::{Notify, mpsc};
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::*;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::ids::ProducerId;
use klamm_base::time::Clock;
use klamm_coordinator::memory_log::MemoryLog;
use klamm_coordinator::shard::{Producer, TransactionResult};
use klamm_coordinator::transaction::config::TransactionConfig;
use klamm_coordinator::transaction::coordinator::TransactionCoordinator;
use klamm_coordinator::transaction::request::TransactionFilter;
use klamm_coordinator::transaction::request::{AddPartitions, EndTransaction, InitProducerId};

/// Longest time a test waits for anything.
const DEADLINE: Duration = Duration::from_secs(30);

/// A coordinator with one loaded shard.
async fn coordinator(log: Arc<MemoryLog>) -> (TransactionCoordinator, Started<TransactionShard>) {
    let mut config = TransactionConfig::default();
    config.settings.state_log_num_partitions = 1;
    let coordinator = TransactionCoordinator::new(config, ClusterClock::new(Clock::system()));
    let shard = coordinator.on_elected(0, 1, log).expect("no other leader");
    while coordinator
        .list(TransactionFilter::default())
        .await
        .is_err()
    {
        tokio::task::yield_now().await;
    }
    (coordinator, shard)
}

/// A producer of transaction version 1, which keeps its epoch.
struct Client<'a> {
    coordinator: &'a TransactionCoordinator,
    id: StrBytes,
    producer: Producer,
}

impl<'a> Client<'a> {
    async fn init(
        coordinator: &'a TransactionCoordinator,
        id: &'static str,
        producer_id: ProducerId,
    ) -> Self {
        let id = StrBytes::from_static_str(id);
        let request = InitProducerId {
            lowest_id: 0,
            id: id.clone(),
            timeout_ms: 60_000,
            expected: None,
            fresh: Some(producer_id),
        };
        let producer = coordinator
            .init_producer_id(request)
            .await
            .expect("the id can be had");
        Self {
            coordinator,
            id,
            producer,
        }
    }

    /// A transaction of one partition, up to its decision.
    async fn commit(&self) {
        let partitions = BTreeSet::from([TopicPartition::new("t", 0)]);
        let (id, producer) = (self.id.clone(), self.producer);
        let added = self.coordinator.add_partitions(AddPartitions {
            id: id.clone(),
            producer,
            partitions,
            transaction_version: 0,
        });
        assert_eq!(added.await, Ok(()));
        let result = TransactionResult::Commit;
        let ended = self.coordinator.end_transaction(EndTransaction {
            id,
            producer,
            result,
            transaction_version: 0,
            fresh: None,
        });
        assert_eq!(ended.await, Ok(producer));
    }

    async fn state(&self) -> String {
        self.coordinator.describe(vec![self.id.clone()]).await[0]
            .transaction_state
            .to_string()
    }

    async fn is_complete(&self) {
        let complete = async {
            while self.state().await != "CompleteCommit" {
                tokio::task::yield_now().await;
            }
        };
        timeout(DEADLINE, complete)
            .await
            .expect("the transaction of this producer is never ended");
    }
}

/// Blocks an end in the middle of synchronous work, as a partition's lock or a disk could.
struct Stall {
    goes_on: Notify,
    stands: Barrier,
    released: Barrier,
}

impl Stall {
    fn new() -> Self {
        Self {
            goes_on: Notify::new(),
            stands: Barrier::new(2),
            released: Barrier::new(2),
        }
    }

    /// An end that blocks when it is allowed to continue, and then never completes.
    async fn end(&self) -> Option<Finished> {
        self.goes_on.notified().await;
        block_in_place(|| {
            self.stands.wait();
            self.released.wait();
        });
        pending().await
    }
}

/// Three ends are in progress. One blocks, and meanwhile the other two are woken, so the task polls
/// both when it continues. The end of `quick` tells the shard that its transaction is over. Its
/// producer uses that at once and decides the next transaction before the third end, which blocks,
/// lets the task see the reply.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_transaction_is_ended_before_the_last_reply_was_processed() {
    let (coordinator, shard) = coordinator(MemoryLog::new()).await;
    let [first, quick, last] = [("first", 1), ("quick", 2), ("last", 3)]
        .map(|(id, producer)| Client::init(&coordinator, id, producer));
    let (first, quick, last) = (first.await, quick.await, last.await);
    for client in [&first, &quick, &last] {
        client.commit().await;
    }

    let stalls = Arc::new([Stall::new(), Stall::new()]);
    let quick_goes_on = Arc::new(Notify::new());
    let (begun, mut all_begun) = mpsc::unbounded_channel();
    let (mailbox, stop) = (shard.mailbox.clone(), shard.stop.clone());
    let start = {
        let (stalls, quick_goes_on) = (stalls.clone(), quick_goes_on.clone());
        move |job| -> Done {
            let Job::End(markers) = job else {
                panic!("nothing times out")
            };
            let (mailbox, begun) = (mailbox.clone(), begun.clone());
            let (stalls, quick_goes_on) = (stalls.clone(), quick_goes_on.clone());
            Box::pin(async move {
                begun.send(()).expect("the test listens");
                match &*markers.id {
                    "first" => stalls[0].end().await,
                    "last" => stalls[1].end().await,
                    _ => {
                        quick_goes_on.notified().await;
                        tell_finished(&mailbox, &markers.finished()).await;
                        Some(markers.finished())
                    }
                }
            })
        }
    };
    let task = tokio::spawn(serve(shard, start));
    for _ in 0..3 {
        all_begun.recv().await.expect("the ends are begun");
    }

    stalls[0].goes_on.notify_one();
    stalls[0].stands.wait();
    quick_goes_on.notify_one();
    stalls[1].goes_on.notify_one();
    stalls[0].released.wait();

    stalls[1].stands.wait();
    quick.is_complete().await;
    quick.commit().await;
    // A reply that arrives after the one that started the end.
    assert_eq!(quick.state().await, "PrepareCommit");
    stalls[1].released.wait();

    quick_goes_on.notify_one();
    quick.is_complete().await;
    stop.cancel();
    task.await.expect("the task ends with its shard");
}

#[tokio::test]
async fn transaction_ends_although_the_mailbox_was_full() {
    let (coordinator, Started { mailbox, .. }) = coordinator(MemoryLog::new()).await;
    let client = Client::init(&coordinator, "id", 1).await;
    client.commit().await;
    let work: Work = mailbox
        .submit(TransactionRequest::TakeWork { again: false })
        .await
        .expect("there is some")
        .into();
    // The shard does not run before the test awaits something.
    let mut waiting = Vec::new();
    let full = loop {
        let mut answer = mailbox.submit(TransactionRequest::Describe(Vec::new()));
        match (&mut answer).now_or_never() {
            None => waiting.push(answer),
            Some(answer) => break answer,
        }
    };
    assert_eq!(full, Err(ErrorCode::CoordinatorNotAvailable));
    timeout(
        DEADLINE,
        tell_finished(&mailbox, &work.markers[0].finished()),
    )
    .await
    .expect("there is room again");
    assert_eq!(client.state().await, "CompleteCommit");
}

#[tokio::test]
async fn end_is_reported_again_to_a_reloaded_shard() {
    let log = MemoryLog::new();
    let (coordinator, Started { mailbox, .. }) = coordinator(log.clone()).await;
    let client = Client::init(&coordinator, "id", 1).await;
    client.commit().await;
    let work: Work = mailbox
        .submit(TransactionRequest::TakeWork { again: false })
        .await
        .expect("there is some")
        .into();
    log.refuse_next_append(ErrorCode::KafkaStorageError);
    timeout(
        DEADLINE,
        tell_finished(&mailbox, &work.markers[0].finished()),
    )
    .await
    .expect("the shard is loaded again");
    assert_eq!(client.state().await, "CompleteCommit");
}
