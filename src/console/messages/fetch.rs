//! Fetches batches from the leader of a partition, without decoding them.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::scan::Chunk;
use super::transactions::{OpenTransactions, Transactions};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TopicPartition};
use klamm_client::Client;
use klamm_client::aborted::AbortedTransactions;
use klamm_client::cluster::topic_name;
use klamm_client::consumer::are_records_late;
use klamm_client::offsets::IsolationLevel;
use klamm_client::problem::outcome;
use klamm_network::connection::ClientError;

/// The last version with topic names.
const VERSION: i16 = 12;
/// For records that the leader must download first.
const MAX_WAIT_MS: i32 = 500;

pub struct Fetch {
    pub partition: TopicPartition,
    pub from: Offset,
    /// The first batch is returned even if it is larger.
    pub bytes: usize,
    /// Set if `from` is not below the last stable offset.
    pub open: Option<OpenTransactions>,
}

impl Fetch {
    /// Only `ReadCommitted` names the aborted transactions, so it is used wherever it returns records.
    fn isolation(&self) -> IsolationLevel {
        match self.open {
            Some(_) => IsolationLevel::ReadUncommitted,
            None => IsolationLevel::ReadCommitted,
        }
    }

    /// Looks up the leader if `leader` is missing or fails.
    pub async fn send(
        self,
        client: &Client,
        mut leader: Option<BrokerId>,
    ) -> Result<Chunk, ClientError> {
        let mut retry = client.retry();
        loop {
            match self.attempt(client, leader).await {
                Ok(Some(chunk)) => return Ok(chunk),
                Ok(None) => retry = client.retry(),
                Err(error) => {
                    leader = None;
                    retry.after(error).await?;
                }
            }
        }
    }

    /// `None` if a quota held the records back. The broker then delays the next request.
    async fn attempt(
        &self,
        client: &Client,
        leader: Option<BrokerId>,
    ) -> Result<Option<Chunk>, ClientError> {
        let name = format!("reading {}", self.partition);
        let refused = |code| ClientError::refused(&name, code);
        let leader = match leader {
            Some(leader) => leader,
            None => {
                let topic = client.topic(&self.partition.topic, false).await?;
                let found = topic.partitions.get(self.partition.partition as usize);
                found
                    .and_then(|it| it.leader)
                    .ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?
            }
        };
        let response = client
            .broker(leader)
            .await?
            .send_version(&self.request(), VERSION)
            .await?;
        outcome(&name, response.error_code, &None)?;
        let row = response
            .responses
            .into_iter()
            .flat_map(|it| it.partitions)
            .next();
        let row = row.unwrap_or_default();
        outcome(&name, row.error_code, &None)?;
        let is_late = are_records_late(&row, self.from, self.isolation());
        let batches = row.records.unwrap_or_default();
        if batches.is_empty() && response.throttle_time_ms > 0 {
            return Ok(None);
        }
        // A new leader learns the high watermark a moment later.
        if batches.is_empty() && row.high_watermark <= self.from {
            return Err(refused(ErrorCode::OffsetNotAvailable));
        }
        if is_late {
            return Err(refused(ErrorCode::RequestTimedOut));
        }
        let aborted = row.aborted_transactions.iter().flatten();
        let aborted =
            AbortedTransactions::new(aborted.map(|it| (it.first_offset, it.producer_id.0)));
        Ok(Some(Chunk {
            from: self.from,
            batches,
            transactions: match &self.open {
                Some(open) => Transactions::Unstable(open.clone()),
                None => Transactions::Stable(aborted),
            },
        }))
    }

    fn request(&self) -> FetchRequest {
        let partition = FetchPartition::default()
            .with_partition(self.partition.partition)
            .with_fetch_offset(self.from)
            .with_partition_max_bytes(self.bytes as i32);
        let topic = FetchTopic::default()
            .with_topic(topic_name(&self.partition.topic))
            .with_partitions(vec![partition]);
        FetchRequest::default()
            .with_max_wait_ms(MAX_WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(self.bytes as i32)
            .with_isolation_level(self.isolation() as i8)
            .with_topics(vec![topic])
    }
}
