//! DescribeEvents: the events that this node keeps, as far as the client may see their subjects. It
//! needs no controller, and is answered while the node still waits for its cluster, too.

use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::events::{Event, Filter, Kind};
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs};
use klamm_base::metadata::access::AclResourceType::{Group, Subject, Topic};
use klamm_protocol::events::{DescribeEventsRequest, DescribeEventsResponse, LIMIT_MAX};

pub fn handle(cx: &Context, request: DescribeEventsRequest) -> Reply<DescribeEventsResponse> {
    let broker = cx.broker();
    let mut response = DescribeEventsResponse {
        node_id: broker.id,
        cluster_id: StrBytes::from_string(broker.replicas.logs.cluster_id().to_owned()),
        ..DescribeEventsResponse::default()
    };
    let filter = Filter {
        since: request.since,
        until: request.until,
        topic: request.topic.map(|name| name.to_string()),
        group: request.group.map(|name| name.to_string()),
        node: request.node,
    };
    if let Err(code) = check(cx, &filter) {
        response.error_code = code.code();
        return Reply::Now(response);
    }
    let limit = (request.limit.max(0) as usize).min(LIMIT_MAX);
    let session = cx.session.clone();
    Reply::alone(async move {
        let all = session.broker.events().newest_first();
        let matching = all.iter().filter(|event| filter.matches(event));
        let mut visible = matching.filter_map(|event| visible_part(&session, event, &filter));
        let events = visible.by_ref().take(limit);
        response.events = events.map(|event| event.to_json().into()).collect();
        response.has_more = visible.next().is_some();
        response
    })
}

fn check(cx: &Context, filter: &Filter) -> Result<(), ErrorCode> {
    // The ACLs are not known before the node has joined.
    if cx.session.is_limited() && !cx.broker().membership.joined.is_set() {
        return Err(ErrorCode::BrokerNotAvailable);
    }
    cx.check_api()?;
    for (kind, name) in [(Topic, &filter.topic), (Group, &filter.group)] {
        if let Some(name) = name {
            cx.session.check(Describe, kind, name)?;
        }
    }
    Ok(())
}

/// The event without the topics that the client may not see; `None` if it may see no subject. Users
/// and ACLs need Describe on the cluster, which the client has.
fn visible_part(session: &Session, event: &Event, filter: &Filter) -> Option<Event> {
    let is_config = matches!(
        event.kind,
        Kind::ConfigChanged | Kind::QuotaChanged | Kind::Unknown
    );
    let operation = if is_config { DescribeConfigs } else { Describe };
    let may_see = |kind, name: &str| session.may_quietly(operation, kind, name);
    if event.group.as_ref().is_some_and(|it| !may_see(Group, it))
        || event
            .subject
            .as_ref()
            .is_some_and(|it| !may_see(Subject, it))
        || filter.topic.as_ref().is_some_and(|it| !may_see(Topic, it))
    {
        return None;
    }
    let mut shown = event.clone();
    shown.topics.restrict(|name| may_see(Topic, name));
    let is_visible = match (event.topics.is_empty(), is_config) {
        (true, true) => event.group.is_some() || session.may_on_cluster(DescribeConfigs),
        (true, false) => true,
        // The values belong to topics that may be hidden.
        (false, true) => !shown.topics.named.is_empty(),
        (false, false) => !shown.topics.is_empty(),
    };
    if let Some(topic) = &filter.topic {
        shown.topics.focus(topic);
    }
    is_visible.then_some(shown)
}
