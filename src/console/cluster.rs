//! The caller's session, and the status of the cluster.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;

use crate::command_login::CommandLogin;
use crate::rights::acl_version;
use crate::state::{Console, compute};
use crate::topics::is_own;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::access::AclOperation;
use klamm_base::tasks::join_all;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::log_dirs::{Dir, dirs_of};
use klamm_client::status::facts::{Facts, Replicated};
use klamm_client::status::judgement::judge;
use klamm_web::{Error, Request, Response, response};

/// Longest time to wait for the disks of a node.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Every open page repeats this call, to notice a node that does not answer and changed ACLs.
pub async fn session(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (session, broker) = (&request.caller.session, console.node.broker());
    // It must not wait behind the caller's other requests.
    let lent = request.caller.lend_client();
    let metadata = lent.client.metadata(Topics::None, false).await?;
    let caller = request.caller.clone();
    let (command_login, acl_version) =
        compute(move || (CommandLogin::of(&caller), acl_version(&caller))).await?;
    let others = metadata.brokers.iter().filter(|(id, _)| **id != broker.id);
    let others = others.map(|(id, it)| json!({ "id": id, "address": it.address.to_string() }));
    let config = broker.config();
    let listener = config.listener(&session.listener);
    Ok(response::json(&json!({
        "principal": session.principal().to_string(),
        "groups": Vec::from_iter(session.groups().names()),
        "has_unknown_groups": session.groups().is_unknown(),
        "is_authenticated": session.is_authenticated(),
        "may_administer": session.may_on_cluster(AclOperation::Alter),
        "may_describe_cluster": session.may_on_cluster(AclOperation::Describe),
        "acl_version": acl_version,
        "has_authorizer": broker.access.authorizer().is_some(),
        "read_only": config.http.is_console_read_only,
        "has_registry": console.registry.is_some(),
        "cluster_id": metadata.cluster_id,
        "address": metadata.brokers.get(&broker.id).map(|it| it.address.to_string()),
        "has_tls": listener.is_some_and(|it| it.protocol.has_tls()),
        "command_login": command_login,
        "node": broker.id,
        "other_nodes": others.collect::<Vec<_>>(),
        "version": env!("CARGO_PKG_VERSION"),
    })))
}

pub async fn status(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    // Without a controller some answers take long, and would delay the caller's other requests.
    let lent = request.caller.lend_client();
    let client = &*lent.client;
    let facts = Facts::collect(client).await?;
    let serving = facts.nodes.iter().filter(|(_, node)| node.answers);
    let asked: Vec<_> = serving.map(|(id, _)| disks(client, *id)).collect();
    let disks: Vec<Dir> = join_all(asked).await.into_iter().flatten().collect();
    compute(move || {
        let sizes = facts.nodes.iter().filter_map(|(id, node)| {
            Some((
                id.to_string(),
                json!(node.sizes.as_ref()?.values().sum::<i64>()),
            ))
        });
        let mut of_users = Counts::default();
        let mut internal = Counts::default();
        for topic in facts
            .partitions
            .chunk_by(|a, b| a.name.topic == b.name.topic)
        {
            if is_own(console.node.broker(), &topic[0].name.topic) {
                internal.add(topic);
            } else {
                of_users.add(topic);
            }
        }
        response::json(&json!({
            "status": judge(&facts),
            "disks": disks,
            "sizes": sizes.collect::<serde_json::Map<_, _>>(),
            "counts": of_users,
            "internal": internal,
        }))
    })
    .await
}

/// All numbers are about the same topics, so that they can be compared.
#[derive(Default, Serialize)]
struct Counts {
    topics: usize,
    partitions: usize,
    under_replicated: usize,
    leaderless: usize,
}

impl Counts {
    fn add(&mut self, topic: &[Replicated]) {
        self.topics += 1;
        self.partitions += topic.len();
        self.under_replicated += topic.iter().filter(|it| it.is_under_replicated()).count();
        self.leaderless += topic.iter().filter(|it| it.leader.is_none()).count();
    }
}

/// None if the node does not answer; the status reports that.
async fn disks(client: &Client, node: BrokerId) -> Vec<Dir> {
    let answer = timeout(TIMEOUT, dirs_of(client, node, Some(Vec::new()))).await;
    answer.ok().and_then(Result::ok).unwrap_or_default()
}
