//! The current first and end offsets of partitions.

use std::collections::BTreeMap;

use crate::Client;
use crate::offsets::{IsolationLevel, OffsetSpec, all_found};
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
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

/// The offsets of the partitions that have a leader. Others are omitted, without waiting for a
/// leader.
pub async fn known_bounds(
    client: &Client,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    let partitions = partitions.into_iter().map(|partition| (partition, ()));
    let (led, _) = client.leaders_of(partitions).await?;
    let led: Vec<_> = led
        .into_values()
        .flatten()
        .map(|(partition, ())| partition)
        .collect();
    let ask = |spec| client.list_offsets(with(&led, spec), IsolationLevel::ReadUncommitted);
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
