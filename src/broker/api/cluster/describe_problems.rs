//! DescribeProblems: the problems of clients that this node has found, as far as the caller may see them.

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::doctor::losses;
use crate::doctor::track::{TrackedGroup, TrackedTopic};
use klamm_base::ErrorCode;
use klamm_base::findings::{Filter, Finding, Kind, sort_quiet_first};
use klamm_base::lag::Age;
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs, Read};
use klamm_base::metadata::access::AclResourceType::{Group, Topic, TransactionalId};
use klamm_coordinator::group::facts::Readers;
use klamm_coordinator::group::record::owned;
use klamm_protocol::dead_letter::progress_group;
use klamm_protocol::doctor::{
    DeadLetterQueue, DescribeProblemsRequest, DescribeProblemsResponse, HeldRecords,
    WaitingPartition,
};

const FINDINGS_MAX: usize = 1000;

pub fn handle(cx: &Context, request: DescribeProblemsRequest) -> Reply<DescribeProblemsResponse> {
    let broker = cx.broker();
    let mut response = DescribeProblemsResponse {
        node_id: broker.id,
        cluster_id: owned(broker.replicas.logs.cluster_id()),
        ..DescribeProblemsResponse::default()
    };
    if !broker.membership.joined.is_set() {
        response.error_code = ErrorCode::BrokerNotAvailable.code();
        return Reply::Now(response);
    }
    for (kind, name) in [(Topic, &request.topic), (Group, &request.group)] {
        if let Some(Err(code)) = name.as_ref().map(|it| cx.session.check(Describe, kind, it)) {
            response.error_code = code.code();
            return Reply::Now(response);
        }
    }
    if request.wants_only_holds {
        response.holds = holds(cx.session, request.topic.as_ref());
        return Reply::Now(response);
    }
    Reply::later(describe(cx.session.clone(), request, response))
}

fn holds(session: &Session, topic: Option<&StrBytes>) -> Vec<HeldRecords> {
    let mut holds = session.broker.held_records();
    holds.retain(|it| {
        topic.is_none_or(|name| *name == it.topic)
            && session.may_quietly(Describe, Topic, &it.topic)
    });
    for hold in &mut holds {
        (hold.group).take_if(|group| !session.may_quietly(Describe, Group, group));
    }
    holds
}

async fn describe(
    session: Arc<Session>,
    request: DescribeProblemsRequest,
    mut response: DescribeProblemsResponse,
) -> DescribeProblemsResponse {
    let broker = &session.broker;
    let filter = Filter {
        topic: request.topic.as_ref().map(StrBytes::to_string),
        group: request.group.as_ref().map(StrBytes::to_string),
    };
    let transactions = async {
        if request.is_for_coordinator {
            return Some(Vec::new());
        }
        broker.blocking_transactions().await
    };
    let (survey, transactions) =
        tokio::join!(broker.survey(request.group.clone(), true), transactions);
    response.now = broker.clock.wall_ms();
    response.is_incomplete = survey.is_incomplete || transactions.is_none();
    response.may_describe_cluster = session.may_on_cluster(Describe);
    if response.may_describe_cluster {
        response.idle_groups = survey.left_out.groups as i64;
    }

    // The console asks the coordinators of many groups in a row, and the events must be sorted each time.
    let events = if request.is_for_coordinator {
        Vec::new()
    } else {
        broker.events().newest_first()
    };
    let states = losses::recorded(&events, &broker.metadata.image(), response.now)
        .into_iter()
        .chain(survey.findings)
        .chain(transactions.unwrap_or_default());
    let all = states
        .filter(|it| filter.matches(it))
        .map(|it| broker.with_onset(it))
        .chain(broker.incidents(&filter));
    let mut findings = Vec::from_iter(all.filter_map(|it| visible_part(&session, it)));
    sort_quiet_first(&mut findings);
    let omitted = findings
        .iter()
        .skip(FINDINGS_MAX)
        .filter(|it| it.is_notable(response.now));
    response.omitted = omitted.count() as i32;
    response.findings = findings
        .iter()
        .take(FINDINGS_MAX)
        .map(|it| it.to_json().into())
        .collect();

    let is_shown = |topic: &str| {
        filter.topic.as_ref().is_none_or(|it| it == topic)
            && session.may_quietly(Describe, Topic, topic)
    };
    for group in survey
        .groups
        .iter()
        .filter(|it| session.may_quietly(Describe, Group, &it.id))
    {
        let topics = Vec::from_iter(group.topics.iter().filter(|it| is_shown(&it.name)));
        let tracks = topics.iter().flat_map(|it| it.committed());
        response.unknown_partitions += tracks.filter(|it| it.lag.is_none()).count() as i32;
        let queue = dead_letter_queue(&session, group);
        response
            .dead_letter_queues
            .extend(queue.filter(|it| !topics.is_empty() || is_shown(&it.topic)));
        if filter.group.is_some() {
            let subscribed = survey.subscribed.iter().filter(|it| is_shown(it)).cloned();
            response.group_topics = Some(
                subscribed
                    .chain(topics.iter().map(|it| owned(&it.name)))
                    .collect(),
            );
            response.waiting = topics
                .iter()
                .flat_map(|it| waiting(&session, group, it))
                .collect();
        }
    }
    response
}

