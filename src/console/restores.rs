//! The trash, and the restore of a topic from it or from the backup.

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

pub async fn trash(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let trash = request.caller.lend_client().client.trash().await?;
    Ok(response::json(
        &json!({ "topics": trash.topics, "period": trash.period(), "limit": trash.limit() }),
    ))
}

/// Whether the deletion of a topic or of its records can be undone. It never reads the bucket.
pub async fn undo(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (name, lent) = (request.param("topic"), request.caller.lend_client());
    let trash = lent.client.trash_limits().await;
    let trash = trash.ok_or_else(|| Error::new(CONFLICT, "The cluster does not answer."))?;
    let backup = match trash.limit() {
        // The user may lack the right to see it.
        Some(_) => lent.client.backup(true).await.ok().flatten(),
        None => None,
    };
    let backup = backup.filter(|backup| {
        let mut topics = backup.topics.iter().flatten();
        backup.undo_seconds > 0.0 && topics.all(|topic| topic.name != name || topic.mode != "off")
    });
    Ok(response::json(&json!({
        "period": trash.period(),
        "limit": trash.limit(),
        "restore_point": backup.and_then(|it| it.restore_point),
    })))
}

/// A topic that no restore fills is complete.
pub async fn progress(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (name, lent) = (request.param("topic"), request.caller.lend_client());
    let topic = lent.client.topic(name, false).await?;
    let state = lent.client.describe_restore(name, topic.id).await?;
    let state =
        state.ok_or_else(|| Error::new(CONFLICT, "The topic was deleted during its restore."))?;
    Ok(response::json(
        &json!({ "is_complete": state.is_complete, "copied": state.copied, "problems": state.problems }),
    ))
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
            Ok(response::json(
                &json!({ "findings": findings, "offsets": begun.offsets }),
            ))
        }
        Attempt::Waiting(why) => Err(Error::new(CONFLICT, why)),
        Attempt::Unsupported => Err(Error::new(
            CONFLICT,
            "A restore needs this version of klamm on all nodes.",
        )),
    }
}
