//! The events of changed topics, configurations, users, quotas, ACLs and features. Pure.
//!
//! Invariant: no event has a secret. Credentials are never read, and values only for topics and
//! groups, which have no secret keys.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::links;
use crate::topics::restores::event_message;
use klamm_base::events::{Event, Kind};
use klamm_base::metadata::PartitionChange;
use klamm_base::metadata::access::QuotaEntity;
use klamm_base::metadata::trash::TrashRecord;
use klamm_base::metadata::{ConfigResource, MetadataImage, MetadataRecord, ResourceType};
use klamm_base::topic_name::is_trash_name;

/// Most events of one kind for a decision. One more event counts the other changes.
const EVENTS_MAX: usize = 100;
/// Most characters of a value.
const VALUE_MAX: usize = 100;

#[derive(Default)]
pub struct Changes {
    events: Vec<Event>,
    /// The position of each event by its message, so that topics with the same change share it.
    positions: HashMap<String, usize>,
    counts: BTreeMap<Kind, usize>,
    grown: BTreeMap<Arc<str>, Grown>,
    configs: BTreeMap<ConfigResource, Vec<String>>,
}

/// A topic with new partitions.
#[derive(Default)]
struct Grown {
    is_new: bool,
    partitions: i32,
    replicas: usize,
}

impl Changes {
    /// `because` continues a sentence, or is empty.
    pub fn add(&mut self, record: &MetadataRecord, before: &MetadataImage, because: &str) {
        match record {
            MetadataRecord::Topic { name, .. } => {
                self.grown.entry(name.clone()).or_default().is_new = true;
            }
            MetadataRecord::Partition {
                topic_id,
                partition,
                registration,
            } => {
                if let Some(topic) = before.topic_by_id(*topic_id) {
                    let grown = self.grown.entry(topic.name.clone()).or_default();
                    grown.partitions = grown.partitions.max(partition + 1);
                    grown.replicas = registration.replicas.len();
                }
            }
            MetadataRecord::RemoveTopic { topic_id } => match before.topic_by_id(*topic_id) {
                Some(topic) if !topic.is_in_trash() => {
                    self.note_topic(
                        Kind::TopicDeleted,
                        "The topic was deleted.".into(),
                        &topic.name,
                    );
                }
                // An empty topic leaves without a cause.
                Some(topic) if !because.is_empty() => {
                    let message = format!("The deleted topic was removed from the trash{because}.");
                    self.note_topic(Kind::TrashEmptied, message, before.shown_name(topic));
                }
                _ => {}
            },
            MetadataRecord::Trash(TrashRecord::Rename { topic_id, name }) => {
                if !is_trash_name(name) {
                    self.note_topic(
                        Kind::TopicRestored,
                        "The topic was restored from the trash.".into(),
                        name,
                    );
                } else if let Some(topic) = before.topic_by_id(*topic_id) {
                    self.note_topic(
                        Kind::TopicDeleted,
                        "The topic was deleted.".into(),
                        &topic.name,
                    );
                }
            }
            MetadataRecord::PartitionChange(change) => {
                let Some(topic) = before.topic_by_id(change.topic_id) else {
                    return;
                };
                if change.trims.as_ref().is_some_and(Vec::is_empty) {
                    let message = "The deleted records were restored from the trash.".into();
                    self.note_topic(Kind::TopicRestored, message, &topic.name);
                }
            }
            MetadataRecord::Link { name, link } => {
                let message = links::link_message(name, link.as_deref(), before);
                self.note(Event::new(Kind::LinkChanged, message));
            }
            MetadataRecord::BucketClaim(_) => {
                let message = match before.bucket().claim() {
                    None => {
                        "The cluster became the owner of its bucket, and uploads its topics.".into()
                    }
                    Some(earlier) => format!(
                        "The cluster took the bucket over. Its last known owner was the cluster {}.",
                        earlier.cluster_id
                    ),
                };
                self.note(Event::new(Kind::BucketClaimed, message));
            }
            MetadataRecord::TopicRestore { topic_id, restore } => {
                let message = event_message(restore, !before.is_being_restored(*topic_id));
                if let Some((topic, message)) = before.topic_by_id(*topic_id).zip(message) {
                    self.note_topic(Kind::TopicRestored, message, &topic.name);
                }
            }
            MetadataRecord::MirrorTopic { topic_id, mirror } => {
                if let Some(topic) = before.topic_by_id(*topic_id) {
                    let message = links::mirror_message(mirror, before.links().mirror(*topic_id));
                    self.note_topic(Kind::MirrorChanged, message, &topic.name);
                }
            }
            MetadataRecord::Config {
                resource,
                key,
                value,
            } => {
                let change = setting(resource.kind, key, value.as_deref());
                let changes = self.configs.entry(resource.clone()).or_default();
                changes.push(change);
            }
            _ => {
                if let Some((kind, message)) = plain_change(record, before) {
                    self.note(Event::new(kind, message));
                }
            }
        }
    }