/// A caller sees the findings about the topics, groups and transactional ids that it may describe. Who the
/// clients of other users are, and what they were denied, needs Describe on the cluster, as events do.
fn visible_part(session: &Session, mut finding: Finding) -> Option<Finding> {
    if !session.is_limited() {
        return Some(finding);
    }
    let may_see = |kind, name: &Option<String>| {
        name.as_ref()
            .is_none_or(|it| session.may_quietly(Describe, kind, it))
    };
    if finding.kind == Kind::OpenTransaction && !may_see(TransactionalId, &finding.transactional_id)
    {
        finding.transactional_id = None;
        finding.advice = "Its producer must commit or abort. Its transactional id is shown to users who may describe it.".into();
    }
    let sees_subjects = may_see(Topic, &finding.topic)
        && may_see(Group, &finding.group)
        && may_see(TransactionalId, &finding.transactional_id);
    let principal = finding.client.as_ref().and_then(|it| it.principal.as_ref());
    let is_own = principal.is_some_and(|it| *it == session.principal().to_string());
    if sees_subjects && session.may_on_cluster(Describe) {
        return Some(finding);
    }
    if finding.kind == Kind::RequestDenied {
        // The request may not have named the resource, but only its id or a group that reads it.
        if !sees_subjects || finding.subject().is_none() {
            finding.topic = None;
            finding.group = None;
            finding.transactional_id = None;
            finding.advice = format!(
                "Tell an administrator that {}. `klamm doctor` shows them the name, and the command that allows it.",
                finding.cause
            );
        }
        return is_own.then_some(finding);
    }
    if !is_own {
        finding.subject()?;
        // DescribeGroups shows the ids and addresses of members, but not their users.
        finding.client.take_if(|_| finding.group.is_none());
        finding.client.iter_mut().for_each(|it| it.principal = None);
    }
    sees_subjects.then_some(finding)
}

fn dead_letter_queue(session: &Session, group: &TrackedGroup) -> Option<DeadLetterQueue> {
    if group.readers != Readers::Share {
        return None;
    }
    let image = session.broker.metadata.image();
    let config = session.broker.effective.share_group(&image, &group.id);
    let topic = &image.topic(&config.dead_letter_topic_of(&group.id)?)?.name;
    let may_count = session.may_quietly(DescribeConfigs, Group, &group.id)
        && session.may_quietly(Describe, Group, &progress_group(&group.id))
        && session.may_quietly(Read, Topic, topic);
    may_count.then(|| DeadLetterQueue {
        group: owned(&group.id),
        topic: owned(topic),
    })
}

fn waiting(session: &Session, group: &TrackedGroup, topic: &TrackedTopic) -> Vec<WaitingPartition> {
    let now = session.broker.clock.mono();
    let name = owned(&topic.name);
    let tracks = topic.committed().filter(|it| it.age != Age::NoRecord);
    let rows = tracks.map(|track| WaitingPartition {
        topic: name.clone(),
        partition: track.partition,
        age_ms: track.age.least_ms(),
        is_lower_bound: !track.age.is_known(),
        stuck_ms: group
            .stuck_for(topic, track, now)
            .map(|it| it.as_millis() as i64),
    });
    rows.collect()
}
