//! ConsumerGroupHeartbeat: members join, report what they have, and learn what they should have. Pure.
//!
//! One heartbeat takes these steps, each only if necessary:
//! 1. find the member, or create it;
//! 2. store its subscription;
//! 3. raise the epoch of the group, if subscriptions or their topics have changed;
//! 4. compute the target assignment of all members;
//! 5. move this member towards its target.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::consumer_group_heartbeat_response::{
    Assignment, TopicPartitions as Assigned,
};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::assignor::{Assignor, Subscriber, prefer_own_racks};
use super::group::ConsumerGroup;
use super::subscriptions::{Topics, Visible, matching, names};
use crate::group::client::Client;
use crate::group::config::GroupConfig;
use crate::group::pace::interval_ms;
use crate::group::reconcile::{Target, check_epoch, reconcile};
use crate::group::record::consumer::{Fact, ResolvedRegex, TargetEpoch};
use crate::group::record::member::{
    AWAY, ClassicMember, Current, Member, MemberState, Partition, Subscription,
};
use crate::group::record::{Record, owned};
use crate::group::refusal::refuse;
use crate::shard::At;
use klamm_base::config::ConsumerGroupConfig;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::{MetadataImage, uuid64};
use klamm_base::{ApiError, ErrorCode};

/// Regular expressions are compared with new topics at most this often.
const REGEX_INTERVAL_MS: i64 = 10_000;
/// From this version on, clients choose their member ids (KIP-1082).
const OWN_MEMBER_IDS_SINCE: i16 = 1;

/// A heartbeat with everything that its answer depends on.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    pub request: ConsumerGroupHeartbeatRequest,
    pub client: Client,
    /// Makes a new member id unique.
    pub member_uuid: Uuid,
    pub metadata: Arc<MetadataImage>,
    pub visible: Visible,
    pub config: ConsumerGroupConfig,
    /// Set if this stands for the JoinGroup of a classic member.
    pub classic: Option<ClassicMember>,
}

pub fn refused(error: ApiError) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(error.code.code())
        .with_error_message(error.text())
}

/// Checks the fields of a request by themselves.
pub fn check(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), ApiError> {
    let invalid = |message: &str| refuse(ErrorCode::InvalidRequest, message);
    let is_blank = |text: &StrBytes| text.trim().is_empty();
    let epoch = request.member_epoch;
    if (version >= OWN_MEMBER_IDS_SINCE || epoch > 0 || epoch == LEAVE)
        && is_blank(&request.member_id)
    {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id.0) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_ref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    if epoch == 0 {
        if request.rebalance_timeout_ms == -1 {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        if request
            .topic_partitions
            .as_ref()
            .is_none_or(|owned| !owned.is_empty())
        {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
    } else if epoch == AWAY && request.instance_id.is_none() {
        return invalid("InstanceId can't be null.");
    } else if epoch < AWAY {
        return invalid("MemberEpoch is invalid.");
    }
    match &request.server_assignor {
        Some(name) if Assignor::named(name).is_none() => {
            let supported = Assignor::ALL.map(Assignor::name).join(", ");
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {supported}."
            );
            refuse(ErrorCode::UnsupportedAssignor, message)
        }
        _ => Ok(()),
    }
}

/// The decision about a heartbeat.
pub struct Beat {
    pub response: ConsumerGroupHeartbeatResponse,
    pub records: Vec<Record>,
    pub member_id: StrBytes,
    /// Milliseconds for the member to revoke partitions, if it must.
    pub revocation: Option<i32>,
    /// The member that this one replaces.
    pub replaced: Option<StrBytes>,
}

pub fn beat(
    group: &ConsumerGroup,
    config: &GroupConfig,
    at: &At,
    heartbeat: &Heartbeat,
) -> Result<Beat, ApiError> {
    let request = &heartbeat.request;
    let reported = request.topic_partitions.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (topic.topic_id, *partition))
        });
        partitions.collect::<BTreeSet<Partition>>()
    });
    let mut records = Vec::new();

    // 1.
    let Found {
        id,
        mut member,
        replaces,
    } = find(group, config, heartbeat, reported.as_ref())?;
    let before = member.clone();
    if let Some(old) = &replaces {
        records.extend(group.tombstones_of(old));
        records.push(group.record(Fact::Target(id.clone(), group.target(old).cloned())));
    }

    // 2.
    let regexes = update(group, &id, &mut member, heartbeat, at.wall_ms, &mut records)?;
    let mut changed = before.subscription.topics != member.subscription.topics
        || before.subscription.regex != member.subscription.regex || before.subscription.rack_id != member.subscription.rack_id
