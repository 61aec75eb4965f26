//! Compares the files with a cluster, and checks the changes before the first one is made.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::DescribeClusterRequest;
use tokio::time::{sleep, timeout};

use super::change::{Change, Phase, Step, scope_of};
use super::model::{Configs, Place, Setup, TopicSpec};
use super::schemas::{self, all};
use super::sending::send;
use crate::acls::review::{self, Author, Objection, locks_out_caller};
use crate::cluster::Topics;
use crate::configs::{ConfigChange, ConfigResource};
use crate::keys::warning_of_growth;
use crate::metadata::Topic;
use crate::registry::{Registry, RegistryError};
use crate::topics::NewTopic;
use crate::{Client, acls, quotas};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::{Acl, AclOperation, AclResourceType};
use klamm_network::connection::ClientError;

const SPREADING: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Default)]
pub struct Options {
    /// Removes the ACLs, quotas and configs that the files do not declare.
    pub prune: bool,
    /// Accepts deny ACLs that have no effect.
    pub insists: bool,
    /// The client is a node, which no ACL locks out.
    pub is_node: bool,
}

pub struct Plan<'a> {
    client: &'a Arc<Client>,
    registry: &'a Registry,
    setup: &'a Setup,
    options: Options,
    /// In the order of their execution.
    pub steps: Vec<Step>,
    /// The ACLs, quota limits and configs that only [`Options::prune`] removes.
    pub undeclared: usize,
    /// What deletes records or moves keys. It needs a confirmation.
    pub risks: Vec<String>,
    pub warnings: Vec<String>,
    mistakes: Vec<String>,
}

/// Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// Most begin with a file and a line.
    #[error("{}", .0.join("; "))]
    Mistakes(Vec<String>),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// The registry is contacted only if the files have schemas.
pub fn plan<'a>(
    client: &'a Arc<Client>,
    registry: &'a Registry,
    setup: &'a Setup,
    options: Options,
) -> LocalBoxFuture<'a, Result<Plan<'a>, PlanError>> {
    Box::pin(async move {
        let mut plan = Plan {
            client,
            registry,
            setup,
            options,
            steps: Vec::new(),
            undeclared: 0,
            risks: Vec::new(),
            warnings: Vec::new(),
            mistakes: setup.mistakes.clone(),
        };
        plan.check()?;
        plan.compare_topics_and_groups().await?;
        plan.compare_quotas().await?;
        plan.compare_acls().await?;
        if setup.has_schemas() {
            let outcome = schemas::reconcile(registry, setup, false).await?;
            plan.steps.extend(outcome.steps);
            plan.warnings.extend(outcome.warnings);
            plan.mistakes.extend(outcome.failures);
        }
        plan.steps.sort_by_key(|it| it.change.phase());
        plan.validate().await;
        plan.check()?;
        plan.risks = plan.find_risks().await;
        Ok(plan)
    })
}

