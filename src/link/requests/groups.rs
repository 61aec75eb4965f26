//! What happens to the groups of this cluster when their topics are adopted or copied again.
//!
//! In a topic that becomes a mirror, the source's offsets replace those here. All other offsets stay, unless a forced
//! promotion ends the copy before it has reached them.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tokio::time::timeout;

use super::Plan;
use crate::{Links, OWN_TIMEOUT};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::join_all;
use klamm_client::link::groups::{AllOffsets, GroupOffsets};
use klamm_network::connection::ClientError;
use klamm_protocol::links::{AlterLinksRequest, DescribedLink, MirrorChange, Note};

/// By group.
#[derive(Default)]
pub(super) struct GroupChanges {
    /// These are commits of clients, which a link would keep.
    outdated: BTreeMap<String, Vec<TopicPartition>>,
    /// The progress of share groups does not outlast the id of a topic.
    starts: BTreeMap<String, BTreeMap<TopicPartition, Offset>>,
}

impl Links {
    /// Adds the changes and warnings to the plan. Returns the obstacles.
    pub(super) async fn check_groups(
        &self,
        image: &MetadataImage,
        theirs: &AllOffsets,
        plan: &mut Plan,
    ) -> Result<Vec<Note>, ClientError> {
        if plan.changes.is_empty() {
            return Ok(Vec::new());
        }
        let ours = self.own.await_offsets_of_groups(&|_| true).await?;
        theirs.error.clone().or(ours.error).map_or(Ok(()), Err)?;
        let changes: HashMap<&str, &MirrorChange> =
            plan.changes.iter().map(|it| (&*it.name, it)).collect();
        let mut obstacles = Vec::new();
        for (name, group) in &ours.groups {
            let mut kept = BTreeSet::new();
            let mut is_affected = false;
            for (at @ (topic, number), (offset, _)) in &group.offsets {
                let Some(change) = changes.get(topic.as_str()) else {
                    continue;
                };
                is_affected |= change.is_recopied;
                let partition = TopicPartition::new(topic.as_str(), *number);
                let newer = theirs.groups.get(name).and_then(|it| it.offsets.get(at));
                let is_replaced = newer.is_some() && image.active_mirror(topic).is_none();
                if is_replaced && !group.is_share {
                    plan.groups
                        .outdated
                        .entry(name.to_string())
                        .or_default()
                        .push(partition);
                } else if change.is_recopied && !is_replaced {
                    kept.extend(newer.is_none_or(|it| it.0 != *offset).then_some(topic));
                    if group.is_share {
                        plan.groups
                            .starts
                            .entry(name.to_string())
                            .or_default()
                            .insert(partition, *offset);
                    }
                }
            }
            // Clients differ in what they do when a topic gets a new id.
            if is_affected && group.has_members {
                obstacles.push(Note::warning(format!("Group {name} has members, and offsets in a topic that would be copied again. Stop them first; those that were killed count until their session timeout.")).group(name));
            }
            plan.notes.extend(kept.into_iter().map(|topic| {
                let text = format!("Group {name} keeps its offsets in topic {topic}. If the source has other records below them, use `klamm group reset-offsets`.");
                Note::warning(text).group(name).topic(topic)
            }));
        }
        plan.notes.extend(plan.groups.outdated.keys().map(|group| {
            Note::warning(format!(
                "The source's offsets replace those of group {group} in the adopted topics."
            ))
            .group(group)
        }));
        Ok(obstacles)
    }

    /// Returns warnings about the failures.
    pub(super) async fn change_groups(&self, changes: &GroupChanges) -> Vec<Note> {
        let mut notes = Vec::new();
        for (group, partitions) in &changes.outdated {
            notes.extend(failure(self.own.delete_offsets(group, partitions).await).map(|why| {
                let text = format!("The old offsets of group {group} were not deleted, so they do not follow the source: {why}. Use `klamm group delete`.");
                Note::warning(text).group(group)
            }));
        }
        for (group, starts) in &changes.starts {
            if let Some(why) = failure(self.own.set_share_offsets(group, starts).await) {
                notes.extend(starts.iter().map(|(partition, offset)| {
                    let text = format!("Share group {group} may have lost its offset {offset} in {partition}: {why}. Use `klamm group reset-offsets`.");
                    Note::warning(text).group(group).topic(&partition.topic)
                }));
            }
        }
        notes
    }

    /// A group beyond the end of a promoted topic would skip new records. A failure only warns, because a failover cannot wait.
    pub(super) async fn rewind_groups(&self, request: &AlterLinksRequest, plan: &mut Plan) {
        let image = self.broker.metadata.image().clone();
        let is_unfinished = |change: &&MirrorChange| {
            let wanted = image
                .links()
                .mirror(change.topic_id)
                .into_iter()
                .flat_map(|it| &it.ends);
            wanted
                .zip(&change.ends)
                .any(|(wanted, end)| (0..*wanted).contains(end))
        };
        let topics: BTreeSet<&str> = plan
            .changes
            .iter()
            .filter(is_unfinished)
            .map(|it| &*it.name)
            .collect();
        if topics.is_empty() {
            return;
        }
        let rewinding = async {
            // In this order, a running consumer is never beyond the end.
            let ours = self.own.await_offsets_of_groups(&|_| true).await.ok()?;
            let mut link = self.described(&request.link).await;
            link.topics.retain(|it| topics.contains(&*it.name));
            let all = ours
                .groups
                .iter()
                .map(|(name, group)| self.rewind(name, group, &link, request.is_dry_run));
            plan.notes.extend(join_all(all).await.into_iter().flatten());
            ours.error.is_none().then_some(())
        };
        if !matches!(timeout(2 * OWN_TIMEOUT, rewinding).await, Ok(Some(()))) {
            plan.notes.push(Note::warning(
                "A first copy is not complete, and not all groups could be checked. One whose offset is above the end skips new records. `klamm group describe` shows both.",
            ));
        }
    }

    async fn rewind(
        &self,
        name: &str,
        group: &GroupOffsets,
        link: &DescribedLink,
        is_dry_run: bool,
    ) -> Option<Note> {
        let passed = group
            .offsets
            .iter()
            .filter_map(|((topic, number), (offset, _))| {
                let mirror = link.mirror(topic)?;
                let progress = mirror
                    .progress(*number)
                    .filter(|it| mirror.is_in_first_copy(it) && it.end < *offset)?;
                Some((TopicPartition::new(topic.as_str(), *number), progress.end))
            });
        let ends: BTreeMap<TopicPartition, Offset> = passed.collect();
        let first = ends.keys().next()?;
        let failure = if is_dry_run {
            None
        } else if group.is_share {
            failure(self.own.set_share_offsets(name, &ends).await)
        } else {
            failure(self.own.reset_offsets(name, &ends).await)
        };
        let text = match failure {
            None => format!(
                "Group {name} is ahead of the copy, as in {first}. It continues at the end of the copied records."
            ),
            Some(why) => format!(
                "Group {name} is ahead of the copy, as in {first}, and skips new records: {why}. Stop it, and use `klamm group reset-offsets`."
            ),
        };
        Some(Note::warning(text).group(name).topic(&first.topic))
    }
}

fn failure(
    answer: Result<BTreeMap<TopicPartition, Result<(), ErrorCode>>, ClientError>,
) -> Option<ClientError> {
    match answer {
        Ok(rows) => rows
            .into_iter()
            .find_map(|(at, row)| Some(ClientError::refused(at.to_string(), row.err()?))),
        Err(error) => Some(error),
    }
}
