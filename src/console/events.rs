//! The events of the cluster, as `klamm cluster events` shows them.

use std::sync::Arc;

use serde_json::json;

use crate::rights::{check_group, check_topic, may_on_all};
use crate::state::{Console, compute};
use klamm_base::events::Filter;
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs};
use klamm_base::metadata::access::AclResourceType::{Group, Subject, Topic};
use klamm_client::events::{collect, subjects};
use klamm_web::{Error, Request, Response, response};

const LIMIT: usize = 500;

pub async fn list(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = |key| request.non_empty_query(key).map(|it| it.to_string());
    let filter = Filter {
        since: request.number("since")?,
        until: None,
        topic: name("topic"),
        group: name("group"),
        node: request.number("node")?,
    };
    if let Some(topic) = &filter.topic {
        check_topic(&request.caller, Describe, topic)?;
    }
    if let Some(group) = &filter.group {
        check_group(&request.caller, Describe, group)?;
    }
    let history = collect(&request.caller.lend_client().client, &filter, LIMIT).await?;
    let caller = request.caller.clone();
    compute(move || {
        let sees_all = caller.session.may_on_cluster(DescribeConfigs)
            && [Group, Subject, Topic].into_iter().all(|kind| {
                may_on_all(&caller, Describe, kind) && may_on_all(&caller, DescribeConfigs, kind)
            });
        let subjects: Vec<String> = history.events.iter().map(subjects).collect();
        response::json(&json!({ "history": history, "subjects": subjects, "sees_all": sees_all }))
    })
    .await
}
