//! What a source has of the topics and groups of a link, and what the login cannot see. All commands about links judge by
//! it.
//!
//! Kafka leaves out of its lists what a user may not describe. With DESCRIBE on the cluster, its log directories and
//! ListGroups still have all names. Otherwise, a question about an example shows whether the rights cover a pattern.
//!
//! Invariant: without notes and warnings, the inventory is complete.

use std::collections::BTreeMap;

use super::groups::AllOffsets;
use super::selection::{Selection, examples};
use super::sizes::Reported;
use super::source::{self, SourceError};
use crate::cluster::Topics;
use crate::metadata::Topic;
use crate::{Client, ClusterMetadata};
use klamm_base::ErrorCode;
use klamm_base::metadata::links::Link;
use klamm_network::connection::ClientError;
use klamm_protocol::links::{Note, note};

pub struct Inventory {
    /// With all topics that the login can see.
    pub metadata: ClusterMetadata,
    selected: Vec<String>,
    pub replicas: Reported,
    pub groups: AllOffsets,
    /// While either has a note, no copy counts as complete.
    pub hidden_topics: Vec<Note>,
    pub hidden_groups: Vec<Note>,
    pub warnings: Vec<Note>,
}

impl Inventory {
    /// `only` has patterns for a part of the link's topics, or none for all.
    pub async fn read(
        source: &Client,
        target: &Client,
        link: &Link,
        only: &[String],
    ) -> Result<Self, SourceError> {
        let metadata = source::metadata(source, link, Topics::All).await?;
        let topics = Selection::of_topics(&link.topics).map_err(SourceError::Patterns)?;
        let part = Selection::of_mirrors(only).map_err(SourceError::Patterns)?;
        let groups = Selection::of_groups(&link.groups).map_err(SourceError::Patterns)?;
        let [in_link, in_part, is_wanted] = [&topics, &part, &groups].map(Selection::test);
        let is_selected = |name: &str| in_link(name) && in_part(name);
        let mut inventory = Self {
            selected: metadata
                .topics
                .keys()
                .filter(|it| is_selected(it))
                .cloned()
                .collect(),
            replicas: Reported::read(source, metadata.brokers.keys().copied()).await,
            groups: source.await_offsets_of_groups(&is_wanted).await?,
            hidden_topics: Vec::new(),
            hidden_groups: Vec::new(),
            warnings: passed_over(&metadata, link, &|it| in_part(it) && !in_link(it)),
            metadata,
        };
        if !inventory.replicas.is_empty() {
            inventory.find_hidden_topics(source, &is_selected).await?;
        } else {
            inventory.try_examples(source, link, only).await?;
            if inventory.hidden_groups.is_empty() {
                inventory
                    .try_copied_groups(source, target, &is_wanted)
                    .await?;
            }
        }
        inventory.hidden_groups.extend(inventory.groups.denied.iter().map(|name| {
            hidden(format!("The user may not describe group {name} at the source. Grant it DESCRIBE, or leave the group out with --exclude-groups.")).group(name)
        }));
        Ok(inventory)
    }

