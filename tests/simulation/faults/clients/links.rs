//! The requests of `klamm link`. They go to the cluster of the mirrors.

use super::client::Client;
use crate::faults::plan::{Partition, Plan, Topic};
use crate::faults::wire::{Attempt, Failure, check, connect};
use klamm_base::ErrorCode;
use klamm_network::connection::ClientError;
use klamm_protocol::links::{
    Action, AlterLinksRequest, AlterLinksResponse, DescribeLinksRequest, DescribedMirror,
};

pub const LINK: &str = "old";
/// Longer than a request of a stopped client is under way.
const QUIET_MS: i64 = 300;

pub fn request(action: Action) -> AlterLinksRequest {
    AlterLinksRequest {
        action: action as i8,
        link: LINK.into(),
        quiet_ms: QUIET_MS,
        ..AlterLinksRequest::default()
    }
}

/// Waits longer than other requests, because the node asks the source.
pub async fn send(client: &Client, request: &AlterLinksRequest) -> Attempt<AlterLinksResponse> {
    let failure = |error: ClientError| Failure::Other(error.to_string());
    let connection = connect(client.wire.view.any()).await.map_err(failure)?;
    connection.send_version(request, 0).await.map_err(failure)
}

/// Accepts the errors that mean that an earlier attempt has succeeded.
pub fn check_altered(request: &AlterLinksRequest, response: &AlterLinksResponse) -> Attempt<()> {
    let is_deleted = request.action == Action::Delete as i8
        && response.error_code == ErrorCode::ResourceNotFound.code();
    match response.error_code == 0
        || is_deleted
        || response.error_message.contains("already exists")
    {
        true => Ok(()),
        false => Err(Failure::Other(format!("{response:?}"))),
    }
}

pub async fn alter(client: &Client, request: &AlterLinksRequest) -> Attempt<()> {
    check_altered(request, &send(client, request).await?)
}

/// Returns the mirrors of all topics of the plan, and adds their stops to the history.
pub async fn describe(client: &mut Client, plan: &Plan) -> Attempt<Vec<(Topic, DescribedMirror)>> {
    let request = DescribeLinksRequest {
        link: Some(LINK.into()),
        ..DescribeLinksRequest::default()
    };
    let response = client
        .wire
        .send(client.wire.view.any(), 0, &request)
        .await?;
    check("DescribeLinks", response.error_code)?;
    let mut mirrors = Vec::new();
    for topic in plan.topics() {
        let mut described = response.links.iter().flat_map(|link| &link.topics);
        let Some(mirror) = described.find(|it| it.name == topic.name()) else {
            return Err(Failure::Other(format!("{} has no mirror", topic.name())));
        };
        for stopped in mirror.partitions.iter().filter(|it| it.is_stopped) {
            let (partition, now) = (Partition(topic, stopped.partition), client.recorder.now());
            let why = stopped.problem.clone().unwrap_or_default();
            client
                .recorder
                .history()
                .stops
                .entry(partition)
                .or_insert_with(|| {
                    tracing::info!("{partition} has stopped: {why}");
                    (now, why)
                });
        }
        mirrors.push((topic, mirror.clone()));
    }
    Ok(mirrors)
}

/// Succeeds if `klamm link status --group` would.
pub async fn check_can_move(client: &mut Client, group: &str) -> Attempt<()> {
    let request = DescribeLinksRequest {
        link: Some(LINK.into()),
        group: Some(group.into()),
        ..DescribeLinksRequest::default()
    };
    let response = client
        .wire
        .send(client.wire.view.any(), 0, &request)
        .await?;
    check("DescribeLinks", response.error_code)?;
    match response.verdict {
        Some(verdict) if verdict.obstacles.is_empty() => Ok(()),
        verdict => Err(Failure::Other(format!("{verdict:?}"))),
    }
}
