//! Applies metadata changes on this broker in a fixed order: configuration, partitions,
//! coordinators, and finally the image that clients see.
//!
//! Invariants: changes are applied one by one in the order of the metadata log, and none is
//! skipped; clients see only what the broker already does. Creating and deleting logs waits for the
//! disk, so this runs on its own thread.
//!
//! At a start the metadata log is read again, and its end is unknown until the new registration of
//! this broker appears in it. Images before that may contain deleted topics, whose names now belong
//! to others, with logs on this disk. So the first change that is applied contains everything up to
//! the registration (Kafka's `MetadataLoader` also publishes nothing before it has caught up).

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kafka_protocol::protocol::StrBytes;
use tokio::sync::mpsc::UnboundedReceiver;
use uuid::Uuid;

use super::current_config::overrides;
use super::topics::{INTERNAL, is_internal_topic};
use crate::Broker;
use crate::transactions::markers;
use klamm_base::audit::topic::is_taken;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_base::ids::TopicId;
use klamm_base::metadata::{
    ConfigResource, MetadataDelta, MetadataImage, ResourceType, TRANSACTION_VERSION, TopicImage,
};
use klamm_base::tasks::spawn_vital;
use klamm_base::time::millis;
use klamm_controller::quorum::MetadataChange;
use klamm_coordinator::group::config::GroupConfig;
use klamm_coordinator::group::request::DeletedTopic;
use klamm_coordinator::partition_log::PartitionLog;
use klamm_coordinator::share_state::shard::{ShareRequest, ShareShard};
use klamm_coordinator::transaction::config::TransactionConfig;
use klamm_replica::manager::Applied;
use klamm_replica::partition::Partition;

/// Applies changes until the controller ends. The first one ends with the registration of this
/// broker incarnation.
pub fn run(
    broker: &Arc<Broker>,
    incarnation_id: Uuid,
    mut changes: UnboundedReceiver<MetadataChange>,
) {
    let mut caught_up = false;
    let mut deleted = HashSet::<TopicId>::new();
    while let Some(change) = changes.blocking_recv() {
        debug_assert!(
            change.new.offset() <= broker.controller.image().offset(),
            "the broker is never ahead of the committed metadata"
        );
        // This broker needs the addresses even before it is registered: for the controller.
        if !change.delta.brokers.is_empty() {
            broker.learn_addresses(&change.new);
        }
        if caught_up {
            publish(broker, &change, true);
            continue;
        }
        deleted.extend(&change.delta.deleted_topics);
        let registered = change.new.broker(broker.id);
        caught_up =
            registered.is_some_and(|registered| registered.incarnation_id == incarnation_id);
        if caught_up {
            let deleted = std::mem::take(&mut deleted);
            let was_deleted = |id| deleted.contains(&id);
            let now = broker.clock.wall_ms();
            broker
                .replicas
                .delete_replaced(&replaced_topics(&change.new), now);
            broker.replicas.delete_found_topics(was_deleted, now);
            broker.replicas.rename_found(&change.new, now);
            let old = Arc::<MetadataImage>::default();
            let delta = Arc::new(MetadataDelta::between(&old, &change.new));
            publish(
                broker,
                &MetadataChange {
                    old,
                    delta,
                    new: change.new,
                },
                false,
            );
            broker.replicas.warn_about_strays();
        }
    }
}

/// Retries topics whose partitions could not be created for lack of disk space. Call it regularly,
/// from within the runtime.
pub fn retry(broker: &Arc<Broker>) {
    if broker.replicas.unhosted().is_empty() {
        return;
    }
    apply_again(broker, &broker.replicas.unhosted());
}

/// Applies the current metadata of these topics again, because the state of their logs has changed.
/// Call it from within the runtime.
pub fn apply_again(broker: &Arc<Broker>, topics: &[TopicId]) {
    let _alone = broker.publishing.lock();
    let image = broker.metadata.image();
    broker.replicas.rename_found(&image, broker.clock.wall_ms());
    for id in topics {
        // Excludes partitions that may have had a log before the start; they are hosted without
        // one.
        if let Some(topic) = image.topic_by_id(*id) {
            let stopped = follow_topic(broker, &image, &image, topic, None, true);
            let now = broker.clock.wall_ms();
            broker.replicas.delete_partitions(stopped, now);
        }
    }
}