impl Plan<'_> {
    /// Stops after the first phase that has failures, and returns them.
    pub fn execute(&self) -> LocalBoxFuture<'_, Result<(), Vec<String>>> {
        Box::pin(async move {
            for steps in Vec::from_iter(&self.steps).chunk_by(is_same_phase) {
                let failures = match steps[0].change.phase() {
                    Phase::Schemas => schemas::reconcile(self.registry, self.setup, true)
                        .await
                        .map_or_else(|error| vec![error.to_string()], |it| it.failures),
                    _ => send(self.client, steps, false).await,
                };
                if !failures.is_empty() {
                    return Err(failures);
                }
            }
            if !self.steps.is_empty() {
                let _ = timeout(SPREADING, self.until_visible()).await;
            }
            Ok(())
        })
    }

    /// Brokers learn of a change a moment after the controller has confirmed it, and the next command should see it.
    async fn until_visible(&self) {
        while plan(self.client, self.registry, self.setup, self.options)
            .await
            .is_ok_and(|it| !it.steps.is_empty())
        {
            sleep(SPREADING / 50).await;
        }
    }

    fn check(&mut self) -> Result<(), PlanError> {
        if self.mistakes.is_empty() {
            Ok(())
        } else {
            Err(PlanError::Mistakes(std::mem::take(&mut self.mistakes)))
        }
    }

    async fn compare_topics_and_groups(&mut self) -> Result<(), ClientError> {
        let setup = self.setup;
        let names = Vec::from_iter(setup.topics.keys().map(String::as_str));
        let existing = self
            .client
            .metadata(Topics::Named(&names), false)
            .await?
            .topics;
        let mut configured = Vec::new();
        for (name, spec) in &setup.topics {
            match existing.get(name).map(|it| (it, it.error)) {
                None | Some((_, Some(ErrorCode::UnknownTopicOrPartition))) => self
                    .steps
                    .push(Step::new(creation(name, spec), &spec.place)),
                Some((_, Some(code))) => self.mistakes.push(format!(
                    "{}: {}",
                    spec.place,
                    ClientError::refused(format!("topic {name}"), code)
                )),
                Some((topic, None)) => {
                    self.compare_counts(topic, spec);
                    configured.push((
                        ConfigResource::Topic(name.clone()),
                        &spec.configs,
                        &spec.place,
                    ));
                }
            }
        }
        if setup.topics.values().any(|it| it.replicas.is_some()) {
            self.compare_replicas(&existing).await?;
        }
        configured.extend(
            setup.groups.iter().map(|(name, (configs, place))| {
                (ConfigResource::Group(name.clone()), configs, place)
            }),
        );
        let resources = Vec::from_iter(configured.iter().map(|it| it.0.clone()));
        for ((resource, wanted, place), found) in configured
            .into_iter()
            .zip(self.client.own_configs(&resources).await?)
        {
            match found {
                Ok(before) => self.compare_configs(resource, wanted, before, place),
                Err(_) if wanted.is_empty() && !self.options.prune => {}
                Err(error) => self.mistakes.push(format!("{place}: {error}")),
            }
        }
        Ok(())
    }

    fn compare_counts(&mut self, topic: &Topic, spec: &TopicSpec) {
        let (name, before) = (&topic.name, topic.partitions.len() as i32);
        match &spec.partitions {
            Some((after, place)) if *after > before => self.steps.push(Step::new(Change::Grow { topic: name.clone(), before, after: *after }, place)),
            Some((after, place)) if *after < before => self.mistakes.push(format!(
                "{place}: topic {name} has {before} partitions, and partitions cannot be removed; write {before}, or copy the records to a new topic with 'klamm topic copy'"
            )),
            _ => {}
        }
    }

    /// A partition that is being moved counts with the replicas that it will have.
    async fn compare_replicas(
        &mut self,
        existing: &BTreeMap<String, Topic>,
    ) -> Result<(), ClientError> {
        let mut moving = None;
        for (name, spec) in &self.setup.topics {
            let Some(((after, place), topic)) = spec.replicas.as_ref().zip(existing.get(name))
            else {
                continue;
            };
            let after = *after as usize;
            if topic.partitions.iter().all(|it| it.replicas.len() == after) {
                continue;
            }
            let moving = match &moving {
                Some(moving) => moving,
                None => moving.insert(self.client.moving_partitions().await?),
            };
            let counts = topic.partitions.iter().map(|it| {
                let planned = moving.get(&TopicPartition::new(&**name, it.partition));
                planned.map_or(it.replicas.len(), |it| {
                    it.replicas.len() - it.removing.len()
                })
            });
            if let Some(before) = counts.into_iter().find(|it| *it != after) {
                self.steps.push(Step::new(
                    Change::Replicate {
                        topic: name.clone(),
                        before,
                        after,
                    },
                    place,
                ));
            }
        }
        Ok(())
    }

    fn compare_configs(
        &mut self,
        resource: ConfigResource,
        wanted: &Configs,
        before: BTreeMap<String, String>,
        place: &Place,
    ) {
        let plain = |key: &str, value: &String| {
            scope_of(&resource)
                .find(key)
                .and_then(|it| it.check(value).ok())
                .unwrap_or_else(|| value.clone())
        };
        let differing = Vec::from_iter(wanted.iter().filter(|(key, (value, _))| {
            before.get(*key).map(|it| plain(key, it)).as_ref() != Some(value)
        }));
        let place = differing.first().map_or(place, |(_, (_, place))| place);
        let mut changes =
            Vec::from_iter(differing.iter().map(|(key, (value, _))| ConfigChange::Set {
                name: (*key).clone(),
                value: value.clone(),
            }));
        let others = before
            .keys()
            .filter(|key| !wanted.contains_key(*key) && !is_managed_by_cluster(key));
        changes.extend(self.pruned(others.map(|name| ConfigChange::Delete { name: name.clone() })));
        if !changes.is_empty() {
            self.steps.push(Step::new(
                Change::Configure {
                    resource,
                    changes,
                    before,
                },
                place,
            ));
        }
    }

    /// Only counts them, unless they are to be removed.
    fn pruned<T>(&mut self, undeclared: impl Iterator<Item = T>) -> Vec<T> {
        if self.options.prune {
            return undeclared.collect();
        }
        self.undeclared += undeclared.count();
        Vec::new()
    }

    async fn compare_quotas(&mut self) -> Result<(), ClientError> {
        let Some(wanted) = &self.setup.quotas else {
            return Ok(());
        };
        let existing = quotas::all(self.client).await?;
        for entity in BTreeSet::from_iter(wanted.keys().chain(existing.keys())) {
            let (before, declared) = (existing.get(entity), wanted.get(entity));
            let set = declared
                .iter()
                .flat_map(|it| &it.0)
                .filter(|(key, limit)| before.and_then(|it| it.get(*key)) != Some(limit));
            let mut limits = Vec::from_iter(set.map(|(key, limit)| (key.clone(), Some(*limit))));
            let others = before
                .iter()
                .flat_map(|it| it.keys())
                .filter(|key| declared.is_none_or(|it| !it.0.contains_key(*key)));
            limits.extend(self.pruned(others.map(|key| (key.clone(), None))));
            if !limits.is_empty() {
                self.steps.push(Step {
                    change: Change::Quota {
                        entity: entity.clone(),
                        limits,
                    },
                    place: declared.map(|it| it.1.clone()),
                });
            }
        }
        Ok(())
    }

    async fn compare_acls(&mut self) -> Result<(), ClientError> {
        let Some(wanted) = &self.setup.acls else {
            return Ok(());
        };
        let before = match acls::all(self.client).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                let why = "the cluster has no authorizer, so it cannot have ACLs; keep them in a file that you apply only to secured clusters";
                self.mistakes.extend(
                    wanted
                        .values()
                        .next()
                        .map(|place| format!("{place}: {why}")),
                );
                return Ok(());
            }
            before => before?,
        };
        let added = Vec::from_iter(
            wanted
                .keys()
                .filter(|it| before.binary_search(it).is_err())
                .cloned(),
        );
        let removed = self.pruned(before.iter().filter(|it| !wanted.contains_key(it)).cloned());
        if !added.is_empty() || !removed.is_empty() {
            self.review_acls(&before, &added, &removed).await?;
        }
        self.steps.extend(added.into_iter().map(|acl| Step {
            place: wanted.get(&acl).cloned(),
            change: Change::AddAcl(acl),
        }));
        self.steps.extend(removed.into_iter().map(|acl| Step {
            change: Change::RemoveAcl(acl),
            place: None,
        }));
        Ok(())
    }

    /// `before` and `removed` are sorted.
    async fn review_acls(
        &mut self,
        before: &[Acl],
        added: &[Acl],
        removed: &[Acl],
    ) -> Result<(), ClientError> {
        let client = &**self.client;
        if added
            .iter()
            .any(|it| it.resource.kind == AclResourceType::Subject)
            && !acls::knows_subjects(client).await?
        {
            self.mistakes
                .push("the files have ACLs for subjects, which only klamm knows".into());
        }
        let change = review::Change {
            added_rules: added,
            ..review::Change::default()
        };
        let review = review::review(client, &Author::of(client).await?, &change).await?;
        self.warnings.extend(review.warnings);
        match review.objection {
            Some(Objection::NoEffect(why)) if self.options.insists => self.warnings.push(why),
            Some(Objection::NoEffect(why)) => self.mistakes.push(format!(
                "a deny ACL has no effect: {why}; --yes adds it anyway"
            )),
            _ => {}
        }
        if self.options.is_node {
            return Ok(());
        }
        let kept = before
            .iter()
            .filter(|it| removed.binary_search(it).is_err());
        if !may_alter_cluster(client).await? {
            self.mistakes.push(
                "the ACLs differ, and changing them needs the permission to alter the cluster"
                    .into(),
            );
        } else if locks_out_caller(client, before, &Vec::from_iter(kept.chain(added).cloned()))
            .await?
        {
            self.mistakes.push("after these changes of ACLs, this user could no longer change ACLs; allow it `alter` on the cluster in a file, or apply them as a super user".into());
        }
        Ok(())
    }

    async fn validate(&mut self) {
        let changed_topics =
            BTreeSet::from_iter(self.steps.iter().filter_map(|step| match &step.change {
                Change::CreateTopic(NewTopic { name, .. })
                | Change::Configure {
                    resource: ConfigResource::Topic(name),
                    ..
                } => Some(name),
                _ => None,
            }));
        // A dead-letter topic must be ready before a group can name it.
        let names_changed_topic = |change: &ConfigChange| matches!(change, ConfigChange::Set { value, .. } if changed_topics.contains(value));
        let checkable = Vec::from_iter(self.steps.iter().filter(|step| match &step.change {
            Change::Configure {
                resource: ConfigResource::Group(_),
                changes,
                ..
            } => !changes.iter().any(names_changed_topic),
            change => change.phase() != Phase::Schemas,
        }));
        for steps in checkable.chunk_by(is_same_phase) {
            self.mistakes.extend(send(self.client, steps, true).await);
        }
    }

    async fn find_risks(&self) -> Vec<String> {
        let (mut altered, mut growing) = (Vec::new(), Vec::new());
        for step in &self.steps {
            match &step.change {
                Change::Configure {
                    resource: resource @ ConfigResource::Topic(_),
                    changes,
                    ..
                } => altered.push((resource, &changes[..])),
                Change::Grow {
                    topic,
                    before,
                    after,
                } => growing.push(warning_of_growth(self.client, topic, *before, *after)),
                _ => {}
            }
        }
        let loss = self.client.loss_of_all_changes(&altered).await.warning();
        loss.into_iter()
            .chain(all(growing.into_iter()).await.into_iter().flatten())
            .collect()
    }
}

fn is_same_phase(one: &&Step, other: &&Step) -> bool {
    one.change.phase() == other.change.phase()
}

/// Moves of replicas set these configs, and remove them again.
pub(super) fn is_managed_by_cluster(key: &str) -> bool {
    key.ends_with(".replication.throttled.replicas")
}

fn creation(name: &str, spec: &TopicSpec) -> Change {
    Change::CreateTopic(NewTopic {
        partitions: spec.partitions.as_ref().map(|it| it.0),
        replication_factor: spec.replicas.as_ref().map(|it| it.0),
        configs: spec
            .configs
            .iter()
            .map(|(key, (value, _))| (key.clone(), value.clone()))
            .collect(),
        ..NewTopic::named(name)
    })
}

/// True also if the broker is too old to tell.
async fn may_alter_cluster(client: &Client) -> Result<bool, ClientError> {
    let request =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    match client.retrying(|| client.send_any(&request)).await {
        Err(ClientError::Version { .. }) => Ok(true),
        response => {
            Ok(response?.cluster_authorized_operations & 1 << AclOperation::Alter as i8 != 0)
        }
    }
}
