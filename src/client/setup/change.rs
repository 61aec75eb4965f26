//! One difference between the files and the cluster, and its line in a plan. Pure.

use std::collections::BTreeMap;
use std::fmt;

use super::model::Place;
use crate::configs::{ConfigChange, ConfigResource};
use crate::quotas::{self, LimitChange};
use crate::topics::NewTopic;
use klamm_base::config::def::{GROUP, Scope, TOPIC};
use klamm_base::metadata::access::{Acl, AclPermission, AclResourceType, QuotaEntity};
use klamm_base::words::{list, plural};

#[derive(Debug)]
pub enum Change {
    CreateTopic(NewTopic),
    Configure {
        resource: ConfigResource,
        changes: Vec<ConfigChange>,
        before: BTreeMap<String, String>,
    },
    Grow {
        topic: String,
        before: i32,
        after: i32,
    },
    Replicate {
        topic: String,
        before: usize,
        after: usize,
    },
    /// Without a subject, it is the level of the registry.
    Compatibility {
        subject: Option<String>,
        before: String,
        after: String,
    },
    Register {
        subject: String,
    },
    Quota {
        entity: QuotaEntity,
        limits: Vec<LimitChange>,
    },
    AddAcl(Acl),
    RemoveAcl(Acl),
}

#[derive(Debug)]
pub struct Step {
    pub change: Change,
    /// `None` for what no file declares.
    pub(super) place: Option<Place>,
}

/// Changes are made in this order. Those of one phase share their requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    NewTopics,
    TopicConfigs,
    Partitions,
    Replicas,
    Schemas,
    /// A config of a group can name a topic.
    GroupConfigs,
    Quotas,
    /// In one request, because the first ACL on the cluster can end the permissions of everybody else.
    ClusterAcls,
    /// In this order, no user has more permissions in between than before or after.
    NewDenials,
    NewGrants,
    RemovedGrants,
    RemovedDenials,
}

impl Change {
    pub(super) fn phase(&self) -> Phase {
        let is_denial = |acl: &Acl| acl.permission == AclPermission::Deny;
        match self {
            Self::CreateTopic(_) => Phase::NewTopics,
            Self::Configure {
                resource: ConfigResource::Topic(_),
                ..
            } => Phase::TopicConfigs,
            Self::Configure { .. } => Phase::GroupConfigs,
            Self::Grow { .. } => Phase::Partitions,
            Self::Replicate { .. } => Phase::Replicas,
            Self::Compatibility { .. } | Self::Register { .. } => Phase::Schemas,
            Self::Quota { .. } => Phase::Quotas,
            Self::AddAcl(acl) if acl.resource.kind == AclResourceType::Cluster => {
                Phase::ClusterAcls
            }
            Self::AddAcl(acl) if is_denial(acl) => Phase::NewDenials,
            Self::AddAcl(_) => Phase::NewGrants,
            Self::RemoveAcl(acl) if is_denial(acl) => Phase::RemovedDenials,
            Self::RemoveAcl(_) => Phase::RemovedGrants,
        }
    }

    /// Whether it removes something that the files do not declare.
    pub fn prunes(&self) -> bool {
        match self {
            Self::Configure { changes, .. } => changes
                .iter()
                .any(|it| matches!(it, ConfigChange::Delete { .. })),
            Self::Quota { limits, .. } => limits.iter().any(|(_, limit)| limit.is_none()),
            Self::RemoveAcl(_) => true,
            _ => false,
        }
    }
}

impl Step {
    pub(super) fn new(change: Change, place: &Place) -> Self {
        Self {
            change,
            place: Some(place.clone()),
        }
    }

    /// A message about this step, after its file and line.
    pub(super) fn about(&self, why: impl fmt::Display) -> String {
        self.place
            .as_ref()
            .map_or_else(|| why.to_string(), |place| format!("{place}: {why}"))
    }
}

pub(super) fn scope_of(resource: &ConfigResource) -> &'static Scope {
    if matches!(resource, ConfigResource::Topic(_)) {
        &TOPIC
    } else {
        &GROUP
    }
}

/// A value with its unit, if that is easier to read.
pub(super) fn readable(scope: &Scope, key: &str, value: &str) -> String {
    scope
        .find(key)
        .and_then(|it| it.readable(value))
        .unwrap_or_else(|| value.to_owned())
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.change {
            Change::CreateTopic(topic) => {
                let counts = [
                    topic.partitions.map(|it| plural(it, "partition")),
                    topic.replication_factor.map(|it| plural(it, "replica")),
                ];
                let configs = topic
                    .configs
                    .iter()
                    .map(|(key, value)| format!("{key}={}", readable(&TOPIC, key, value)));
                let details = Vec::from_iter(counts.into_iter().flatten().chain(configs));
                write!(
                    f,
                    "+ topic {}{}{}",
                    topic.name,
                    if details.is_empty() { "" } else { ": " },
                    details.join(", ")
                )
            }
            Change::Configure {
                resource,
                changes,
                before,
            } => {
                let shown = |key: &str, value: Option<&String>| {
                    value.map_or_else(
                        || "default".into(),
                        |it| readable(scope_of(resource), key, it),
                    )
                };
                let each = changes.iter().map(|change| {
                    let (key, after) = match change {
                        ConfigChange::Set { name, value } => (name.as_str(), Some(value)),
                        other => (other.name(), None),
                    };
                    format!(
                        "{key} {} -> {}",
                        shown(key, before.get(key)),
                        shown(key, after)
                    )
                });
                write!(
                    f,
                    "~ {}: {}",
                    resource.describe(),
                    Vec::from_iter(each).join(", ")
                )
            }
            Change::Grow {
                topic,
                before,
                after,
            } => write!(f, "~ topic {topic}: partitions {before} -> {after}"),
            Change::Replicate {
                topic,
                before,
                after,
            } => write!(f, "~ topic {topic}: replication factor {before} -> {after}"),
            Change::Compatibility {
                subject: Some(name),
                before,
                after,
            } => write!(f, "~ subject {name}: compatibility {before} -> {after}"),
            Change::Compatibility { before, after, .. } => {
                write!(f, "~ registry: compatibility {before} -> {after}")
            }
            Change::Register { subject } => write!(
                f,
                "+ version of subject {subject}, from {}",
                list(&self.place)
            ),
            Change::Quota { entity, limits } => {
                let each = limits.iter().map(|(key, limit)| {
                    limit.map_or_else(|| format!("no {key}"), |it| quotas::limit_words(key, it))
                });
                let sign = if limits.iter().all(|(_, limit)| limit.is_none()) {
                    '-'
                } else {
                    '~'
                };
                write!(
                    f,
                    "{sign} quota of {}: {}",
                    quotas::words(entity),
                    Vec::from_iter(each).join(", ")
                )
            }
            Change::AddAcl(acl) => write!(f, "+ ACL: {acl}"),
            Change::RemoveAcl(acl) => write!(f, "- ACL: {acl}"),
        }
    }
}
