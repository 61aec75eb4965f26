//! Sends requests to the leaders of many partitions concurrently, and again if leadership has
//! moved.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};

use super::cluster::{Client, Topics};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::tasks::join_all;
use klamm_network::connection::ClientError;
use klamm_network::connection::Connection;

/// With default configs, a cluster has replaced a silent leader by then.
const CONNECTING: Duration = Duration::from_secs(4);

/// The partitions of a killed leader have new ones within this time.
pub(crate) const FAILOVER: Duration = Duration::from_millis(300);

/// The brokers of a cluster.
pub struct Surveyed {
    pub listed: Vec<BrokerId>,
    /// The listed ones that this client cannot reach.
    pub unreachable: Vec<(BrokerId, ClientError)>,
}

impl Surveyed {
    pub fn reachable(&self) -> Vec<BrokerId> {
        let mut ids = self.listed.clone();
        ids.retain(|id| self.unreachable.iter().all(|(other, _)| other != id));
        ids
    }
}

/// The response of each partition's leader.
pub type PerPartition<A> = BTreeMap<TopicPartition, Result<A, ErrorCode>>;

impl Client {
    /// Groups partitions by leader. Partitions without a leader and unknown partitions are returned
    /// with an error code.
    pub async fn leaders_of<Q>(
        &self,
        wanted: impl IntoIterator<Item = (TopicPartition, Q)>,
    ) -> Result<
        (
            BTreeMap<BrokerId, Vec<(TopicPartition, Q)>>,
            Vec<(TopicPartition, Q, ErrorCode)>,
        ),
        ClientError,
    > {
        let wanted: Vec<_> = wanted.into_iter().collect();
        let mut names: Vec<&str> = wanted
            .iter()
            .map(|(partition, _)| &*partition.topic)
            .collect();
        names.sort();
        names.dedup();
        let metadata = self.metadata(Topics::Named(&names), false).await?;
        let (mut led, mut lost) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (partition, question) in wanted {
            let topic = metadata.topics.get(&*partition.topic);
            let found = topic.and_then(|topic| topic.partition(partition.partition));
            match (
                topic.and_then(|topic| topic.error),
                found.and_then(|p| p.leader),
            ) {
                (Some(error), _) => lost.push((partition, question, error)),
                (None, Some(leader)) => led.entry(leader).or_default().push((partition, question)),
                (None, None) if found.is_some() => {
                    lost.push((partition, question, ErrorCode::LeaderNotAvailable))
                }
                (None, None) => {
                    lost.push((partition, question, ErrorCode::UnknownTopicOrPartition))
                }
            }
        }
        Ok((led, lost))
    }

    /// The brokers to which no connection can be opened soon, each with the reason.
    pub fn unreachable<'a>(
        &'a self,
        brokers: &'a [BrokerId],
    ) -> BoxFuture<'a, Vec<(BrokerId, ClientError)>> {
        Box::pin(async move {
            let attempts = brokers.iter().map(|&id| async move {
                let error = match timeout(CONNECTING, self.broker(id)).await {
                    Ok(connection) => connection.err()?,
                    Err(_) => ClientError::refused_with(
                        format!("broker {id}"),
                        ErrorCode::BrokerNotAvailable,
                        Some("it does not answer at its advertised address"),
                    ),
                };
                Some((id, error))
            });
            join_all(attempts).await.into_iter().flatten().collect()
        })
    }

    /// The brokers for a request that goes to all. One that has just failed is left out as soon as the cluster has
    /// given it up, which is long before a request to it times out.
    pub fn survey_brokers(&self) -> BoxFuture<'_, Result<Surveyed, ClientError>> {
        Box::pin(async move {
            let mut listed = Vec::from_iter(
                self.metadata(Topics::None, false)
                    .await?
                    .brokers
                    .into_keys(),
            );
            let mut unreachable = self.unreachable(&listed).await;
            if !unreachable.is_empty() {
                sleep(FAILOVER).await;
                listed = Vec::from_iter(
                    self.metadata(Topics::None, false)
                        .await?
                        .brokers
                        .into_keys(),
                );
                unreachable.retain(|(id, _)| listed.contains(id));
            }
            Ok(Surveyed {
                listed,
                unreachable,
            })
        })
    }

    /// Sends a request to the leader of each partition. Retriable errors are retried until the
    /// operation times out. The result has an entry for each partition.
    pub async fn ask_leaders<
        Q: Clone + Send + Sync,
        A: Send,
        Asking: Future<Output = Result<PerPartition<A>, ClientError>> + Send,
    >(
        &self,
        wanted: Vec<(TopicPartition, Q)>,
        ask: impl Fn(Arc<Connection>, Vec<(TopicPartition, Q)>) -> Asking + Sync,
    ) -> Result<PerPartition<A>, ClientError> {
        let mut retry = self.retry();
        let mut answers = PerPartition::new();
        let mut open = wanted;
        loop {
            let (led, lost) = self.leaders_of(open.drain(..)).await?;
            let mut passing = None;
            for (partition, question, code) in lost {
                // Kafka calls errors for unknown partitions retriable, but here the caller's input
                // is probably wrong.
                if code == ErrorCode::LeaderNotAvailable {
                    passing = Some(ClientError::refused(partition.to_string(), code));
                    open.push((partition.clone(), question));
                }
                answers.insert(partition, Err(code));
            }
            let asked = led.into_iter().map(|(leader, questions)| {
                let ask = &ask;
                async move {
                    let answer = match self.broker(leader).await {
                        Ok(connection) => ask(connection, questions.clone()).await,
                        Err(error) => Err(error),
                    };
                    (questions, answer)
                }
            });
            for (questions, answer) in join_all(asked).await {
                let mut rows = match answer {
                    Ok(rows) => rows,
                    Err(error) if error.is_retriable() => {
                        passing = Some(error);
                        open.extend(questions);
                        continue;
                    }
                    Err(error) => return Err(error),
                };
                for (partition, question) in questions {
                    let row = rows
                        .remove(&partition)
                        .unwrap_or(Err(ErrorCode::UnknownServerError));
                    if let Err(code) = &row
                        && code.is_retriable()
                    {
                        passing = Some(ClientError::refused(partition.to_string(), *code));
                        open.push((partition.clone(), question));
                    }
                    answers.insert(partition, row);
                }
            }
            match passing {
                None => return Ok(answers),
                Some(error) => match retry.after(error).await {
                    Ok(()) => {}
                    // The result already has the last error of each partition. Only partitions
                    // without any response need the error here.
                    Err(error)
                        if open
                            .iter()
                            .any(|(partition, _)| !answers.contains_key(partition)) =>
                    {
                        return Err(error);
                    }
                    Err(_) => return Ok(answers),
                },
            }
        }
    }
}
