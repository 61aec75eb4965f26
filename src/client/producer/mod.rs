//! A producer for one topic. It takes records and returns the result of each batch.
//!
//! Invariants: each record is reported exactly once, in a [`Delivery`]; memory is limited by the
//! buffer of [`sender::Sender`], its queue, and one request per broker.

pub mod accumulator;
mod delivery;
mod options;
mod partitioner;
mod request;
mod sender;

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub use self::partitioner::Partitioner;

use self::accumulator::NewRecord;
pub use self::delivery::{Delivered, Delivery};
pub use self::options::{Acks, Identity, ProducerOptions};
pub use self::request::init_producer_id;
use self::sender::Sender;
use super::cluster::Client;
use super::metadata::Topic;
use klamm_network::connection::ClientError;

/// Maximum number of records in the queue to the producer's task.
const QUEUE: usize = 1024;

/// Accepts records. After it is dropped, the deliveries end when everything has been sent.
pub struct Producer {
    records: mpsc::Sender<(Option<i32>, NewRecord)>,
    topic: Topic,
    stop: CancellationToken,
}

/// The results of all batches, in the order of the broker's responses.
pub struct Deliveries {
    deliveries: mpsc::UnboundedReceiver<Delivery>,
    sender: JoinSet<()>,
}

impl Producer {
    /// Looks up the topic, and requests a producer id if the options need one.
    pub async fn open(
        client: Arc<Client>,
        topic: &str,
        options: ProducerOptions,
    ) -> Result<(Producer, Deliveries), ClientError> {
        let topic = client.topic(topic, options.auto_create).await?;
        let idempotent = options.idempotent && options.acks == Acks::All;
        let id = if idempotent {
            init_producer_id(&client).await?
        } else {
            None
        };
        Ok(Self::start(client, topic, &options, id.map(Identity::new)))
    }

    /// Like [`open`](Self::open), with an identity that the caller has stored or found.
    pub fn start(
        client: Arc<Client>,
        topic: Topic,
        options: &ProducerOptions,
        identity: Option<Identity>,
    ) -> (Producer, Deliveries) {
        let (records, received) = mpsc::channel(QUEUE);
        let (delivered, deliveries) = mpsc::unbounded_channel();
        let stop = CancellationToken::new();
        let sender = Sender::new(client, topic.clone(), options, identity, delivered);
        let task = sender.spawn(received, stop.clone());
        (
            Producer {
                records,
                topic,
                stop,
            },
            Deliveries {
                deliveries,
                sender: task,
            },
        )
    }

    /// The topic as of the creation of this producer.
    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Sends a record to the given partition, or to the partition of its key. Waits while the
    /// buffer is full. Returns false if the producer accepts no more records.
    ///
    /// Being an `async fn`, it is compiled in the calling crate. Loops over records belong in this one.
    pub async fn send(&self, partition: Option<i32>, record: NewRecord) -> bool {
        self.records.send((partition, record)).await.is_ok()
    }

    /// Like [`send`](Self::send), for a thread that may block.
    pub fn send_blocking(&self, partition: Option<i32>, record: NewRecord) -> bool {
        self.records.blocking_send((partition, record)).is_ok()
    }

    /// Returns a token that makes the producer accept no more records. Accepted records are still
    /// sent.
    pub fn stopper(&self) -> CancellationToken {
        self.stop.clone()
    }
}

impl Deliveries {
    /// Returns the next result. `None` after the producer was dropped and all results were
    /// returned.
    ///
    /// # Panics
    /// If the producer's task panicked. Some records then have no result.
    pub async fn next(&mut self) -> Option<Delivery> {
        let delivery = self.deliveries.recv().await;
        if delivery.is_none()
            && let Some(Err(error)) = self.sender.join_next().await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
        delivery
    }
}
