//! ElectLeaders v0–2: moves leadership to the preferred replicas (KIP-183), or to any active
//! replica in an unclean election (KIP-460).
//!
//! - v1: unclean elections, an error for the whole request
//! - v2: flexible

use std::time::Duration;

use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use crate::api::forward::{LEAST_TIMEOUT, mutate};
use crate::api::leadership_transfers::settled;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::metadata::MetadataImage;
use klamm_base::time::millis;
use klamm_base::{ApiError, ErrorCode};

const PREFERRED: i8 = 0;
const STILL_WAITING: &str =
    "The preferred leader has not caught up with the current one. It takes over when it has.";
const NOT_ELECTED: &str = "The preferred leader was not available.";

pub fn handle(cx: &Context, request: ElectLeadersRequest) -> Reply<ElectLeadersResponse> {
    let version = cx.version();
    let asked = request.topic_partitions.clone().unwrap_or_default();
    let broker = cx.broker().clone();
    let timeout = millis(request.timeout_ms).max(LEAST_TIMEOUT);
    let is_preferred = request.election_type == PREFERRED;
    mutate(
        cx,
        request.timeout_ms,
        |controller| async move {
            let mut response = controller.elect_leaders(request).await?;
            if is_preferred {
                await_transfers(&broker, timeout, &mut response).await;
            }
            Ok(response)
        },
        move |decided| decided.unwrap_or_else(|error| refused(asked, &error, version)),
    )
}

/// Sets an error for each partition whose preferred replica has not taken over in time.
async fn await_transfers(broker: &Broker, timeout: Duration, response: &mut ElectLeadersResponse) {
    let is_waiting = |image: &MetadataImage| {
        response.replica_election_results.iter().any(|results| {
            let accepted = results
                .partition_result
                .iter()
                .filter(|it| it.error_code == 0);
            let mut partitions =
                accepted.filter_map(|it| image.topic(&results.topic)?.partition(it.partition_id));
            partitions.any(|it| !it.successors().is_empty())
        })
    };
    let image = settled(broker, timeout, is_waiting).await;
    for results in &mut response.replica_election_results {
        let topic = image.topic(&results.topic);
        for result in results
            .partition_result
            .iter_mut()
            .filter(|it| it.error_code == 0)
        {
            if let Some(partition) = topic.and_then(|it| it.partition(result.partition_id))
                && partition.leader != partition.preferred_leader()
            {
                let why = if partition.successors().is_empty() {
                    NOT_ELECTED
                } else {
                    STILL_WAITING
                };
                result.error_code = ErrorCode::PreferredLeaderNotAvailable.code();
                result.error_message = Some(StrBytes::from_static_str(why));
            }
        }
    }
}

/// `ElectLeadersRequest.getErrorResponse`.
fn refused(asked: Vec<TopicPartitions>, error: &ApiError, version: i16) -> ElectLeadersResponse {
    let code = error.code.code();
    let results = asked.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            PartitionResult::default()
                .with_partition_id(partition)
                .with_error_code(code)
                .with_error_message(error.text())
        });
        ReplicaElectionResult::default()
            .with_topic(topic.topic)
            .with_partition_result(partitions.collect())
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(results.collect());
    if version >= 1 {
        response.with_error_code(code)
    } else {
        response
    }
}