    /// Those that the link has to copy.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.selected.iter().map(|name| &self.metadata.topics[name])
    }

    pub fn hidden(&self) -> impl Iterator<Item = Note> {
        self.hidden_topics
            .iter()
            .chain(&self.hidden_groups)
            .cloned()
    }

    async fn find_hidden_topics(
        &mut self,
        source: &Client,
        is_selected: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), ClientError> {
        let mut unlisted = Vec::from_iter(self.replicas.topics());
        unlisted.retain(|it| !self.metadata.topics.contains_key(*it) && is_selected(it));
        unlisted.sort();
        // Others were created or deleted a moment ago.
        for name in denied_topics(source, &unlisted).await? {
            let text = format!(
                "The user may not describe topic {name} at the source. Grant it READ and DESCRIBE_CONFIGS, or leave the topic out with --exclude-topics."
            );
            self.hidden_topics.push(hidden(text).topic(&name));
        }
        Ok(())
    }

    /// Finds the groups that a rule has hidden since they were copied.
    async fn try_copied_groups(
        &mut self,
        source: &Client,
        target: &Client,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), ClientError> {
        let is_unlisted =
            |name: &str| is_wanted(name) && !self.groups.groups.contains_key(name.as_bytes());
        // The inventory already warns that single groups may be hidden.
        let own = target
            .offsets_of_groups(&is_unlisted)
            .await
            .unwrap_or_default();
        let names: Vec<&str> = own.groups.keys().map(|it| it.as_str()).collect();
        self.groups
            .denied
            .extend(source.denied_groups(&names).await?);
        Ok(())
    }

    async fn try_examples(
        &mut self,
        source: &Client,
        link: &Link,
        only: &[String],
    ) -> Result<(), ClientError> {
        self.hidden_topics = uncovered_topics(source, &link.topics.included).await?;
        // A part is complete if the rights cover either list of patterns.
        if !self.hidden_topics.is_empty() && !only.is_empty() {
            self.hidden_topics = uncovered_topics(source, only).await?;
        }
        let patterns = by_example(&link.groups.included);
        let names: Vec<&str> = patterns.keys().map(String::as_str).collect();
        let denied = source.denied_groups(&names).await?;
        self.hidden_groups.extend(
            denied
                .iter()
                .filter_map(|it| patterns.get(it.as_str()))
                .map(|it| uncovered("groups", it)),
        );
        // A source without topics has no replicas to show.
        if self.hidden().next().is_none() && !self.metadata.topics.is_empty() {
            self.warnings.push(Note::warning(
                "The source does not show its log directories, which needs DESCRIBE on its cluster. So its size is unknown, and ACLs may hide some topics or groups.",
            ));
        }
        Ok(())
    }
}

/// Warnings about topics that match, and are left out for their prefix.
fn passed_over(
    metadata: &ClusterMetadata,
    link: &Link,
    is_left_out: &dyn Fn(&str) -> bool,
) -> Vec<Note> {
    let all = Selection::of_all_topics(&link.topics).expect("the patterns were compiled before");
    let matches = all.test();
    let topics = metadata
        .topics
        .values()
        .filter(|it| !it.internal && is_left_out(&it.name) && matches(&it.name));
    let notes = topics.map(|Topic { name, .. }| {
        Note::warning(format!("Topic {name} is not copied, because its name begins with __. Add the name to --topics or to --exclude-topics.")).topic(name)
    });
    notes.collect()
}

fn by_example(patterns: &[String]) -> BTreeMap<String, &str> {
    patterns
        .iter()
        .flat_map(|pattern| examples(pattern).map(|it| (it, pattern.as_str())))
        .collect()
}

async fn uncovered_topics(source: &Client, patterns: &[String]) -> Result<Vec<Note>, ClientError> {
    let patterns = by_example(patterns);
    let names: Vec<&str> = patterns.keys().map(String::as_str).collect();
    let denied = denied_topics(source, &names).await?;
    Ok(denied
        .iter()
        .filter_map(|it| patterns.get(it))
        .map(|it| uncovered("topics", it))
        .collect())
}

async fn denied_topics(source: &Client, names: &[&str]) -> Result<Vec<String>, ClientError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let topics = source
        .metadata(Topics::Named(names), false)
        .await?
        .topics
        .into_values();
    Ok(topics
        .filter(|it| it.error == Some(ErrorCode::TopicAuthorizationFailed))
        .map(|it| it.name)
        .collect())
}

fn uncovered(kind: &str, pattern: &str) -> Note {
    hidden(format!(
        "The user may not describe all {kind} that match '{pattern}', so the source may have more. Grant it DESCRIBE on them or on the cluster, or narrow --{kind}."
    ))
}

fn hidden(text: String) -> Note {
    Note::new(note::HIDDEN, text)
}