    /// For the changes of a decision that empties the trash.
    pub fn add_emptied(&mut self, change: &PartitionChange, before: &MetadataImage, because: &str) {
        if let Some(topic) = before.topic_by_id(change.topic_id) {
            let message = format!("Deleted records were removed from the trash{because}.");
            self.note_topic(Kind::TrashEmptied, message, &topic.name);
        }
    }

    /// Returns the position of the event that reports it.
    fn note(&mut self, event: Event) -> usize {
        let count = self.counts.entry(event.kind).or_default();
        *count += 1;
        if *count <= EVENTS_MAX {
            self.events.push(event);
            return self.events.len() - 1;
        }
        let message = format!(
            "The same request made {} more such changes.",
            *count - EVENTS_MAX
        );
        if *count == EVENTS_MAX + 1 {
            self.events.push(Event::new(event.kind, ""));
        }
        let last = self.events.iter().rposition(|it| it.kind == event.kind);
        let last = last.expect("there are events of this kind");
        self.events[last].message = message;
        last
    }

    fn note_topic(&mut self, kind: Kind, message: String, topic: &str) {
        let at = match self.positions.get(&message) {
            Some(at) => *at,
            None => self.note(Event::new(kind, &*message)),
        };
        self.positions.insert(message, at);
        self.events[at].topics.add(topic, None);
    }

    pub fn finish(mut self) -> Vec<Event> {
        for (name, grown) in std::mem::take(&mut self.grown) {
            let (partitions, replicas) = (grown.partitions, grown.replicas);
            let (kind, message) = match grown.is_new {
                true => {
                    self.configs.remove(&ConfigResource::topic(name.clone()));
                    let size = format!("partitions: {partitions}, replicas: {replicas}");
                    (
                        Kind::TopicCreated,
                        format!("The topic was created ({size})."),
                    )
                }
                false => (
                    Kind::PartitionsAdded,
                    format!("The topic was extended to {partitions} partitions."),
                ),
            };
            self.note_topic(kind, message, &name);
        }
        for (resource, changes) in std::mem::take(&mut self.configs) {
            self.note_config(&resource, &changes.join(", "));
        }
        self.events
    }

    fn note_config(&mut self, resource: &ConfigResource, changes: &str) {
        let message = |of: &str| format!("The configuration of {of} was changed: {changes}.");
        let event = |of: &str| Event::new(Kind::ConfigChanged, message(of));
        let name = &*resource.name;
        let event = match (resource.kind, name.parse()) {
            (ResourceType::Topic, _) => {
                return self.note_topic(Kind::ConfigChanged, message("the topic"), name);
            }
            (ResourceType::Group, _) => event("the group").group(name),
            (ResourceType::ClientMetrics, _) => event(&format!("the client metrics {name}")),
            (_, Ok(id)) => event(&format!("node {id}")).node(id),
            (_, Err(_)) => event("the cluster"),
        };
        self.note(event);
    }
}

fn setting(of: ResourceType, key: &str, value: Option<&str>) -> String {
    match (of, value) {
        (_, None) => format!("{key} was removed"),
        (ResourceType::Topic | ResourceType::Group, Some(value)) => {
            match value.char_indices().nth(VALUE_MAX) {
                Some((end, _)) => format!("{key}={}…", &value[..end]),
                None => format!("{key}={value}"),
            }
        }
        (_, Some(_)) => format!("{key} was set"),
    }
}

/// A change that takes one record.
fn plain_change(record: &MetadataRecord, before: &MetadataImage) -> Option<(Kind, String)> {
    Some(match record {
        MetadataRecord::FeatureLevel { name, level } => (
            Kind::FeatureChanged,
            format!("The feature {name} was set to level {level}."),
        ),
        MetadataRecord::AccessControlEntry { acl, .. } => {
            (Kind::AclCreated, format!("An ACL was created: {acl}."))
        }
        MetadataRecord::RemoveAccessControlEntry { id } => {
            let acl = before.access().acl(*id)?;
            (Kind::AclDeleted, format!("An ACL was deleted: {acl}."))
        }
        MetadataRecord::UserScramCredential {
            user,
            mechanism,
            credential,
        } => {
            let (kind, done) = match (credential, before.access().credential(user, *mechanism)) {
                (Some(_), None) => (Kind::UserChanged, "created"),
                (Some(_), Some(_)) => (Kind::UserChanged, "changed"),
                (None, _) => (Kind::UserDeleted, "deleted"),
            };
            let mechanism = mechanism.name();
            let message = format!("The {mechanism} password of user {user} was {done}.");
            (kind, message)
        }
        MetadataRecord::ClientQuota { entity, key, limit } => {
            let done = limit.map_or("removed".into(), |limit| format!("set to {}", limit.0));
            let message = format!("The quota {key} of {} was {done}.", owner(entity));
            (Kind::QuotaChanged, message)
        }
        _ => return None,
    })
}

/// `user alice and the default client-id`.
fn owner(entity: &QuotaEntity) -> String {
    let parts = QuotaEntity::TYPES.into_iter().zip(entity.parts());
    let parts = parts.filter_map(|(kind, name)| match name.as_ref()?.name() {
        Some(name) => Some(format!("{kind} {name}")),
        None => Some(format!("the default {kind}")),
    });
    parts.collect::<Vec<_>>().join(" and ")
}
