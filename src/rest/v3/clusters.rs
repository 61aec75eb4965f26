//! The cluster and its brokers.

use std::sync::Arc;

use super::call::{Call, CallResult, not_found};
use super::resource::List;
use klamm_client::metadata::Broker;
use klamm_web::Request;

pub async fn clusters(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaCluster";
    let call = Call::new(request)?;
    let place = &call.cluster;
    let controller = call.brokers().await?.controller.map(|id| place.broker(id));
    let cluster = place
        .object(KIND)
        .optional_link("controller", controller)
        .link("acls", place.below("acls"))
        .link("brokers", place.below("brokers"))
        .link("broker_configs", place.below("broker-configs"))
        .link("consumer_groups", place.below("consumer-groups"))
        .link("topics", place.below("topics"))
        .link(
            "partition_reassignments",
            place.below("topics/-/partitions/-/reassignment"),
        );
    Ok(match call.request.optional_param("cluster_id") {
        Some(_) => cluster.response(),
        None => List::new(KIND, format!("{}/clusters", call.root)).response([cluster]),
    })
}

pub async fn brokers(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaBroker";
    let call = Call::new(request)?;
    let all = call.brokers().await?.brokers;
    let shown = |(id, broker): (&i32, &Broker)| {
        let place = call.cluster.broker(*id);
        place
            .object(KIND)
            .with("host", broker.address.host.as_str())
            .with("port", broker.address.port)
            .with("rack", broker.rack.as_deref())
            .link("configs", place.below("configs"))
            .link("partition_replicas", place.below("partition-replicas"))
    };
    let Some(id) = call.number("broker_id")? else {
        return Ok(List::new(KIND, call.cluster.below("brokers")).response(all.iter().map(shown)));
    };
    let found = all.get_key_value(&id).map(|it| shown(it).response());
    found.ok_or_else(|| not_found("Broker", &id.to_string()))
}
