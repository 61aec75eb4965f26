//! Compares what the members of a group subscribe to with what they are assigned. Pure.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use super::group::Group;
use crate::group::classic::{ClassicGroup, State};
use crate::group::consumer::classic_data::{assigned_partitions, read_subscription};
use crate::group::consumer::group::ConsumerGroupState;
use crate::group::record::member::Partition;
use crate::shard::At;
use klamm_base::findings::{Finding, Kind, Severity, advice_for_name};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::topic_name::validate_topic_name;
use klamm_base::words::plural;

/// A cooperative rebalance has a short generation in which moving partitions have no member.
const SETTLED_MS: i64 = 3000;
/// Most topics of one group that get a finding of one kind.
const TOPICS_MAX: usize = 20;
const MEMBERS_MAX: usize = 20;

pub(super) fn findings(
    at: &At,
    id: &str,
    group: &Group,
    subscribed: &BTreeSet<&StrBytes>,
    metadata: &MetadataImage,
) -> Vec<Finding> {
    // Kafka Streams creates the topics with the name of its group itself.
    let is_internal = |name: &str| name.starts_with(id) && name.ends_with("-repartition");
    let missing = subscribed
        .iter()
        .filter(|it| metadata.topic(it).is_none() && !is_internal(it));
    let mut findings = Vec::from_iter(
        missing
            .take(TOPICS_MAX)
            .map(|name| missing_topic(name, group)),
    );
    let topics = subscribed.iter().filter_map(|name| metadata.topic(name));
    let partitions: usize = topics.clone().map(|topic| topic.partitions.len()).sum();
    let members = group.members().len();
    let idle = match group {
        _ if partitions == 0 => 0,
        Group::Classic(group) => match Reading::of(at, group, metadata) {
            Some(reading) => {
                let mut unread = topics.filter_map(|topic| reading.unread(topic)).peekable();
                // Members without partitions are then only a consequence.
                let idle = if unread.peek().is_some() {
                    0
                } else {
                    reading.idle_members
                };
                findings.extend(unread.take(TOPICS_MAX));
                idle
            }
            None => 0,
        },
        Group::Consumer(group) if group.state() == ConsumerGroupState::Stable => {
            members.saturating_sub(partitions)
        }
        // Workers share partitions, and threads of Kafka Streams may have standby tasks.
        _ => 0,
    };
    if idle > 0 {
        findings.push(idle_members(idle, members, partitions));
    }
    findings
}

/// What the leader of a classic group has assigned.
#[derive(Default)]
struct Reading {
    /// A member ignores the partitions of topics to which it does not subscribe.
    partitions: BTreeSet<Partition>,
    idle_members: usize,
    subscriptions: BTreeSet<BTreeSet<StrBytes>>,
}

impl Reading {
    /// `None` if the assignment is changing, or has a meaning that only its members know.
    fn of(at: &At, group: &ClassicGroup, metadata: &MetadataImage) -> Option<Self> {
        let is_new = group
            .state_timestamp()
            .is_some_and(|since| at.wall_ms - since < SETTLED_MS);
        if group.state() != State::Stable || is_new || group.is_of_streams() {
            return None;
        }
        let mut reading = Self::default();
        for member in group.members() {
            let names =
                read_subscription(&member.metadata(group.protocol_name()), metadata)?.topics;
            let ids = names
                .iter()
                .filter_map(|it| metadata.topics().id_of(it))
                .collect::<BTreeSet<_>>();
            let mut assigned = assigned_partitions(&member.assignment, metadata)?;
            assigned.retain(|(topic, _)| ids.contains(topic));
            reading.idle_members += usize::from(assigned.is_empty());
            reading.partitions.extend(assigned);
            reading.subscriptions.insert(names);
        }
        Some(reading)
    }

    fn unread(&self, topic: &TopicImage) -> Option<Finding> {
        let name = &topic.name;
        let all = topic.partitions.len();
        let read = self
            .partitions
            .range((topic.id, 0)..(topic.id, all as i32))
            .count();
        let what = match read {
            0 => name.to_string(),
            _ if read == all => return None,
            _ => format!("{} of the {all} partitions of {name}", all - read),
        };
        let mut cause = format!("No member reads {what}, although one subscribes to it.");
        let mut advice = "Members notice new topics and partitions after metadata.max.age.ms, or when one of them restarts.".to_owned();
        if read == 0 || self.subscriptions.len() > 1 {
            cause += " Do two applications share this group id?";
            advice.insert_str(0, "Give each application its own group.id. ");
        }
        Some(
            Finding::new(Kind::UnreadTopic, cause, advice)
                .topic(name)
                .count(all - read),
        )
    }
}

/// Consumers often start before their topic is created. The command makes it a problem if the name seems mistyped.
fn missing_topic(name: &str, group: &Group) -> Finding {
    let cause = format!("A member subscribes to {name:.300}, which does not exist.");
    let mut finding = Finding::new(Kind::UnknownTopic, cause, advice_for_name(name))
        .severity(Severity::note_if(validate_topic_name(name).is_ok()))
        .topic(name);
    if group.members().len() <= MEMBERS_MAX {
        finding.members = group.members().map(|it| it.client()).collect();
    }
    finding
}

fn idle_members(idle: usize, members: usize, partitions: usize) -> Finding {
    let verb = if idle == 1 { "is" } else { "are" };
    let mut cause = format!("{idle} of its {members} members {verb} idle, ");
    let advice = if members > partitions {
        cause += &format!(
            "because its topics have only {}.",
            plural(partitions as i64, "partition")
        );
        "One member reads each partition. Add partitions with `klamm topic alter TOPIC --partitions N`. If each consumer should get all records, give each its own group.id."
    } else {
        cause += &format!("although its topics have {partitions} partitions.");
        "The range assignor divides each topic separately. Choose a round-robin or sticky partition.assignment.strategy, or add partitions."
    };
    // They may be meant as standbys.
    let finding = Finding::new(Kind::IdleMembers, cause, advice);
    finding.severity(Severity::Note).count(idle)
}
