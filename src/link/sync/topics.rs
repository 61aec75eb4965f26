//! Follows the topics of the source: new topics and partitions, their keys, and records that arrive after a
//! promotion.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{RoundError, Synchronizer};
use crate::source::{self, TOPICS_AT_ONCE};
use klamm_base::config::copied_keys::is_copied;
use klamm_base::metadata::{MetadataImage, ResourceType};
use klamm_broker::Broker;
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigEntry;
use klamm_client::link::inventory::Inventory;
use klamm_client::metadata::Topic;
use klamm_client::words::{list, plural};
use klamm_client::{ClusterMetadata, credentials};
use klamm_protocol::links::{Action, MirrorChange, Note, Setting, note};

/// Partitions and keys in one change of the metadata.
const RECORDS_AT_ONCE: usize = 4_000;
const USERS_INTERVAL: Duration = Duration::from_secs(60);
/// Each denial is a line in the source's log.
const INVENTORY_INTERVAL: Duration = Duration::from_secs(30);
const NAMED_USERS: usize = 20;

pub(crate) fn name_is_taken(
    image: &MetadataImage,
    link: &str,
    name: &str,
    broker: &Broker,
) -> Note {
    let leave_out = format!("it out with `klamm link alter {link} --exclude-topics`");
    let text = match image.active_mirror(name) {
        Some(other) => format!(
            "Topic {name} is not copied, because it is a mirror of link {}. Leave {leave_out}.",
            other.link
        ),
        None if name == broker.config().http.registry_topic => format!(
            "Topic {name} is not copied, because it stores the schemas of this cluster. Use `klamm schema copy`, and leave {leave_out}."
        ),
        None => format!(
            "Topic {name} is not copied, because this cluster has a topic of that name. Save its records and delete it, or leave {leave_out}."
        ),
    };
    Note::new(note::TOPIC_NOT_COPIED, text).topic(name)
}

impl Synchronizer {
    pub(super) async fn follow_topics(&mut self) -> Result<(), RoundError> {
        if self.next_inventory <= self.now() {
            self.take_inventory().await?;
        }
        let metadata = self.survey().await?;
        let image = self.image();
        let mirrors = image
            .topics_of_link(&self.running.name)
            .filter(|(_, it)| !it.is_promoted());
        let originals = mirrors
            .filter_map(|(topic, mirror)| source::original(&metadata, &topic.name, mirror).ok());
        let mut originals: Vec<&Topic> = originals.collect();
        originals.sort_by(|a, b| {
            (a.name <= self.configured_to, &a.name).cmp(&(b.name <= self.configured_to, &b.name))
        });
        originals.truncate(TOPICS_AT_ONCE);
        let refusals = self.copy_topics(&originals).await?;
        for topic in &originals {
            self.refused.remove(&topic.name);
        }
        self.refused.extend(
            refusals
                .into_iter()
                .filter_map(|note| Some((note.topic?, note.text))),
        );
        self.note_unsupported();
        self.configured_to = originals
            .last()
            .map(|it| it.name.clone())
            .unwrap_or_default();
        self.find_late_records(&metadata).await?;
        self.find_missing_users().await;
        Ok(())
    }

    pub(super) async fn take_inventory(&mut self) -> Result<Inventory, RoundError> {
        let inventory = Inventory::read(
            self.running.client(),
            &self.links.own,
            &self.running.link,
            &[],
        )
        .await?;
        self.next_inventory = self.now() + INVENTORY_INTERVAL;
        self.sees_all_groups = inventory.hidden_groups.is_empty();
        self.listed_groups = inventory.groups.groups.len();
        self.set_notes(note::HIDDEN, inventory.hidden());
        self.set_notes(note::WARNING, inventory.warnings.clone());
        Ok(inventory)
    }

    /// Reads the source's topics, and creates the topics and partitions that are missing here.
    pub(super) async fn survey(&mut self) -> Result<ClusterMetadata, RoundError> {
        let metadata =
            source::metadata(self.running.client(), &self.running.link, Topics::All).await?;
        let (missing, mut notes) = self.missing(&self.image(), &metadata);
        notes.extend(self.copy_topics(&missing).await?);
        self.set_notes(note::TOPIC_NOT_COPIED, notes);
        Ok(metadata)
    }