/// Applies a change; `is_new` means that everything it creates is newer than the start of this
/// broker.
pub fn publish(broker: &Arc<Broker>, change: &MetadataChange, is_new: bool) {
    let _alone = broker.publishing.lock();
    let MetadataChange { old, new, delta } = change;
    broker
        .failovers
        .lock()
        .follow(old, new, broker.clock.mono());
    // At the start, the configuration file must be applied even if no value was set dynamically.
    let mut configured = !is_new
        || delta
            .configs
            .iter()
            .any(|resource| resource.kind == ResourceType::Broker);
    let compares = configured || delta.defaults || delta.features || !delta.brokers.is_empty();
    let compares = compares || old.balance().state() != new.balance().state();
    if compares {
        broker.prepare_agreement(new);
        configured |= broker.effective.follow(new);
        broker.follow_advertised(new);
    }
    if configured {
        broker
            .replicas
            .logs
            .set_min_free_bytes(broker.config().log_upkeep.dir_min_free_bytes.max(0) as u64);
        broker
            .replicas
            .logs
            .set_journal_bytes(broker.config().log_upkeep.journal_bytes.max(0) as u64);
        broker.replicas.logs.set_threads_per_dir(
            broker
                .config()
                .log_upkeep
                .num_recovery_threads_per_data_dir
                .max(1) as usize,
        );

        let verifies = broker.config().transaction.partition_verification_enable;
        broker
            .replicas
            .logs
            .settings()
            .transaction_verification
            .store(verifies, Ordering::Relaxed);
        let now = broker.clock.mono();
        broker
            .replication
            .reconfigure(&broker.config().replication, now);
    }
    let is_replaced = |id: &TopicId| old.links().replaced_by(*id) != new.links().replaced_by(*id);
    if configured || delta.topics.keys().any(is_replaced) {
        broker.groups.reconfigure(GroupConfig {
            replaced_topics: replaced_topics(new),
            metadata: broker.groups.config().metadata.clone(),
            ..GroupConfig::of(&broker.config())
        });
    }
    if configured || delta.access || is_taken(old) != is_taken(new) {
        let config = broker.config();
        broker.access.follow(new, &config.authorizer);
        broker.quotas.follow(new.access(), &config.quota);
    }
    for changed in delta
        .configs
        .iter()
        .filter(|it| it.kind == ResourceType::ClientMetrics)
    {
        let own = overrides(new.configs_of(changed));
        let mut all = broker.client_metrics.lock().subscriptions.clone();
        all.set(&changed.name, &broker.effective.settings(), &own);
        broker.client_metrics.lock().subscriptions = all;
    }
    let transaction_version = new.feature_level(TRANSACTION_VERSION);
    if configured || transaction_version != old.feature_level(TRANSACTION_VERSION) {
        broker
            .transactions
            .coordinator
            .reconfigure(TransactionConfig::of(&broker.config(), transaction_version));
    }
    let following = &broker.replication.following;
    let has_new_fetchers = following.reconfigure(broker);
    let reconfigured = reconfigured_topics(broker, change, configured || delta.former_defaults);
    // Deletions first: one controller round may delete a topic and create another with the same
    // name.
    let deleted = delete_topics(broker, change);
    rename_topics(broker, change);
    let whole = reconfigured.into_iter().map(|id| (id, None));
    let partly = (delta.topics.iter()).map(|(id, topic)| (*id, Some(&topic.partitions)));
    let (mut done, mut stopped) = (HashSet::new(), Vec::new());
    for (id, changed) in whole.chain(partly).filter(|(id, _)| done.insert(*id)) {
        if let Some(topic) = new.topic_by_id(id) {
            stopped.extend(follow_topic(broker, old, new, topic, changed, is_new));
        }
    }
    let now = broker.clock.wall_ms();
    broker.replicas.delete_partitions(stopped, now);
    if has_new_fetchers {
        following.follow_all(broker, new);
    }
    if compares {
        broker.complete_agreement(new);
    }
    if delta.names || !is_new || !deleted.is_empty() {
        // After the resignations: a shard that has been replaced must move no offsets.
        broker.groups.reconfigure(GroupConfig {
            metadata: new.clone(),
            ..GroupConfig::clone(&broker.groups.config())
        });
    }
    // Before a member can commit its old position to the new topic.
    announce_restores(broker, old, new);
    broker.metadata.show(new.clone());
    if configured || delta.access && !new.access().has_credentials_of(old.access()) {
        broker.close_revoked_connections();
    }
    let is_promoted = |it: &ConfigResource| {
        old.active_mirror(&it.name).is_some() && new.active_mirror(&it.name).is_none()
    };
    if delta.configs.iter().any(is_promoted) {
        broker.transactions.promoted.notify_one();
    }
    broker
        .replication
        .isr_changes
        .follow(&broker.replicas, delta);
    // From here on, OffsetCommit rejects the topics. Commits that still arrive, for example from an
    // open transaction, carry the topic id and do not apply to a new topic of that name.
    if !deleted.is_empty() {
        let ids = deleted.iter().map(|topic| topic.id).collect();
        broker
            .shares
            .coordinator
            .notify_all(&ShareRequest::TopicsDeleted(ids));
        let lost = deleted
            .iter()
            .filter(|it| !has_successor(new, &it.name, it.id));
        let lost = lost.flat_map(|topic| {
            let ids = old.links().replaced_by(topic.id).iter().chain([&topic.id]);
            ids.map(|id| DeletedTopic {
                name: topic.name.clone(),
                id: *id,
            })
        });
        broker.groups.on_topics_deleted(lost.collect());
    }
}