// A member must get an epoch above 0, also without topics.
|| group.epoch() == 0;
    if replaces.is_some()
        || before.subscription != member.subscription
        || group.member(&id).is_none()
    {
        records.push(group.record(Fact::Member(id.clone(), Some(member.subscription.clone()))));
    }

    // 3.
    let others = || {
        group
            .members()
            .filter(|(other, _)| **other != id && Some(*other) != replaces.as_ref())
    };
    let mut epoch = group.epoch;
    let is_behind = epoch.epoch > group.assignment_epoch;
    let mut topics = None;
    if changed
        || is_behind
        || matches!(&regexes, Cow::Owned(new) if *new != group.regexes)
        || group.compared_with != heartbeat.metadata.offset()
    {
        let all = others()
            .map(|(_, other)| &other.subscription)
            .chain([&member.subscription]);
        let found = Topics::of(all.flat_map(|it| names(it, &regexes)), &heartbeat.metadata);
        // If an assignment is due anyway, it takes the new topics into account.
        changed |= found.hash() != epoch.metadata_hash && !is_behind;
        epoch.metadata_hash = found.hash();
        topics = Some(found);
    }
    epoch.epoch += i32::from(changed);
    if epoch != group.epoch {
        records.push(group.record(Fact::Group(Some(epoch))));
    }

    // 4.
    let empty = BTreeSet::new();
    let target = match &topics {
        Some(topics) if epoch.epoch > group.assignment_epoch => {
            let (targets, own) = assign(
                group,
                (&id, &member),
                replaces.as_ref(),
                &others().collect::<Vec<_>>(),
                topics,
                &regexes,
            );
            records.extend(targets);
            let assigned = TargetEpoch {
                epoch: epoch.epoch,
                timestamp: at.wall_ms,
            };
            records.push(group.record(Fact::TargetEpoch(Some(assigned))));
            own
        }
        _ => group
            .target(replaces.as_ref().unwrap_or(&id))
            .unwrap_or(&empty)
            .clone(),
    };

    // 5.
    let target = Target {
        epoch: group.assignment_epoch.max(epoch.epoch),
        partitions: &target,
    };
    let Some(next) = reconcile(&member.current, target, reported.as_ref(), |it| {
        group.is_held(it)
    }) else {
        return refuse(
            ErrorCode::FencedMemberEpoch,
            "The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.",
        );
    };
    if next != before.current || replaces.is_some() || group.member(&id).is_none() {
        records.push(group.record(Fact::Current(id.clone(), Some(next.clone()))));
    }
    let revokes = next.state == MemberState::UnrevokedPartitions;
    let is_full = request.member_epoch == 0
        || request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && reported.is_some();
    let is_new = !next.assigned.keys().eq(before.current.assigned.keys());
    let is_waiting = next.state != MemberState::Stable || epoch.epoch > group.assignment_epoch;
    let interval = interval_ms(
        heartbeat.config.heartbeat_interval_ms,
        is_waiting,
        at.wall_ms - group.assigned_at,
    );
    let response = ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(id.clone()))
        .with_member_epoch(next.epoch)
        .with_heartbeat_interval_ms(interval)
        .with_assignment((is_full || is_new).then(|| to_response(&next.assigned)));
    Ok(Beat {
        response,
        records,
        member_id: id,
        revocation: revokes.then_some(member.subscription.rebalance_timeout_ms),
        replaced: replaces,
    })
}

struct Found {
    id: StrBytes,
    member: Member,
    /// The id of the member whose place this one takes.
    replaces: Option<StrBytes>,
}