    /// The topics to create or extend, and notes about those that cannot be.
    fn missing<'a>(
        &self,
        image: &MetadataImage,
        metadata: &'a ClusterMetadata,
    ) -> (Vec<&'a Topic>, Vec<Note>) {
        let (link, is_selected) = (&self.running.name, self.topics.test());
        let is_closed =
            image.links().get(link).is_some_and(|it| it.is_closing) && !self.is_promoting(image);
        let (mut missing, mut notes) = (Vec::new(), Vec::new());
        for topic in metadata
            .topics
            .values()
            .filter(|it| it.error.is_none() && !it.partitions.is_empty())
        {
            let (name, own) = (&topic.name, image.topic(&topic.name));
            let mirror = own
                .and_then(|it| image.links().mirror(it.id))
                .filter(|it| it.link == *link);
            match own.zip(mirror) {
                Some((own, mirror)) => {
                    let is_followed =
                        !mirror.is_promoted() && source::original(metadata, name, mirror).is_ok();
                    missing.extend(
                        (is_followed && own.partitions.len() < topic.partitions.len())
                            .then_some(topic),
                    );
                }
                None if !is_selected(name) => {}
                None if own.is_none() && !is_closed => missing.push(topic),
                None if is_closed => {
                    let text = format!(
                        "Topic {name} of the source is not copied, because the link is promoted. Migrate its producers, and use `klamm topic copy`."
                    );
                    notes.push(Note::new(note::TOPIC_NOT_COPIED, text).topic(name));
                }
                None => notes.push(name_is_taken(image, link, name, &self.links.broker)),
            }
        }
        (missing, notes)
    }

    /// Gives these topics the partitions and keys of the source, and creates those that are missing. Returns
    /// notes about the failures.
    pub(super) async fn copy_topics(&mut self, topics: &[&Topic]) -> Result<Vec<Note>, RoundError> {
        let (running, mut notes) = (self.running.clone(), Vec::new());
        for some in topics.chunks(TOPICS_AT_ONCE) {
            let names: Vec<&str> = some.iter().map(|it| &*it.name).collect();
            let mut described = running.client().describe_topics(&names).await?;
            let image = self.image();
            let new: Vec<&Topic> = some
                .iter()
                .copied()
                .filter(|it| image.topic(&it.name).is_none())
                .collect();
            let mut ends = source::ends(running.client(), &new).await?;
            let (mut changes, mut records) = (Vec::new(), 0);
            for topic in some {
                let entries = match described.remove(&topic.name) {
                    Some(Ok(entries)) => entries,
                    Some(Err(error)) => {
                        let text =
                            format!("Topic {} cannot follow the source: {error}.", topic.name);
                        notes.push(Note::new(note::TOPIC_NOT_COPIED, text).topic(&topic.name));
                        continue;
                    }
                    None => continue,
                };
                let Some(mut change) = self.change_for(&image, topic, &entries) else {
                    continue;
                };
                change.ends = ends
                    .remove(&topic.name)
                    .into_iter()
                    .flatten()
                    .map(|it| it.unwrap_or(0))
                    .collect();
                records += 2 + topic.partitions.len() + change.configs.as_ref().map_or(0, Vec::len);
                changes.push(change);
                if records >= RECORDS_AT_ONCE {
                    notes.extend(
                        self.change(Action::Follow, std::mem::take(&mut changes))
                            .await?,
                    );
                    records = 0;
                }
            }
            if !changes.is_empty() {
                notes.extend(self.change(Action::Follow, changes).await?);
            }
        }
        self.note_unsupported();
        Ok(notes)
    }

    /// `None` if the mirror is like the source already.
    fn change_for(
        &mut self,
        image: &MetadataImage,
        topic: &Topic,
        entries: &[ConfigEntry],
    ) -> Option<MirrorChange> {
        let copied = source::copied_configs(&self.links.broker.effective.settings(), entries);
        if copied.unsupported.is_empty() {
            self.unsupported.remove(&topic.name);
        } else {
            self.unsupported
                .insert(topic.name.clone(), copied.unsupported);
        }
        let own = image.topic(&topic.name);
        let current = image.configs().get(ResourceType::Topic, &topic.name).iter();
        let current: BTreeMap<&str, &str> = current
            .map(|(key, value)| (&**key, &**value))
            .filter(|(key, _)| is_copied(key))
            .collect();
        let has_keys = current
            .into_iter()
            .eq(copied.values.iter().map(|(key, value)| (&**key, &**value)));
        if has_keys && own.is_some_and(|it| it.partitions.len() >= topic.partitions.len()) {
            return None;
        }
        Some(MirrorChange {
            name: topic.name.clone(),
            topic_id: own.map(|it| it.id).unwrap_or_default(),
            source_id: topic.id,
            partitions: topic.partitions.len() as i32,
            configs: Some(
                copied
                    .values
                    .into_iter()
                    .map(|(key, value)| Setting { key, value })
                    .collect(),
            ),
            ..MirrorChange::default()
        })
    }

    fn note_unsupported(&mut self) {
        let image = self.image();
        self.unsupported
            .retain(|topic, _| image.active_mirror(topic).is_some());
        self.refused
            .retain(|topic, _| image.active_mirror(topic).is_some());
        let notes = self.unsupported.iter().map(|(topic, settings)| {
            let text = format!(
                "Topic {topic} is copied without {}, which klamm does not support. If such a config would delete records, the mirror keeps them.",
                list(settings)
            );
            Note::new(note::UNSUPPORTED_KEYS, text).topic(topic)
        });
        let refused = self.refused.iter();
        let refused = refused
            .map(|(topic, text)| Note::new(note::UNSUPPORTED_KEYS, text.clone()).topic(topic));
        self.set_notes(note::UNSUPPORTED_KEYS, refused.chain(notes));
    }

    async fn find_late_records(&self, metadata: &ClusterMetadata) -> Result<(), RoundError> {
        let image = self.image();
        let promoted = image.topics_of_link(&self.running.name);
        let promoted = promoted.filter(|(_, it)| it.is_promoted());
        let promoted = promoted.filter_map(|(topic, mirror)| {
            Some((
                source::original(metadata, &topic.name, mirror).ok()?,
                mirror,
            ))
        });
        let (topics, mirrors): (Vec<&Topic>, Vec<_>) = promoted.unzip();
        let ends = source::ends(self.running.client(), &topics).await?;
        let forwarded = if self.running.link.forwards_writes {
            " Forwarded writes that were under way count too, although their producers have sent them again."
        } else {
            ""
        };
        let (mut all, mut notes) = (0i64, Vec::new());
        let mut is_known = true;
        for (topic, mirror) in topics.into_iter().zip(mirrors) {
            let is_forced = mirror.ends.is_empty();
            let copied = if is_forced {
                &mirror.forced_ends
            } else {
                &mirror.ends
            };
            let mut late = 0i64;
            for (number, end) in ends.get(&topic.name).into_iter().flatten().enumerate() {
                let own = Some(copied.get(number).copied().unwrap_or(0))
                    .filter(|it| *it >= 0 && !copied.is_empty());
                match end.zip(own) {
                    Some((end, own)) => late = late.saturating_add((end - own).max(0)),
                    None => is_known = false,
                }
            }
            let when = if is_forced {
                "the last one that was copied before the forced promotion"
            } else {
                "the promotion"
            };
            if late > 0 {
                all = all.saturating_add(late);
                let text = format!(
                    "The source got {} for topic {} after {when}, which this cluster lacks. Migrate the producer that still writes there.{forwarded}",
                    plural(late, "record"),
                    topic.name
                );
                notes.push(Note::new(note::LATE_RECORDS, text).topic(&topic.name));
            }
        }
        self.report(|report| report.late_records = Some(all).filter(|it| is_known || *it > 0));
        self.set_notes(note::LATE_RECORDS, notes);
        Ok(())
    }

    /// The source may be too old to list its users, or the link may lack the right.
    async fn find_missing_users(&mut self) {
        let now = self.now();
        let has_note = self.running.synchronized.lock().as_ref().is_some_and(|it| {
            it.notes
                .get(note::MISSING_USERS)
                .is_some_and(|it| !it.is_empty())
        });
        if now < self.next_users && !has_note {
            return;
        }
        self.next_users = now + USERS_INTERVAL;
        let theirs = credentials::users(self.running.client(), None)
            .await
            .unwrap_or_default();
        let image = self.image();
        let ours: std::collections::HashSet<&str> = image
            .access()
            .credentials()
            .map(|(user, ..)| &**user)
            .collect();
        let missing: Vec<&String> = theirs
            .keys()
            .filter(|user| !ours.contains(user.as_str()))
            .collect();
        let note = (!missing.is_empty()).then(|| {
            let more = if missing.len() > NAMED_USERS { ", among others" } else { "" };
            let text = format!(
                "Passwords cannot be copied. Create these users of the source with `klamm user create`: {}{more}.",
                list(missing.iter().take(NAMED_USERS))
            );
            Note::new(note::MISSING_USERS, text)
        });
        self.set_notes(note::MISSING_USERS, note);
    }
}