/// The former ids of all topics that a link has copied again.
fn replaced_topics(image: &MetadataImage) -> HashSet<TopicId> {
    image
        .links()
        .mirrors()
        .flat_map(|(_, it)| it.replaced.iter().copied())
        .collect()
}

fn has_successor(image: &MetadataImage, name: &str, id: TopicId) -> bool {
    image
        .topics()
        .id_of(name)
        .is_some_and(|new| image.links().replaced_by(new).contains(&id))
}

/// A new coordinator repeats this, because the previous one may have failed first.
fn announce_restores(broker: &Broker, old: &MetadataImage, new: &MetadataImage) {
    let led = |image: &MetadataImage| -> BTreeSet<i32> {
        let logs = image
            .topic(CONSUMER_OFFSETS)
            .into_iter()
            .flat_map(|it| it.iter());
        logs.filter(|(_, it)| it.leader == broker.id)
            .map(|(number, _)| number)
            .collect()
    };
    for (id, _) in new.running_restores() {
        let is_due = !old.is_being_restored(id) || !led(new).is_subset(&led(old));
        if let Some(topic) = new.topic_by_id(id).filter(|_| is_due) {
            *broker.doctor.restore_began.lock() = Some(broker.clock.mono());
            broker.groups.on_restore_began(&topic.name);
        }
    }
}

/// The topics whose configuration may have changed, in the order in which to apply them.
/// `configured`: the configuration of the broker has changed.
fn reconfigured_topics(broker: &Broker, change: &MetadataChange, configured: bool) -> Vec<TopicId> {
    let MetadataChange { old, new, delta } = change;
    let named = delta.configs.iter();
    let named = named.filter(|resource| resource.kind == ResourceType::Topic);
    let named = named.map(|resource| &resource.name);
    let gone = (delta.topics.keys()).filter(|id| new.topic_by_id(**id).is_none());
    let gone = gone.filter_map(|id| Some(&old.topic_by_id(*id)?.name));
    let mut ids = Vec::new();
    if broker
        .effective
        .follow_flush(new, named.clone().chain(gone))
    {
        // First, so that they wait for the disk before any other topic does.
        ids.extend(INTERNAL.iter().filter_map(|name| new.topics().id_of(name)));
    }
    match configured {
        // Broker keys are the defaults of topic keys.
        true => ids.extend(new.topics().iter_by_id().map(|topic| topic.id)),
        false => ids.extend(named.filter_map(|name| Some(new.topics().by_any_name(name)?.id))),
    }
    ids
}

/// Stops everything that belongs to the topics that the change has deleted, and returns them.
fn delete_topics(broker: &Broker, change: &MetadataChange) -> Vec<DeletedTopic> {
    let MetadataChange { old, new, delta } = change;
    let gone = (delta.topics.keys()).filter(|id| new.topic_by_id(**id).is_none());
    let gone: Vec<_> = gone.filter_map(|id| old.topic_by_id(*id)).collect();
    let ids: Vec<TopicId> = gone.iter().map(|topic| topic.id).collect();
    for id in &ids {
        broker.replication.following.forget(*id);
    }
    let replaced = gone.iter().filter(|it| has_successor(new, &it.name, it.id));
    let replaced: HashSet<TopicId> = replaced.map(|it| it.id).collect();
    if !replaced.is_empty() {
        broker
            .replicas
            .delete_replaced(&replaced, broker.clock.wall_ms());
    }
    broker.replicas.delete(&ids, broker.clock.wall_ms());
    for topic in &gone {
        for partition in 0..topic.partitions.len() as i32 {
            match &*topic.name {
                CONSUMER_OFFSETS => broker.groups.on_resigned(partition, None),
                TRANSACTION_STATE => broker.transactions.coordinator.on_resigned(partition, None),
                SHARE_GROUP_STATE => broker.shares.coordinator.on_resigned(partition, None),
                _ => break,
            }
        }
    }
    let deleted = gone.iter().map(|topic| DeletedTopic {
        name: StrBytes::from_string(topic.name.to_string()),
        id: topic.id,
    });
    deleted.collect()
}

