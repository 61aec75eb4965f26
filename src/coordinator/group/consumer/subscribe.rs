//! Updates the subscription of a member from its heartbeat, and resolves its regular expression.
//! Pure.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use super::group::ConsumerGroup;
use super::heartbeat::Heartbeat;
use super::subscriptions::matching;
use crate::group::record::consumer::{Fact, ResolvedRegex};
use crate::group::record::member::{Member, Subscription};
use crate::group::record::{Record, owned};
use crate::group::refusal::refuse;
use klamm_base::ids::TimestampMs;
use klamm_base::{ApiError, ErrorCode};

/// Regular expressions are compared with new topics at most this often.
const REGEX_INTERVAL_MS: i64 = 10_000;

/// Takes over what a heartbeat says about its member, and returns the regular expressions of the
/// group with their topics.
pub fn update<'a>(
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
