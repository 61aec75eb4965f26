//! Sends the changes of one phase, or lets the cluster validate them.

use std::collections::{BTreeMap, BTreeSet};

use super::change::{Change, Phase, Step};
use crate::moves::MoveError;
use crate::{Client, quotas};
use klamm_network::connection::ClientError;
use klamm_protocol::balance::Action;

/// A small node limits the elements of a request.
const PER_REQUEST: usize = 500;

/// The steps have the same phase, which is not that of schemas. Returns a message for each failure. Kafka cannot validate ACLs.
pub(super) async fn send(client: &Client, steps: &[&Step], validate_only: bool) -> Vec<String> {
    let (mut failures, phase) = (Vec::new(), steps[0].change.phase());
    if phase == Phase::Replicas {
        return Vec::from_iter(replicate(client, steps, validate_only).await.err());
    }
    for some in steps.chunks(if phase == Phase::ClusterAcls {
        usize::MAX
    } else {
        PER_REQUEST
    }) {
        match request(client, phase, some, validate_only).await {
            Ok(results) => failures.extend(
                some.iter()
                    .zip(results)
                    .filter_map(|(step, it)| Some(step.about(it.err()?))),
            ),
            Err(error) => {
                failures.push(some[0].about(error));
                break;
            }
        }
    }
    failures
}

async fn request(
    client: &Client,
    phase: Phase,
    steps: &[&Step],
    validate_only: bool,
) -> Result<Vec<Result<(), ClientError>>, ClientError> {
    let (mut topics, mut configs, mut counts, mut limits, mut acls) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for step in steps {
        match &step.change {
            Change::CreateTopic(topic) => topics.push(topic.clone()),
            Change::Configure {
                resource, changes, ..
            } => configs.push((resource, &changes[..])),
            Change::Grow { topic, after, .. } => counts.push((topic.as_str(), *after)),
            Change::Quota {
                entity,
                limits: changes,
            } => limits.push((entity, &changes[..])),
            Change::AddAcl(acl) | Change::RemoveAcl(acl) => acls.push(acl.clone()),
            other => unreachable!("{other:?} has requests of its own"),
        }
    }
    match phase {
        Phase::NewTopics => Ok(client
            .create_topics(&topics, validate_only)
            .await?
            .into_iter()
            .map(|it| it.map(drop))
            .collect()),
        Phase::TopicConfigs | Phase::GroupConfigs => {
            client.alter_resources(&configs, validate_only).await
        }
        Phase::Partitions => client.grow_topics(&counts, validate_only).await,
        Phase::Quotas => quotas::alter(client, &limits, validate_only).await,
        _ if validate_only => Ok(Vec::new()),
        Phase::RemovedGrants | Phase::RemovedDenials => client.delete_acls(&acls).await,
        _ => client.create_acls(&acls).await,
    }
}

/// Starts the moves, and does not wait for them.
async fn replicate(client: &Client, steps: &[&Step], validate_only: bool) -> Result<(), String> {
    let mut by_factor = BTreeMap::<usize, (&Step, BTreeSet<&str>)>::new();
    for step in steps {
        if let Change::Replicate { topic, after, .. } = &step.change {
            by_factor
                .entry(*after)
                .or_insert((step, BTreeSet::new()))
                .1
                .insert(topic);
        }
    }
    for (factor, (first, topics)) in by_factor {
        let starting = async {
            let facts = client.move_facts().await?;
            let plan = facts.plan_replication(&topics, factor)?;
            plan.racks.check_stopped_nodes()?;
            if !validate_only && facts.is_klamm {
                let ids = topics
                    .iter()
                    .filter_map(|it| Some(facts.metadata.topics.get(*it)?.id));
                client
                    .keep_replication_factors(&Vec::from_iter(ids))
                    .await?;
            }
            if !validate_only && !plan.moves.is_empty() {
                client
                    .start_moves(facts.is_klamm, Action::Replicate, None, &plan.moves)
                    .await?;
            }
            Ok::<(), MoveError>(())
        };
        starting.await.map_err(|error| match error {
            MoveError::Partitions { errors, .. } => first.about(&errors[0]),
            error => first.about(error),
        })?;
    }
    Ok(())
}
