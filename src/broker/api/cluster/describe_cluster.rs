//! DescribeCluster v0–2: the cluster id, and the brokers with their endpoints for the client's
//! listener.
//!
//! - v1: endpoint type (KIP-919)
//! - v2: fenced brokers (KIP-1073)
//!
//! Nodes with `process.roles=controller` are no brokers. They answer for both endpoint types.

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::ids::NO_LEADER;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::{BrokerRegistration, Roles};
use klamm_protocol::voters::{ALL_NODES_TAG, HIDDEN_NODES_TAG};

/// Value of `EndpointType` for brokers.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub fn handle(cx: &Context, request: DescribeClusterRequest) -> Reply<DescribeClusterResponse> {
    let is_controller = || Roles::of(&cx.broker().config().node.process_roles) == Roles::Controller;
    let (code, message) = match request.endpoint_type {
        BROKERS => return Reply::Now(describe(cx, &request)),
        CONTROLLERS if is_controller() => return Reply::Now(describe(cx, &request)),
        CONTROLLERS => (
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER".to_owned(),
        ),
        other => (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}")),
    };
    let response = DescribeClusterResponse::default()
        .with_error_code(code.code())
        .with_error_message(Some(StrBytes::from_string(message)));
    Reply::Now(response)
}

fn describe(cx: &Context, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    let (session, broker) = (cx.session, cx.broker());
    let image = broker.metadata.image();
    let registered = broker
        .endpoints
        .registered(&image, &session.listener, session.local);
    let wants_all = request.unknown_tagged_fields.contains_key(&ALL_NODES_TAG);
    let is_of_type =
        |node: &BrokerRegistration| node.holds_partitions() == (request.endpoint_type == BROKERS);
    let told = registered
        .filter(|(_, node)| wants_all || is_of_type(node))
        .filter(|(_, node)| !node.fenced || request.include_fenced_brokers)
        .map(|(broker, node)| {
            let roles = wants_all.then(|| {
                (
                    ALL_NODES_TAG,
                    vec![node.roles as u8, node.voting as u8].into(),
                )
            });
            DescribeClusterBroker::default()
                .with_broker_id(BrokerId(broker.id))
                .with_host(broker.host)
                .with_port(broker.port)
                .with_rack(broker.rack)
                .with_is_fenced(node.fenced)
                .with_unknown_tagged_fields(roles.into_iter().collect())
        });
    let brokers: Vec<_> = told.collect();
    // Every broker accepts administrative requests. The client can reach this one.
    let mut alive = brokers.iter().filter(|b| !b.is_fenced);
    let own = alive.clone().find(|b| b.broker_id.0 == cx.broker().id);
    let controller = own
        .or(alive.next())
        .map_or(BrokerId(NO_LEADER), |b| b.broker_id);
    let cluster_id = image
        .cluster()
        .map(|c| StrBytes::from_string(c.cluster_id.to_string()));
    let mut response = DescribeClusterResponse::default()
        .with_cluster_id(cluster_id.unwrap_or_default())
        .with_endpoint_type(request.endpoint_type)
        .with_controller_id(controller)
        .with_brokers(brokers);
    if wants_all && let Some(text) = hidden_nodes(&image, &session.listener) {
        response = response.with_unknown_tagged_field(HIDDEN_NODES_TAG, text.into());
    }
    match request.include_cluster_authorized_operations {
        true => response.with_cluster_authorized_operations(session.operations_on_cluster()),
        false => response,
    }
}

/// Through this listener, the other responses show these brokers and their replicas as offline.
fn hidden_nodes(image: &MetadataImage, listener: &str) -> Option<String> {
    let running = image
        .brokers()
        .values()
        .filter(|it| !it.fenced && it.holds_partitions());
    let hidden = running.filter(|it| it.endpoint(listener).is_none());
    let ids = Vec::from_iter(hidden.map(|it| it.id.to_string()));
    let nodes = if ids.len() == 1 { "node" } else { "nodes" };
    (!ids.is_empty()).then(|| {
        format!(
            "the state of {nodes} {} is unknown through the listener {listener}, which not all nodes have; connect to a listener that every node has",
            ids.join(", ")
        )
    })
}
