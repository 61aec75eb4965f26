//! The topics of a promotion, and what would keep it from completing. The [synchronizer](crate::sync) checks again; this
//! check keeps producers from waiting in vain.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::check::missing_rights;
use super::{Plan, Rejection};
use crate::source::{self, SourceError};
use crate::sync::{name_is_taken, obstacles_of};
use crate::{Links, OWN_TIMEOUT};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::links::Link;
use klamm_client::Client;
use klamm_client::link::inventory::Inventory;
use klamm_client::link::selection::Selection;
use klamm_client::metadata::Topic;
use klamm_controller::find_link;
use klamm_protocol::links::{Action, AffectedTopic, AlterLinksRequest, MirrorChange, Note, note};

/// The shortest and the longest time for which a dry run watches the source, in milliseconds.
const WATCHED_MS: (i64, i64) = (500, 5_000);

impl Links {
    /// For all steps that a command can ask for.
    pub(super) async fn check_promotion(
        &self,
        image: &MetadataImage,
        action: Action,
        request: &AlterLinksRequest,
    ) -> Result<Plan, Rejection> {
        let link = find_link(image, &request.link)?;
        let mut plan = chosen(image, action, request, link)?;
        let is_repeated = link.is_closing && plan.changes.is_empty();
        if action == Action::ForcePromotion {
            self.add_ends(&request.link, &mut plan).await;
            self.rewind_groups(request, &mut plan).await;
        } else if action == Action::BeginPromotion && !link.is_paused && !is_repeated {
            let checking = self.obstacles(image, request, link, &mut plan);
            let obstacles = if request.is_dry_run {
                checking.await.map_err(|why| {
                    format!("Cannot ask the source: {why}. --force promotes without it.")
                })?
            } else {
                // The source may answer again within the time of the promotion.
                timeout(OWN_TIMEOUT, checking)
                    .await
                    .ok()
                    .and_then(Result::ok)
                    .unwrap_or_default()
            };
            Rejection::unless_empty(
                obstacles,
                "The promotion cannot complete now, so nothing was promoted.".into(),
            )?;
        }
        Ok(plan)
    }

    /// From these offsets on, the link reports the source's records as missing.
    async fn add_ends(&self, link: &str, plan: &mut Plan) {
        let described = self.described(link).await;
        for change in &mut plan.changes {
            if let Some(mirror) = described.mirror(&change.name) {
                change.ends = (0..mirror.partition_count)
                    .map(|it| mirror.progress(it).map_or(-1, |it| it.end))
                    .collect();
            }
        }
    }

    async fn obstacles(
        &self,
        image: &MetadataImage,
        request: &AlterLinksRequest,
        link: &Link,
        plan: &mut Plan,
    ) -> Result<Vec<Note>, String> {
        let name = &request.link;
        let source = self.source_client(name, link)?;
        let only = request.topics.as_deref().unwrap_or_default();
        let inventory = Inventory::read(&source, &self.own, link, only)
            .await
            .map_err(|it| it.to_string())?;
        let described = self.described(name).await;
        let mut obstacles: Vec<Note> = inventory.hidden().collect();
        for topic in inventory.topics().map(|it| &it.name) {
            let own = image.topic(topic).map(|it| image.links().mirror(it.id));
            obstacles.extend(match own {
                Some(Some(mirror)) if *mirror.link == **name => None,
                Some(_) => Some(name_is_taken(image, name, topic, &self.broker)),
                // A promotion of the whole link takes new topics along.
                None => (described
                    .notes_of(&[note::TOPIC_NOT_COPIED])
                    .find(|it| it.topic.as_ref() == Some(topic))
                    .cloned())
                .or((!only.is_empty()).then(|| {
                    Note::warning(format!("Topic {topic} is not copied yet.")).topic(topic)
                })),
            });
        }
        if request.is_dry_run {
            obstacles.extend(
                inventory.groups.error.iter().map(|why| {
                    Note::warning(format!("The offsets of groups cannot be read: {why}."))
                }),
            );
            let promoted: Vec<&Topic> = plan
                .changes
                .iter()
                .filter_map(|it| inventory.metadata.topics.get(&it.name))
                .collect();
            obstacles.extend(
                missing_rights(&source, &promoted, false)
                    .await
                    .map_err(|it| it.to_string())?,
            );
            let watching = self.watch_source(&source, image, &inventory, request, plan);
            obstacles.extend(watching.await.map_err(|it| it.to_string())?);
        }
        plan.notes
            .extend(self.missing_schemas(image, link, &inventory));
        plan.notes.extend(inventory.warnings);
        Ok(obstacles)
    }

