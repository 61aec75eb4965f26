//! The current first and end offsets of partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::sleep;

use crate::Client;
use crate::cluster::Topics;
use crate::leaders::FAILOVER;
use crate::offsets::{IsolationLevel, OffsetSpec, all_found};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TimestampMs, TopicPartition};
use klamm_network::connection::ClientError;

/// Offsets of a partition: `earliest ≤ latest`, and `latest` is the offset after the last readable
/// record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub earliest: Offset,
    pub latest: Offset,
}

/// The current offsets of each partition.
pub async fn bounds(
    client: &Client,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    let ask = async |spec| {
        all_found(
            client
                .list_offsets(with(partitions, spec), isolation)
                .await?,
        )
    };
    let (earliest, latest) = tokio::try_join!(ask(OffsetSpec::Earliest), ask(OffsetSpec::Latest))?;
    // Records may have been deleted or added between the two responses.
    let both = earliest.into_iter().filter_map(|(partition, earliest)| {
        let latest = latest.get(&partition)?.max(&earliest);
        Some((
            partition,
            Bounds {
                earliest,
                latest: *latest,
            },
        ))
    });
    Ok(both.collect())
}

/// The offsets of a topic's partitions, once every record that their leaders have now is replicated
/// or truncated. A record that was not acknowledged is then readable, or it never will be.
pub async fn settled_bounds(
    client: &Client,
    topic: &str,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    let mut retry = client.retry();
    let mut goals = client.log_ends(topic, partitions).await?;
    loop {
        let found = bounds(client, partitions, IsolationLevel::ReadUncommitted).await?;
        goals.retain(|partition, goal| found.get(partition).is_some_and(|it| it.latest < *goal));
        let Some(partition) = goals.keys().next() else {
            return Ok(found);
        };
        let error = ClientError::refused_with(
            format!("partition {partition}"),
            ErrorCode::NotEnoughReplicas,
            Some(
                "its last records are not replicated yet; try again when its replicas are in sync",
            ),
        );
        retry.after(error).await?;
        // A new leader may have a shorter log.
        let waiting: Vec<_> = goals.keys().cloned().collect();
        for (partition, end) in client.log_ends(topic, &waiting).await? {
            goals.entry(partition).and_modify(|it| *it = end.min(*it));
        }
    }
}

/// The offsets of the partitions whose leader can be reached. Others are omitted, without waiting for
/// a leader.
pub async fn known_bounds(
    client: &Client,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    bounds_of_reachable(client, Vec::from_iter(partitions)).await
}

fn bounds_of_reachable(
    client: &Client,
    mut led: Vec<TopicPartition>,
) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, Bounds>, ClientError>> {
    Box::pin(async move {
        let mut retry = client.retry();
        let mut unreachable = Vec::new();
        loop {
            let (mut by_leader, _) = client.leaders_of(led.drain(..).map(|it| (it, ()))).await?;
            by_leader.retain(|leader, _| !unreachable.contains(leader));
            let leaders = Vec::from_iter(by_leader.keys().copied());
            led.extend(
                by_leader
                    .into_values()
                    .flatten()
                    .map(|(partition, ())| partition),
            );
            let missing = client.unreachable(&leaders).await;
            if !missing.is_empty() {
                unreachable.extend(missing.into_iter().map(|(id, _)| id));
                sleep(FAILOVER).await;
                continue;
            }
            let error = tokio::select! {
                found = Box::pin(available_bounds(client, &led)) => return found,
                error = Box::pin(first_fenced(client, &leaders)) => error,
            };
            retry.after(error).await?;
        }
    })
}

/// Ends when the cluster has given up on one of these nodes, which is long before a request to it times out.
async fn first_fenced(client: &Client, nodes: &[BrokerId]) -> ClientError {
    loop {
        sleep(Duration::from_secs(1)).await;
        if let Ok(metadata) = client.metadata(Topics::None, false).await
            && let Some(id) = nodes.iter().find(|it| !metadata.brokers.contains_key(it))
        {
            return ClientError::refused(format!("node {id}"), ErrorCode::LeaderNotAvailable);
        }
    }
}

async fn available_bounds(
    client: &Client,
    led: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    let ask = |spec| client.list_available_offsets(with(led, spec));
    let (earliest, latest) = tokio::try_join!(ask(OffsetSpec::Earliest), ask(OffsetSpec::Latest))?;
    let both = earliest.into_iter().filter_map(|(partition, earliest)| {
        let earliest = earliest.ok()?.offset;
        let latest = latest.get(&partition)?.as_ref().ok()?.offset.max(earliest);
        Some((partition, Bounds { earliest, latest }))
    });
    Ok(both.collect())
}

/// The first offset of each partition at or after a time; −1 if there is none.
pub async fn offsets_at(
    client: &Client,
    partitions: &[TopicPartition],
    at: TimestampMs,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    // Negative timestamps have special meanings in ListOffsets.
    all_found(
        client
            .list_offsets(
                with(partitions, OffsetSpec::Timestamp(at.max(0))),
                isolation,
            )
            .await?,
    )
}

fn with(partitions: &[TopicPartition], spec: OffsetSpec) -> Vec<(TopicPartition, OffsetSpec)> {
    partitions
        .iter()
        .map(|partition| (partition.clone(), spec))
        .collect()
}
