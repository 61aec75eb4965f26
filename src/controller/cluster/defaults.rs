//! The defaults that nodes publish, and the settings that follow from them (decision 0022).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::decision::Decision;
use crate::{Controller, overrides};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::agreed::{Difference, NodeValues, agreed_overrides, without_replaced};
use klamm_base::config::problem::Problem;
use klamm_base::config::{Overrides, Settings};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataImage, MetadataRecord, NodeDefaults, ResourceType};
use klamm_protocol::agreement::{PublishDefaultsRequest, PublishDefaultsResponse};

/// The settings of a node in an image.
pub struct ClusterSettings {
    pub settings: Settings,
    pub differences: Vec<Difference>,
    /// Dynamic values that are ignored.
    pub problems: Vec<Problem>,
}

impl ClusterSettings {
    /// Adds the dynamic values and the defaults of the other nodes to the settings of node `id`. Its own
    /// startup values apply even before they are published.
    pub fn of(id: BrokerId, started_with: &Settings, image: &MetadataImage) -> Self {
        let own = dynamic(image, &id.to_string());
        let (settings, problems) = started_with.with_dynamic(&dynamic(image, ""), &own);
        let shared = started_with.shared_values();
        let mut nodes = published(image);
        nodes.retain(|node| node.id != id || node.is_gone);
        without_repetitions(&mut nodes);
        nodes.push(NodeValues {
            id,
            started_with: &shared,
            dynamic: own,
            is_gone: false,
        });
        let (settings, mut differences) = settings.agree(id, &nodes);
        let staying = image.staying_brokers().count() + image.unregistered_nodes();
        let holders = image.brokers().values().filter(|it| it.holds_partitions());
        let brokers = holders.count() + image.unregistered_nodes();
        let mut settings = settings.with_replication_factor(brokers, staying);
        differences.retain(|difference| !settings.overrides(difference));
        // The conversion of older metadata compares this rule with the one before it.
        if image.klamm_version() >= 2 {
            if let Some((own, (_, published))) = nodes.last_mut().zip(image.defaults_of(id)) {
                own.started_with = &published.values;
            }
            settings = settings.with_min_isr(&nodes);
        }
        if image.bucket().claim().is_some() {
            settings = settings.with_bucket(&nodes);
        }
        let balance = image.balance().state();
        Self {
            settings: settings.with_balance(balance.is_automatic_by_default, balance.rate),
            differences,
            problems,
        }
    }

    /// The defaults that apply to the whole cluster because single nodes have dynamic values. They must outlive
    /// these nodes in a restore.
    pub fn overrides_of_nodes(image: &MetadataImage) -> Overrides {
        agreed_overrides(&published(image), &dynamic(image, ""))
    }
}

/// Keeps a few of the nodes with equal values, to name them in messages. More of them do not change
/// the result, and every node computes it after each join.
fn without_repetitions(nodes: &mut Vec<NodeValues>) {
    const NAMED: usize = 4;
    let mut seen = BTreeMap::new();
    nodes.retain(|node| {
        let count = seen.entry((node.started_with, node.is_gone)).or_insert(0);
        *count += usize::from(node.dynamic.is_empty());
        *count <= NAMED || !node.dynamic.is_empty()
    });
}

fn dynamic(image: &MetadataImage, name: &str) -> Overrides {
    overrides(image.configs().get(ResourceType::Broker, name))
}

fn published(image: &MetadataImage) -> Vec<NodeValues<'_>> {
    let nodes = image.defaults().iter().map(|(directory, defaults)| {
        let id = defaults.broker_id;
        let is_gone = !is_current(image, directory, defaults);
        NodeValues {
            id,
            started_with: &defaults.values,
            dynamic: match is_gone {
                true => Overrides::new(),
                false => dynamic(image, &id.to_string()),
            },
            is_gone,
        }
    });
    nodes.collect()
}

fn is_current(image: &MetadataImage, directory: &uuid::Uuid, defaults: &NodeDefaults) -> bool {
    let current = image.defaults_of(defaults.broker_id);
    current.is_some_and(|(current, _)| current == *directory)
}

