//! Publishes the defaults of this node, and reports those that differ from the cluster's.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::config::agreed::Difference;
use klamm_base::config::def::balance::CORDONED_LOG_DIRS;
use klamm_base::config::protection::PUBLISHED_AS;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_protocol::agreement::{PublishDefaultsRequest, StartupValue};

const RETRY_AFTER: Duration = Duration::from_millis(200);
/// A running node publishes its defaults within this time.
const UNPUBLISHED_REPORTED_AFTER: Duration = Duration::from_secs(30);
const DIFFERENT: &str = "different-defaults";
const UNKNOWN: &str = "unknown-defaults";

/// The other nodes that have never published their defaults.
pub(super) fn unpublished(image: &MetadataImage, own: BrokerId) -> Vec<BrokerId> {
    let others = image.brokers().keys().copied().filter(|id| *id != own);
    let is_missing = |id: &BrokerId| image.defaults_of(*id).is_none();
    others.filter(is_missing).collect()
}

/// Never returns. An open node that has always been alone publishes nothing.
pub(super) async fn publish(broker: &Broker) {
    let mut values = broker.effective.settings().shared_values();
    let is_protected = broker.protection().is_worth_keeping();
    if is_protected {
        values.insert(PUBLISHED_AS.into(), broker.protection().to_text());
    }
    let is_due = |image: &MetadataImage| match image.defaults_of(broker.id) {
        _ if image.broker(broker.id).is_none() => false,
        Some((_, published)) => published.values != values,
        None if values.contains_key(CORDONED_LOG_DIRS) => true,
        None => is_protected || image.brokers().len() > 1 || !image.defaults().is_empty(),
    };
    // The registration of this process. A later one belongs to a process that has replaced it.
    let epoch = broker.metadata.image().broker(broker.id).map(|it| it.epoch);
    loop {
        broker.metadata.wait_until(is_due).await;
        let values = values.iter().map(|(key, value)| StartupValue {
            key: key.clone().into(),
            value: value.clone().into(),
        });
        let request = PublishDefaultsRequest {
            broker_id: broker.id,
            broker_epoch: epoch.unwrap_or(-1),
            values: values.collect(),
        };
        if let Err(error) = broker.controller.publish_defaults(request).await {
            debug!(%error, "cannot publish the defaults of this node; retrying");
        }
        sleep(RETRY_AFTER).await;
    }
}

/// Never returns.
pub(super) async fn report_unpublished(broker: &Broker) {
    let missing = |image: &MetadataImage| unpublished(image, broker.id);
    loop {
        let nodes = missing(&broker.metadata.image());
        let changed = || broker.metadata.wait_until(|image| missing(image) != nodes);
        if !nodes.is_empty()
            && timeout(UNPUBLISHED_REPORTED_AFTER, changed())
                .await
                .is_err()
        {
            let concern = Concern {
                problem: format!(
                    "Node {} deletes no old records, because it does not know the retention settings of {}.",
                    broker.id,
                    list(&nodes)
                ),
                advice: "Start that node. If it is lost for good, check the retention with 'klamm \
                         topic describe', then remove the node with 'klamm cluster remove'."
                    .into(),
            };
            warn!("{} {}", concern.problem, concern.advice);
            broker.concerns().raise(UNKNOWN, "", concern);
        }
        changed().await;
        broker.concerns().clear(UNKNOWN, "");
    }
}

pub(super) fn report_differences(broker: &Broker, image: &MetadataImage) {
    let differences = broker.effective.differences();
    // It is meant to apply the values of its original.
    let is_copy = broker
        .front
        .bucket
        .get()
        .is_some_and(|it| it.is_temporary());
    let concerns = differences.iter().filter(|_| !is_copy).map(|difference| {
        let concern = concern(broker.id, difference, image);
        if broker
            .concerns()
            .raise(DIFFERENT, difference.key, concern.clone())
        {
            warn!("{} {}", concern.problem, concern.advice);
        }
        (difference.key.to_owned(), concern)
    });
    let concerns: Vec<_> = concerns.collect();
    broker.concerns().replace(DIFFERENT, concerns);
}

fn concern(id: BrokerId, difference: &Difference, image: &MetadataImage) -> Concern {
    let Difference {
        key, own, agreed, ..
    } = difference;
    let is_former = |node: &BrokerId| *node == id || image.broker(*node).is_none();
    let former = match difference.are_gone || difference.nodes.iter().all(is_former) {
        true => "the former ",
        false => "",
    };
    // During a rolling change, the agreed value may be the old one. A dynamic default with it would
    // override the new files for ever.
    let mut advice = if difference.dynamic_on.is_empty() {
        "If you are changing this setting, finish the restarts. Otherwise, give all nodes the same \
         value in their configuration, and restart them one after the other."
            .to_owned()
    } else {
        format!(
            "Set one value for all nodes: `klamm config alter --broker-defaults --config {key}={}`.",
            klamm_base::words::quoted(&agreed.to_string())
        )
    };
    for node in &difference.dynamic_on {
        advice += &format!(" Then run `klamm config alter --broker {node} --delete-config {key}`.");
    }
    Concern {
        problem: format!(
            "Node {id} is configured with {key}={own}, but all nodes apply {key}={agreed}, because of {former}{}.",
            list(&difference.nodes)
        ),
        advice,
    }
}

fn list(nodes: &[BrokerId]) -> String {
    let nodes: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
    nodes.join(" and ")
}