    /// The topics that are not quiet, or not equal.
    async fn watch_source(
        &self,
        source: &Client,
        image: &MetadataImage,
        inventory: &Inventory,
        request: &AlterLinksRequest,
        plan: &mut Plan,
    ) -> Result<Vec<Note>, SourceError> {
        let original = |it: &MirrorChange| {
            source::original(
                &inventory.metadata,
                &it.name,
                image.links().mirror(it.topic_id)?,
            )
            .ok()
        };
        let originals: Vec<&Topic> = plan.changes.iter().filter_map(original).collect();
        let before = source::ends(source, &originals).await?;
        sleep(Duration::from_millis(
            request.quiet_ms.clamp(WATCHED_MS.0, WATCHED_MS.1) as u64,
        ))
        .await;
        let described = self.described(&request.link).await;
        let after = source::ends(source, &originals).await?;
        let mut obstacles = Vec::new();
        for MirrorChange { name, .. } in &plan.changes {
            let [before, after] =
                [&before, &after].map(|it| it.get(name).map_or(&[][..], Vec::as_slice));
            let mirror = described.mirror(name);
            let forwarded_to = |number| Some(mirror?.progress(number)?.forwarded_to);
            if before == after {
                obstacles.extend(obstacles_of(name, mirror, after));
            } else if (0..)
                .zip(before)
                .any(|(number, end)| forwarded_to(number) > *end)
            {
                let text = format!(
                    "Topic {name} gets forwarded writes, so it is unknown whether other producers still write at the source."
                );
                plan.notes.push(Note::warning(text).topic(name));
            } else {
                let text = format!(
                    "Topic {name} still gets records at the source. Migrate its producers, or leave it out with `klamm link alter {} --exclude-topics`.",
                    request.link
                );
                obstacles.push(Note::warning(text).topic(name));
            }
        }
        Ok(obstacles)
    }
}

/// An ordinary promotion of the whole link leaves out the mirrors that the link no longer selects.
fn chosen(
    image: &MetadataImage,
    action: Action,
    request: &AlterLinksRequest,
    link: &Link,
) -> Result<Plan, Rejection> {
    let selections = [
        Selection::of_mirrors(request.topics.as_deref().unwrap_or_default())?,
        Selection::of_topics(&link.topics)?,
    ];
    let [is_named, is_selected] = selections.each_ref().map(Selection::test);
    let named: Vec<_> = image
        .topics_of_link(&request.link)
        .filter(|(topic, _)| is_named(&topic.name))
        .collect();
    if named.is_empty() && request.topics.is_some() {
        return Err(format!("No topic of link {} matches.", request.link).into());
    }
    let mut plan = Plan::default();
    for (topic, _) in named
        .into_iter()
        .filter(|(_, mirror)| !mirror.is_promoted())
    {
        let name = topic.name.to_string();
        if action == Action::BeginPromotion && request.topics.is_none() && !is_selected(&name) {
            let text = format!(
                "Topic {name} stays a mirror, because the link no longer selects it. Delete it, or promote it with --topics."
            );
            plan.notes.push(Note::warning(text).topic(&name));
            plan.left_out.push(topic.id);
            continue;
        }
        plan.changes.push(MirrorChange {
            name: name.clone(),
            topic_id: topic.id,
            ..MirrorChange::default()
        });
        plan.topics.push(AffectedTopic {
            name,
            partitions: topic.partitions.len() as i32,
            ..AffectedTopic::default()
        });
    }
    Ok(plan)
}