/// Takes the topics that have gone to the trash, or come back, from their former names.
fn rename_topics(broker: &Broker, change: &MetadataChange) {
    let MetadataChange { old, new, delta } = change;
    if !delta.names {
        return;
    }
    for topic in delta.topics.keys().filter_map(|id| new.topic_by_id(*id)) {
        if old
            .topic_by_id(topic.id)
            .is_some_and(|it| it.name != topic.name)
        {
            broker.replication.following.forget(topic.id);
            broker.replicas.release_renamed(topic);
        }
    }
    broker.replicas.rename_found(new, broker.clock.wall_ms());
}

/// Applies a topic of the `new` image: its `changed` partitions, or else all of them and its
/// configuration. Returns the partitions whose logs must be deleted.
fn follow_topic(
    broker: &Arc<Broker>,
    old: &MetadataImage,
    new: &MetadataImage,
    topic: &TopicImage,
    changed: Option<&BTreeSet<i32>>,
    is_new: bool,
) -> Vec<Arc<Partition>> {
    let (replicas, now) = (&broker.replicas, broker.clock.wall_ms());
    let partly = changed.and_then(|it| Some((replicas.apply_changed(topic, it, now)?, it)));
    let (mut applied, numbers): (_, Vec<i32>) = match partly {
        Some((applied, changed)) => (applied, changed.iter().copied().collect()),
        None => {
            let config = broker.effective.topic(new, &topic.name);
            let applied = replicas.apply(topic, is_internal_topic(topic), config, is_new, now);
            (applied, (0..topic.partitions.len() as i32).collect())
        }
    };
    count_isr_changes(broker, old, topic, &numbers);
    let is_created = is_new && old.topic_by_id(topic.id).is_none();
    if !applied.elected.is_empty() && !is_created && !topic.is_in_trash() {
        broker.holds.invalidate();
    }
    broker
        .replication
        .following
        .follow(broker, topic, numbers.into_iter());
    let stopped = std::mem::take(&mut applied.stopped);
    match &*topic.name {
        CONSUMER_OFFSETS => follow_offsets_topic(broker, topic, applied),
        TRANSACTION_STATE => follow_transaction_topic(broker, topic, applied),
        SHARE_GROUP_STATE => follow_share_topic(broker, topic, applied),
        _ => {}
    }
    stopped
}

fn count_isr_changes(broker: &Broker, old: &MetadataImage, topic: &TopicImage, numbers: &[i32]) {
    let Some(old) = old.topic_by_id(topic.id) else {
        return;
    };
    for number in numbers {
        if let Some((before, after)) = old.partition(*number).zip(topic.partition(*number))
            && after.leader == broker.id
        {
            let metrics = &broker.metrics.isr;
            metrics.changed(before.isr.len(), after.isr.len());
        }
    }
}

/// Starts and stops shards of the group coordinator with the leadership of their partitions.
fn follow_offsets_topic(broker: &Broker, topic: &TopicImage, applied: Applied) {
    broker.groups.set_partitions(topic.partitions.len() as i32);
    for partition in applied.resigned {
        broker.groups.on_resigned(
            partition,
            topic.partition(partition).map(|p| p.leader_epoch),
        );
    }
    for (number, leader_epoch) in applied.elected {
        if let Some(partition) = broker.replicas.partition(&topic.name, number) {
            broker
                .groups
                .on_elected(number, leader_epoch, Arc::new(PartitionLog(partition)));
        }
    }
}

/// The same for the share coordinator.
fn follow_share_topic(broker: &Broker, topic: &TopicImage, applied: Applied) {
    let (shards, timeout) = (
        &broker.shares.coordinator,
        millis(broker.config().share.write_timeout_ms),
    );
    shards.set_partitions(topic.partitions.len() as i32);
    for number in applied.resigned {
        shards.on_resigned(number, topic.partition(number).map(|p| p.leader_epoch));
    }
    for (number, leader_epoch) in applied.elected {
        if let Some(partition) = broker.replicas.partition(&topic.name, number) {
            let log = Arc::new(PartitionLog(partition));
            shards.on_elected(number, leader_epoch, log, timeout, ShareShard::default);
        }
    }
}

/// The same for the transaction coordinator, where each shard also gets a task for its work.
fn follow_transaction_topic(broker: &Arc<Broker>, topic: &TopicImage, applied: Applied) {
    broker
        .transactions
        .coordinator
        .set_partitions(topic.partitions.len() as i32);
    for partition in applied.resigned {
        broker.transactions.coordinator.on_resigned(
            partition,
            topic.partition(partition).map(|p| p.leader_epoch),
        );
    }
    for (number, leader_epoch) in applied.elected {
        let Some(partition) = broker.replicas.partition(&topic.name, number) else {
            continue;
        };
        if let Some(shard) = broker.transactions.coordinator.on_elected(
            number,
            leader_epoch,
            Arc::new(PartitionLog(partition)),
        ) {
            spawn_vital("transaction-markers", markers::run(broker.clone(), shard));
        }
    }
}
