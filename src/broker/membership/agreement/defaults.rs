//! Publishes the defaults of this node, and reports those that differ from the cluster's.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::config::Overrides;
use klamm_base::config::agreed::Difference;
use klamm_base::config::def::balance::CORDONED_LOG_DIRS;
use klamm_base::config::protection::PUBLISHED_AS;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_controller::ClusterSettings;
use klamm_protocol::agreement::{PublishDefaultsRequest, StartupValue};

const RETRY_AFTER: Duration = Duration::from_millis(200);
/// A running node publishes its defaults within this time.
const UNPUBLISHED_REPORTED_AFTER: Duration = Duration::from_secs(30);
/// Longest wait of a start. A controller with a full disk must not stop it.
const PUBLISHING: Duration = Duration::from_secs(2);
const DIFFERENT: &str = "different-defaults";
const UNKNOWN: &str = "unknown-defaults";

/// The other nodes that have never published their defaults.
pub(super) fn unpublished(image: &MetadataImage, own: BrokerId) -> Vec<BrokerId> {
    let others = image.brokers().keys().copied().filter(|id| *id != own);
    let is_missing = |id: &BrokerId| image.defaults_of(*id).is_none();
    others.filter(is_missing).collect()
}

/// The values of this start.
struct Publication {
    id: BrokerId,
    values: Overrides,
    /// A later start must be able to compare its values with them.
    is_needed_alone: bool,
}

impl Publication {
    fn of(broker: &Broker) -> Self {
        let settings = broker.effective.settings();
        let mut values = settings.shared_values();
        let is_protected = broker.protection().is_worth_keeping();
        if is_protected {
            values.insert(PUBLISHED_AS.into(), broker.protection().to_text());
        }
        Self {
            id: broker.id,
            is_needed_alone: is_protected
                || settings.can_be_forgotten()
                || values.contains_key(CORDONED_LOG_DIRS),
            values,
        }
    }

    fn is_due(&self, image: &MetadataImage) -> bool {
        match image.defaults_of(self.id) {
            _ if image.broker(self.id).is_none() => false,
            Some((_, published)) => published.values != self.values,
            None => {
                self.is_needed_alone || image.brokers().len() > 1 || !image.defaults().is_empty()
            }
        }
    }
}

impl Broker {
    /// Fails if this node would delete data sooner, because a config of its last start is left out.
    pub(crate) fn check_own_retention(&self) -> Result<(), String> {
        let image = self.controller.image();
        let Some((_, published)) = image.defaults_of(self.id) else {
            return Ok(());
        };
        let settings = ClusterSettings::of(self.id, &self.effective.settings(), &image).settings;
        let forgotten = settings.forgotten(&published.values);
        if forgotten.is_empty() {
            return Ok(());
        }
        let before = Vec::from_iter(forgotten.iter().map(|it| &*it.before));
        let options = forgotten.iter().map(|it| format!(" --set {}", it.instead));
        Err(format!(
            "this node would delete data sooner than at its last start, which had {}\n \
             = help: start it with its configuration (--config FILE)\n \
             = help: to delete that data on purpose, start it once with{}",
            before.join(" and "),
            options.collect::<String>()
        ))
    }

    /// Waits until the metadata has the protection and the retention of this start. If the node stopped before
    /// that, the next start would compare itself with an earlier one.
    pub async fn wait_for_published_defaults(&self) {
        let own = Publication::of(self);
        let is_published = |image: &MetadataImage| {
            let is_first = image.defaults_of(self.id).is_none();
            !own.is_due(image) || is_first && !own.is_needed_alone
        };
        let _ = timeout(PUBLISHING, self.metadata.wait_until(is_published)).await;
    }
}

/// Never returns. A node that has always been alone publishes only what its next start needs.
pub(super) async fn publish(broker: &Broker) {
    let own = Publication::of(broker);
    let (values, is_due) = (&own.values, |image: &MetadataImage| own.is_due(image));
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
                    "Node {} deletes no old records, because it does not know the retention configs of {}.",
                    broker.id,
                    list(&nodes)
                ),
                advice:
                    "Start that node. If it is permanently lost, check the retention with 'klamm \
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
        "If you are changing this config, finish the restarts. Otherwise, give all nodes the same \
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
