//! The list of `klamm doctor`. The overview shows the problems of the cluster in its status.

use std::sync::Arc;

use serde_json::json;

use crate::dead_letters::{Calls, on_thread};
use crate::rights::{check_group, check_topic};
use klamm_base::findings::Filter;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_client::doctor::Diagnosis;
use klamm_web::{Error, Request, Response, compute, response};

pub async fn list(calls: Arc<Calls>, request: Request) -> Result<Response, Error> {
    let name = |key| request.non_empty_query(key).map(|it| it.to_string());
    let filter = Filter {
        topic: name("topic"),
        group: name("group"),
    };
    let caller = request.caller;
    if let Some(topic) = &filter.topic {
        check_topic(&caller, Describe, topic)?;
    }
    if let Some(group) = &filter.group {
        check_group(&caller, Describe, group)?;
    }
    let mut diagnosis = Diagnosis::collect(&caller.lend_client().client, filter).await?;
    if diagnosis.has_dead_letter_queues() {
        let mut copy = diagnosis.clone();
        let counting = async move |client| {
            copy.add_dead_letters(client).await;
            Ok(copy)
        };
        match on_thread(calls, caller, counting).await {
            Ok(complete) => diagnosis = complete,
            Err(error) => diagnosis
                .gaps
                .push(format!("Dead letters were not counted: {}.", error.message)),
        }
    }
    compute(move || {
        let mut report = diagnosis.into_report();
        let summary = report.summary_of_notes();
        report.shorten();
        let mut all = json!(report);
        all["summary_of_notes"] = json!(summary);
        response::json(&all)
    })
    .await
}
