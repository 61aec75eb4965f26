//! Sizes of partitions in the log directories of their leaders.

use std::collections::{BTreeMap, HashMap};

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsPartition;
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use klamm_base::tasks::join_all;
use klamm_client::Client;
use klamm_client::cluster::topic_name;
use klamm_client::metadata::Topic;
use klamm_network::connection::ClientError;

/// Partitions by topic and number. A partition is omitted if it has no leader, or if the leader
/// does not respond.
pub async fn on_disk(
    client: &Client,
    topics: impl IntoIterator<Item = &Topic>,
) -> HashMap<(String, i32), DescribeLogDirsPartition> {
    let mut asked: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            if let Some(leader) = partition.leader {
                let topics = asked.entry(leader).or_default();
                let partitions = topics.entry(&topic.name).or_default();
                partitions.push(partition.partition);
            }
        }
    }
    for (leader, _) in client
        .unreachable(&Vec::from_iter(asked.keys().copied()))
        .await
    {
        asked.remove(&leader);
    }
    let ask = asked.into_iter().map(async |(leader, topics)| {
        let topics = topics.into_iter().map(|(name, partitions)| {
            DescribableLogDirTopic::default()
                .with_topic(topic_name(name))
                .with_partitions(partitions)
        });
        let request = DescribeLogDirsRequest::default().with_topics(Some(topics.collect()));
        let answer = async { client.broker(leader).await?.send(&request).await }.await;
        answer.map_or_else(
            |_: ClientError| Vec::new(),
            |answer: DescribeLogDirsResponse| answer.results,
        )
    });
    let mut found = HashMap::new();
    for result in join_all(ask).await.into_iter().flatten() {
        for topic in result.topics {
            // A future replica is a copy that is being moved.
            let current = topic.partitions.into_iter().filter(|p| !p.is_future_key);
            found.extend(current.map(|p| ((topic.name.to_string(), p.partition_index), p)));
        }
    }
    found
}
