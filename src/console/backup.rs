//! The backup, as `klamm backup status` and `klamm backup list` show it, and the restore of a topic.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use crate::state::Console;
use klamm_base::ids::TimestampMs;
use klamm_client::restores::{Attempt, Report};
use klamm_protocol::restores::RestoreTopicRequest;
use klamm_web::{Error, Request, Response, response};

const CONFLICT: u32 = 409;

#[derive(Deserialize)]
struct Restore {
    source: String,
    name: String,
    at: Option<TimestampMs>,
    #[serde(default)]
    replace: bool,
}

pub async fn get(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let lent = request.caller.lend_client();
    let backup = lent.client.backup(false).await?;
    let (mut contents, mut failure) = (None, None);
    if backup.is_some() {
        // The state of the backup may say why its bucket cannot be read.
        match lent.client.list_backups().await {
            Ok(listed) => contents = Some(listed),
            Err(error) => failure = Some(error.to_string()),
        }
    }
    Ok(response::json(
        &json!({ "backup": backup, "contents": contents, "failure": failure }),
    ))
}

/// Whether the deletion of a topic or of its records can be undone. It never reads the bucket.
pub async fn undo(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = request.param("topic");
    let backup = request.caller.lend_client().client.backup(true).await?;
    let backup = backup.filter(|backup| {
        let mut topics = backup.topics.iter().flatten();
        topics.all(|topic| topic.name != name || topic.mode != "off")
    });
    Ok(response::json(&json!({
        "seconds": backup.as_ref().map_or(0.0, |backup| backup.undo_seconds),
        "restore_point": backup.as_ref().and_then(|backup| backup.restore_point),
        "is_working": backup.is_some_and(|backup| !backup.is_late && backup.nodes.iter().all(|node| node.problem.is_none())),
    })))
}

pub async fn preview(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    ask(request, true).await
}

pub async fn restore(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    ask(request, false).await
}

async fn ask(mut request: Request, is_dry_run: bool) -> Result<Response, Error> {
    let asked: Restore = request.json().await?;
    let asked = RestoreTopicRequest {
        source: asked.source,
        name: asked.name,
        at_ms: asked.at,
        replaces: asked.replace,
        is_dry_run,
        ..RestoreTopicRequest::default()
    };
    match request
        .caller
        .lend_client()
        .client
        .restore_topic(&asked)
        .await?
    {
        Attempt::Begun(begun) => {
            let report = Report::of(&asked, &begun);
            let mut findings = report.findings();
            findings.push(report.groups().into());
            Ok(response::json(&json!({ "findings": findings })))
        }
        Attempt::Closing(why) => Err(Error::new(CONFLICT, why)),
        Attempt::Unsupported => Err(Error::new(
            CONFLICT,
            "A restore needs this version of klamm on all nodes.",
        )),
    }
}