/// Finds the member of a heartbeat, or creates it.
fn find(
    group: &ConsumerGroup,
    config: &GroupConfig,
    heartbeat: &Heartbeat,
    reported: Option<&BTreeSet<Partition>>,
) -> Result<Found, ApiError> {
    let request = &heartbeat.request;
    let joins = request.member_epoch == 0;
    let id = match request.member_id.is_empty() {
        true => StrBytes::from_string(uuid64::to_string(heartbeat.member_uuid)),
        false => owned(&request.member_id),
    };
    if group.members().len() >= config.consumer_max_size && group.member(&id).is_none() {
        let message = format!(
            "The consumer group has reached its maximum capacity of {} members.",
            config.consumer_max_size
        );
        return refuse(ErrorCode::GroupMaxSizeReached, message);
    }
    let new = || Found {
        id: id.clone(),
        member: Member {
            current: Current::joining(),
            ..Member::default()
        },
        replaces: None,
    };
    let Some(instance_id) = &request.instance_id else {
        return match group.member(&id) {
            Some(member) => {
                check_epoch(&member.current, request.member_epoch, reported)?;
                Ok(Found {
                    id,
                    member: member.clone(),
                    replaces: None,
                })
            }
            None if joins => Ok(new()),
            None => refuse(
                ErrorCode::UnknownMemberId,
                format!("Member {id} is not a member of group {}.", group.id),
            ),
        };
    };
    let present = group.instances.get(instance_id);
    let Some((present, member)) = present.and_then(|id| Some((id, group.member(id)?))) else {
        return match joins {
            true => Ok(new()),
            false => refuse(
                ErrorCode::UnknownMemberId,
                format!("Instance id {instance_id} is unknown."),
            ),
        };
    };
    if *present == id {
        check_epoch(&member.current, request.member_epoch, reported)?;
        let mut member = member.clone();
        if ConsumerGroup::is_away(&member) {
            member.current = returning(&member.current);
        }
        return Ok(Found {
            id,
            member,
            replaces: None,
        });
    }
    if !joins {
        let message = format!(
            "Static member {id} with instance id {instance_id} was fenced by member {present}."
        );
        return refuse(ErrorCode::FencedInstanceId, message);
    }
    // Static members of the classic protocol do not announce their restart.
    let is_classic = member.subscription.classic.is_some() || heartbeat.classic.is_some();
    if !ConsumerGroup::is_away(member) && !is_classic {
        let message = format!(
            "Static member {id} with instance id {instance_id} cannot join the group because the instance id is owned by {present} member."
        );
        return refuse(ErrorCode::UnreleasedInstanceId, message);
    }
    Ok(Found {
        id,
        member: Member {
            subscription: member.subscription.clone(),
            current: returning(&member.current),
        },
        replaces: Some(present.clone()),
    })
}

/// A static member that comes back has what it had.
fn returning(current: &Current) -> Current {
    Current {
        epoch: 0,
        previous_epoch: 0,
        ..current.clone()
    }
}

/// Takes over what a heartbeat says about its member, and returns the regular expressions of the
/// group with their topics.
fn update<'a>(
    group: &'a ConsumerGroup,
    id: &StrBytes,
    member: &mut Member,
    heartbeat: &Heartbeat,
    wall_ms: TimestampMs,
    records: &mut Vec<Record>,
) -> Result<Cow<'a, BTreeMap<StrBytes, ResolvedRegex>>, ApiError> {
    let request = &heartbeat.request;
    let text = |text: &Option<StrBytes>| text.as_deref().map(owned);
    let subscription = &mut member.subscription;
    let before = subscription.regex.clone();
    *subscription = Subscription {
        instance_id: text(&request.instance_id).or(subscription.instance_id.take()),
        rack_id: text(&request.rack_id).or(subscription.rack_id.take()),
        client_id: owned(&heartbeat.client.id),
        client_host: owned(&heartbeat.client.host),
        topics: match &request.subscribed_topic_names {
            Some(names) => names.iter().map(|name| owned(name)).collect(),
            None => std::mem::take(&mut subscription.topics),
        },
        regex: match &request.subscribed_topic_regex {
            Some(regex) => text(&Some(regex.clone())).filter(|regex| !regex.is_empty()),
            None => subscription.regex.take(),
        },
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => subscription.rebalance_timeout_ms,
            timeout => timeout,
        },
        assignor: text(&request.server_assignor).or(subscription.assignor.take()),
        classic: heartbeat.classic.clone(),
    };
    let mut regexes = Cow::Borrowed(&group.regexes);
    if let Some(regex) = &subscription.regex {
        let is_due = |resolved: &ResolvedRegex| {
            resolved.version != heartbeat.metadata.offset()
                && !(0..REGEX_INTERVAL_MS).contains(&(wall_ms - resolved.timestamp))
        };
        let known = regexes.get(regex);
        if known.is_none_or(is_due) {
            let resolved = ResolvedRegex {
                topics: resolve(regex, known, heartbeat)?,
                version: heartbeat.metadata.offset(),
                timestamp: wall_ms,
            };
            records.push(group.record(Fact::Regex(regex.clone(), Some(resolved.clone()))));
            regexes.to_mut().insert(regex.clone(), resolved);
        }
    }
    if let Some(old) = before.filter(|old| subscription.regex.as_ref() != Some(old))
        && !group.uses_regex(&old, id)
    {
        records.push(group.record(Fact::Regex(old.clone(), None)));
        regexes.to_mut().remove(&old);
    }
    Ok(regexes)
}

