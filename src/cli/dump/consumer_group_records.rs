//! Prints records of consumer groups (KIP-848) as Kafka's dump tool does. Pure.

use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use klamm_base::metadata::uuid64;
use klamm_coordinator::group::record::consumer::{ConsumerRecord, Fact};
use klamm_coordinator::group::record::member::{Owned, Partition, by_topic};

pub fn key(record: &ConsumerRecord) -> Value {
    let group = record.group.as_str();
    match &record.fact {
        Fact::Group(_) | Fact::TargetEpoch(_) => json!({ "groupId": group }),
        Fact::Member(member, _) | Fact::Target(member, _) | Fact::Current(member, _) => {
            json!({ "groupId": group, "memberId": member.as_str() })
        }
        Fact::Regex(regex, _) => json!({ "groupId": group, "regularExpression": regex.as_str() }),
    }
}

/// `None` for tombstones.
pub fn value(record: &ConsumerRecord) -> Option<Value> {
    Some(match &record.fact {
        Fact::Group(value) => {
            let value = value.as_ref()?;
            json!({ "epoch": value.epoch, "metadataHash": value.metadata_hash })
        }
        Fact::TargetEpoch(value) => {
            let value = value.as_ref()?;
            json!({ "assignmentEpoch": value.epoch, "assignmentTimestamp": value.timestamp })
        }
        Fact::Member(_, value) => {
            let value = value.as_ref()?;
            json!({
                "instanceId": value.instance_id.as_deref(),
                "rackId": value.rack_id.as_deref(),
                "clientId": value.client_id.as_str(),
                "clientHost": value.client_host.as_str(),
                "subscribedTopicNames": texts(&value.topics),
                "subscribedTopicRegex": value.regex.as_deref(),
                "rebalanceTimeoutMs": value.rebalance_timeout_ms,
                "serverAssignor": value.assignor.as_deref(),
            })
        }
        Fact::Target(_, partitions) => {
            json!({ "topicPartitions": topics(partitions.as_ref()?.iter()) })
        }
        Fact::Current(_, value) => {
            let value = value.as_ref()?;
            let owned = |partitions: &Owned| topics(partitions.keys());
            json!({
                "memberEpoch": value.epoch,
                "previousMemberEpoch": value.previous_epoch,
                "state": value.state as i8,
                "assignedPartitions": owned(&value.assigned),
                "partitionsPendingRevocation": owned(&value.revoking),
            })
        }
        Fact::Regex(_, value) => {
            let value = value.as_ref()?;
            json!({
                "topics": texts(&value.topics),
                "version": value.version,
                "timestamp": value.timestamp,
            })
        }
    })
}

fn texts<'a>(texts: impl IntoIterator<Item = &'a StrBytes>) -> Vec<&'a str> {
    texts.into_iter().map(|text| text.as_str()).collect()
}

fn topics<'a>(partitions: impl Iterator<Item = &'a Partition>) -> Vec<Value> {
    let topics = by_topic(partitions).into_iter();
    topics
        .map(|(topic, partitions)| {
            json!({ "topicId": uuid64::to_string(topic), "partitions": partitions })
        })
        .collect()
}
