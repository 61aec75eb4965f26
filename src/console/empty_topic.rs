//! Deletes all records of a topic, as `klamm topic delete-records --all` does.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use crate::rights::check_topic;
use crate::state::Console;
use crate::topics::partitions_of;
use klamm_base::metadata::access::AclOperation::Delete;
use klamm_client::Client;
use klamm_client::topics::{HIGH_WATERMARK, OwnTopics};
use klamm_web::{Error, Request, Response, response};

/// Longest time to look for an obstacle. The deletion itself reports one that is missed.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(5);

/// What happens to the jobs of share groups if the topic is emptied or deleted. With `empty=true`, it also says why
/// the topic cannot be emptied.
pub async fn preview(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (client, name) = (request.caller.client(), request.param("topic"));
    let loss = client.loss_of_topics(&[name]).await;
    let mut found = None;
    if request.flag("empty") {
        let looking = timeout(OBSTACLE_TIMEOUT, Box::pin(obstacle(client, name)));
        found = looking.await.ok().flatten();
    }
    Ok(response::json(
        &json!({ "warning": loss.jobs_warning(), "obstacle": found }),
    ))
}

async fn obstacle(client: &Client, name: &str) -> Option<String> {
    let partitions = partitions_of(&client.topic(name, false).await.ok()?).into_iter();
    let wanted = partitions.map(|it| (it, HIGH_WATERMARK)).collect();
    let results = client.preview_deletion_of_records(wanted, OwnTopics::Protect);
    let refusal = results.await.ok()?.into_values().find_map(Result::err)?;
    Some(refusal.to_string())
}

pub async fn empty(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = request.param("topic");
    check_topic(&request.caller, Delete, name)?;
    // The answer waits for the followers, and would delay the caller's other requests.
    let lent = request.caller.lend_client();
    let client = &*lent.client;
    let topic = client.topic(name, false).await?;
    let partitions = partitions_of(&topic).into_iter();
    let wanted = partitions.map(|it| (it, HIGH_WATERMARK)).collect();
    let results = client.delete_records(wanted, OwnTopics::Protect).await?;
    let all = results.len();
    let done = results.values().filter(|it| it.is_ok()).count();
    if let Some(refused) = results.into_values().find_map(Result::err) {
        let mut error = Error::from(refused);
        error.message += &format!(" ({done} of {all} partitions were emptied)");
        return Err(error);
    }
    Ok(response::no_content())
}