/// The topics of a regular expression. One that the group already uses keeps its topics if it is
/// rejected now: an earlier version had another syntax and no limits, or new topics exceed a limit.
fn resolve(
    regex: &StrBytes,
    known: Option<&ResolvedRegex>,
    heartbeat: &Heartbeat,
) -> Result<BTreeSet<StrBytes>, ApiError> {
    let shown = || format!("{:.200}", regex.as_str());
    match (
        matching(regex, &heartbeat.metadata, &heartbeat.visible),
        known,
    ) {
        (Ok(topics), _) => Ok(topics),
        (Err(reason), Some(known)) => {
            let group = heartbeat.request.group_id.as_str();
            tracing::warn!(
                group,
                regex = shown(),
                reason,
                "a subscription keeps its topics, but finds no new ones; change its regular expression"
            );
            let visible = known.topics.iter().filter(|it| (heartbeat.visible.0)(it));
            Ok(visible.cloned().collect())
        }
        (Err(reason), None) => refuse(
            ErrorCode::InvalidRegularExpression,
            format!(
                "SubscribedTopicRegex `{}` is not a valid regular expression: {reason}.",
                shown()
            ),
        ),
    }
}

/// Computes the target assignment of all members: the records of those that change, and the target
/// of the member that sent the heartbeat.
fn assign(
    group: &ConsumerGroup,
    (id, member): (&StrBytes, &Member),
    replaces: Option<&StrBytes>,
    others: &[(&StrBytes, &Member)],
    topics: &Topics,
    regexes: &BTreeMap<StrBytes, ResolvedRegex>,
) -> (Vec<Record>, BTreeSet<Partition>) {
    let members: Vec<(&StrBytes, &Member)> = [(id, member)]
        .into_iter()
        .chain(others.iter().copied())
        .collect();
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, member) in &members {
        if let Some(assignor) = &member.subscription.assignor {
            *votes.entry(assignor.as_str()).or_default() += 1;
        }
    }
    let preferred = votes.into_iter().max_by_key(|(_, votes)| *votes);
    let assignor = preferred.and_then(|(name, _)| Assignor::named(name));
    let subscribers: Vec<Subscriber<'_>> = members
        .iter()
        .map(|(id, member)| Subscriber {
            id,
            instance_id: member.subscription.instance_id.as_ref(),
            topics: topics.subscribed(&member.subscription, regexes),
            present: group.target(id),
        })
        .collect();
    // A new id of a static member has the target of the old one.
    let mut subscribers = subscribers;
    if let Some(old) = replaces {
        subscribers[0].present = group.target(old);
    }
    let assignor = assignor.unwrap_or(Assignor::ALL[0]);
    let mut targets = assignor.assign(&subscribers, &topics.partitions);
    if assignor == Assignor::Uniform {
        let racks: Vec<_> = members
            .iter()
            .map(|(_, it)| it.subscription.rack_id.as_deref())
            .collect();
        prefer_own_racks(&mut targets, &racks, &topics.racks);
    }
    let changed = subscribers
        .iter()
        .zip(&targets)
        .filter(|(member, target)| member.present != Some(target));
    let records = changed
        .map(|(member, target)| group.record(Fact::Target(member.id.clone(), Some(target.clone()))))
        .collect();
    (records, targets.swap_remove(0))
}

/// An assignment as heartbeats return it.
fn to_response(assigned: &Owned) -> Assignment {
    let topics = by_topic(assigned.keys())
        .into_iter()
        .map(|(topic, partitions)| {
            Assigned::default()
                .with_topic_id(topic)
                .with_partitions(partitions)
        });
    Assignment::default().with_topic_partitions(topics.collect())
}