impl Controller {
    /// Also removes the values of former nodes that no longer count. Otherwise they would count again
    /// when this node stops setting their keys.
    ///
    /// # Errors
    /// STALE_BROKER_EPOCH.
    pub fn publish_defaults(
        &self,
        draft: &MetadataImage,
        request: &PublishDefaultsRequest,
    ) -> Result<Decision<PublishDefaultsResponse>, ApiError> {
        let broker_id = request.broker_id;
        let broker = Self::check_broker_epoch(draft, broker_id, request.broker_epoch)?;
        let before = draft.defaults_of(broker_id);
        let directory = before.map(|(directory, _)| directory);
        let directory = directory.or(broker.log_dirs.first().copied());
        let directory = directory.ok_or(ErrorCode::LogDirNotFound)?;
        let values = request.values.iter();
        let values = values.map(|it| (it.key.to_string(), it.value.to_string()));
        let defaults = Arc::new(NodeDefaults {
            broker_id,
            values: values.collect(),
        });
        let mut records = Vec::new();
        if before.is_none_or(|(_, before)| *before != defaults) {
            records = forget_replaced(draft);
            records.push(MetadataRecord::NodeDefaults {
                directory,
                defaults: Some(defaults),
            });
        }
        Ok(Decision::atomic(records, PublishDefaultsResponse {}))
    }
}

fn forget_replaced(draft: &MetadataImage) -> Vec<MetadataRecord> {
    let nodes = published(draft);
    if nodes.iter().all(|node| node.is_gone) {
        return Vec::new();
    }
    let all = draft.defaults().iter();
    let gone = all.filter(|(directory, defaults)| !is_current(draft, directory, defaults));
    let changed = gone.filter_map(|(directory, defaults)| {
        let values = without_replaced(&defaults.values, &nodes);
        let broker_id = defaults.broker_id;
        (values.is_empty() || values != defaults.values).then(|| MetadataRecord::NodeDefaults {
            directory: *directory,
            defaults: (!values.is_empty()).then(|| Arc::new(NodeDefaults { broker_id, values })),
        })
    });
    changed.collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::UnregisterBrokerRequest;

    use super::*;
    use crate::testing::{World, topic};
    use klamm_base::config::TopicConfig;

    #[test]
    fn removal_of_a_node_does_not_shorten_retention() {
        let mut world = World::new(&[1, 2]);
        let retention = |world: &World| {
            let settings = ClusterSettings::of(1, &Settings::default(), &world.image).settings;
            TopicConfig::resolve(&settings, &Overrides::new()).retention_ms
        };
        world.publish(1, &[]);
        world.publish(2, &[("log.retention.hours", "-1")]);
        assert_eq!(retention(&world), -1);
        let request = UnregisterBrokerRequest::default().with_broker_id(2.into());
        let removal = world.controller.unregister_broker(&world.image, &request);
        world.take(removal);
        assert_eq!(retention(&world), -1);
        world.publish(1, &[("log.retention.hours", "1")]);
        world.publish(1, &[]);
        assert_eq!(retention(&world), 604_800_000);
        assert_eq!(world.image.defaults().len(), 1);
    }

    #[test]
    fn no_node_reports_a_replication_factor_that_does_not_apply() {
        let mut world = World::new(&[1, 2, 3]);
        for (factor, reported) in [("2", &[][..]), ("4", &["4"])] {
            world.publish(2, &[("default.replication.factor", factor)]);
            let found = ClusterSettings::of(1, &Settings::default(), &world.image).differences;
            let agreed: Vec<&str> = found.iter().map(|it| it.agreed.as_str()).collect();
            assert_eq!(agreed, reported);
        }
    }

    #[test]
    fn new_topics_do_not_depend_on_which_node_is_the_controller() {
        let weak = "default.replication.factor = 1\nmin.insync.replicas = 1";
        let mut world = World::with_settings(&[1, 2, 3], weak);
        world.publish(2, &[("num.partitions", "4")]);
        let created = world.create(
            topic("t")
                .with_num_partitions(-1)
                .with_replication_factor(-1),
        );
        assert_eq!((created.num_partitions, created.replication_factor), (4, 3));
        let rules = world.controller.topic_rules(&world.image, "t");
        assert_eq!(rules.min_insync_replicas.required(3), 2);
    }
}
