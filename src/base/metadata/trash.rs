//! What the metadata keeps so that a deletion can be undone (decision 0082).
//!
//! A deleted topic only gets a [trash name](crate::topic_name::trash_name). Deleted records only get a [`Trim`] in
//! their partition.
//!
//! Invariant: every topic with a trash name has a [`Renaming`].

use std::sync::Arc;

use super::sorted_map::SortedMap;
use super::wire::{DecodeError, Reader, Writer};
use crate::config::retention::Retention;
use crate::ids::{Offset, TimestampMs, TopicId};

/// Stands for all topics, where the defaults of the cluster have changed.
pub const ALL_TOPICS: TopicId = TopicId::nil();

/// The earlier names of a topic that is in the trash, or was restored from it lately. Open transactions and the
/// offsets of groups may still use them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renaming {
    /// Not empty. The last one is the name at the latest deletion.
    pub former_names: Vec<FormerName>,
    /// The time of the latest deletion or restore.
    pub since_ms: TimestampMs,
    /// A restore has deleted the topic to get its name.
    pub is_replaced: bool,
    /// Another topic has had its name since the deletion, so consumers may have positions in that one.
    pub was_name_reused: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerName {
    pub name: Arc<str>,
    pub until_ms: TimestampMs,
}

impl Renaming {
    /// The name at the latest deletion.
    pub fn name(&self) -> &Arc<str> {
        &self.former_names.last().expect("it is not empty").name
    }
}

/// A deletion of records that can still be undone. Clients do not see the records, but the replicas keep them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    pub before: Offset,
    pub time: TimestampMs,
}

/// The retention before a change that deletes more. While it is kept, what expires is only trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerRetention {
    pub retention: Retention,
    pub until_ms: TimestampMs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrashRecord {
    /// Moves the configs to the new name, and begins a new leader epoch in each partition.
    Rename { topic_id: TopicId, name: Arc<str> },
    /// `None` removes the entry.
    Renaming {
        topic_id: TopicId,
        renaming: Option<Arc<Renaming>>,
    },
    /// Of one topic, or of [`ALL_TOPICS`]. `None` removes the entry.
    FormerRetention {
        topic_id: TopicId,
        former: Option<FormerRetention>,
    },
    /// With it, a controller notices that the nodes were restarted with another default.
    DefaultRetention(Retention),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrashImage {
    renamings: SortedMap<TopicId, Arc<Renaming>>,
    by_former_name: SortedMap<(Arc<str>, TopicId), ()>,
    /// The partitions that have trims.
    trimmed: SortedMap<(TopicId, i32), ()>,
    former_retentions: SortedMap<TopicId, FormerRetention>,
    default_retention: Option<Retention>,
}

impl TrashImage {
    /// Whether nothing waits for its expiry.
    pub fn is_empty(&self) -> bool {
        self.renamings.is_empty() && self.trimmed.is_empty() && self.former_retentions.is_empty()
    }

    pub fn renaming(&self, topic: TopicId) -> Option<&Arc<Renaming>> {
        self.renamings.get(&topic)
    }

    pub fn renamings(&self) -> impl Iterator<Item = (TopicId, &Arc<Renaming>)> {
        self.renamings.iter().map(|(id, it)| (*id, it))
    }

    pub fn has_same_renamings(&self, other: &Self) -> bool {
        self.renamings == other.renamings
    }

    /// The topics that have had this name, each with the time at which it lost the name.
    pub fn formerly_named<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (TopicId, TimestampMs)> {
        let from = self.by_former_name.iter_from(move |(it, _)| &**it < name);
        let ids = from.map_while(move |((it, id), ())| (&**it == name).then_some(*id));
        ids.filter_map(move |id| {
            let mut names = self.renaming(id)?.former_names.iter();
            Some((id, names.find(|it| &*it.name == name)?.until_ms))
        })
    }

    /// In the order of the topic ids.
    pub fn trimmed_partitions(&self) -> impl Iterator<Item = (TopicId, i32)> {
        self.trimmed.iter().map(|(id, ())| *id)
    }

    /// Only the entry with this id, which may be [`ALL_TOPICS`].
    pub fn former_retention(&self, topic: TopicId) -> Option<FormerRetention> {
        self.former_retentions.get(&topic).copied()
    }

    pub fn former_retentions(&self) -> impl Iterator<Item = (TopicId, FormerRetention)> {
        self.former_retentions.iter().map(|(id, it)| (*id, *it))
    }

    pub fn default_retention(&self) -> Option<Retention> {
        self.default_retention
    }

    pub(super) fn set_renaming(&mut self, topic: TopicId, renaming: Option<Arc<Renaming>>) {
        for former in self
            .renamings
            .remove(&topic)
            .iter()
            .flat_map(|it| &it.former_names)
        {
            self.by_former_name.remove(&(former.name.clone(), topic));
        }
        if let Some(renaming) = renaming {
            for former in &renaming.former_names {
                self.by_former_name.insert((former.name.clone(), topic), ());
            }
            self.renamings.insert(topic, renaming);
        }
    }

    /// `taker` gets the name.
    pub(super) fn note_reuse(&mut self, name: &str, taker: TopicId) {
        let is_news =
            |id: &TopicId| *id != taker && self.renaming(*id).is_some_and(|it| !it.was_name_reused);
        let ids = self.formerly_named(name).map(|(id, _)| id);
        for id in Vec::from_iter(ids.filter(is_news)) {
            let renaming = self.renamings.get_mut(&id).expect("it was just listed");
            Arc::make_mut(renaming).was_name_reused = true;
        }
    }

    pub(super) fn set_trimmed(&mut self, partition: (TopicId, i32), has_trims: bool) {
        match has_trims {
            true => self.trimmed.insert(partition, ()),
            false => self.trimmed.remove(&partition),
        };
    }

    pub(super) fn set_former_retention(&mut self, topic: TopicId, former: Option<FormerRetention>) {
        match former {
            Some(former) => self.former_retentions.insert(topic, former),
            None => self.former_retentions.remove(&topic),
        };
    }

    pub(super) fn set_default_retention(&mut self, retention: Retention) {
        self.default_retention = Some(retention);
    }

    pub(super) fn forget_topic(&mut self, topic: TopicId) {
        self.set_renaming(topic, None);
        self.former_retentions.remove(&topic);
        let from = self.trimmed.iter_from(|(id, _)| *id < topic);
        let own = from.map_while(|(key, ())| (key.0 == topic).then_some(*key));
        for partition in Vec::from_iter(own) {
            self.trimmed.remove(&partition);
        }
    }

    /// The records that recreate this image, after those of the topics.
    pub(super) fn records(&self) -> impl Iterator<Item = TrashRecord> {
        let renamings = self
            .renamings()
            .map(|(topic_id, it)| TrashRecord::Renaming {
                topic_id,
                renaming: Some(it.clone()),
            });
        let retentions = self.former_retentions().map(|(topic_id, it)| {
            let former = Some(it);
            TrashRecord::FormerRetention { topic_id, former }
        });
        let default = self.default_retention.map(TrashRecord::DefaultRetention);
        renamings.chain(retentions).chain(default)
    }
}

impl TrashRecord {
    pub(super) fn write(&self, w: &mut Writer<'_>) {
        match self {
            Self::Rename { topic_id, name } => {
                w.uvarint(0);
                w.uuid(*topic_id);
                w.str(name);
            }
            Self::Renaming { topic_id, renaming } => {
                w.uvarint(1);
                w.uuid(*topic_id);
                w.option(renaming.as_deref(), write_renaming);
            }
            Self::FormerRetention { topic_id, former } => {
                w.uvarint(2);
                w.uuid(*topic_id);
                w.option(*former, |w, former| {
                    write_retention(w, former.retention);
                    w.i64(former.until_ms);
                });
            }
            Self::DefaultRetention(retention) => {
                w.uvarint(3);
                write_retention(w, *retention);
            }
        }
        w.tagged(&[]);
    }

    /// Leaves the tagged fields to the caller.
    pub(super) fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match r.uvarint()? {
            0 => Self::Rename {
                topic_id: r.uuid()?,
                name: r.text()?,
            },
            1 => Self::Renaming {
                topic_id: r.uuid()?,
                renaming: r.option(read_renaming)?.map(Arc::new),
            },
            2 => Self::FormerRetention {
                topic_id: r.uuid()?,
                former: r.option(|r| {
                    Ok(FormerRetention {
                        retention: read_retention(r)?,
                        until_ms: r.i64()?,
                    })
                })?,
            },
            3 => Self::DefaultRetention(read_retention(r)?),
            _ => return Err(DecodeError::OutOfRange),
        })
    }
}

fn write_renaming(w: &mut Writer<'_>, renaming: &Renaming) {
    w.list(&renaming.former_names, |w, former| {
        w.str(&former.name);
        w.i64(former.until_ms);
    });
    w.i64(renaming.since_ms);
    w.bool(renaming.is_replaced);
    w.bool(renaming.was_name_reused);
}

fn read_renaming(r: &mut Reader<'_>) -> Result<Renaming, DecodeError> {
    let former_names: Vec<FormerName> = r.list(2, |r| {
        Ok(FormerName {
            name: r.text()?,
            until_ms: r.i64()?,
        })
    })?;
    if former_names.is_empty() {
        return Err(DecodeError::OutOfRange);
    }
    Ok(Renaming {
        former_names,
        since_ms: r.i64()?,
        is_replaced: r.bool()?,
        was_name_reused: r.bool()?,
    })
}

fn write_retention(w: &mut Writer<'_>, retention: Retention) {
    w.i64(retention.ms);
    w.i64(retention.bytes);
    for flag in [
        retention.deletes,
        retention.compacts,
        retention.keeps_unread,
    ] {
        w.bool(flag);
    }
}

fn read_retention(r: &mut Reader<'_>) -> Result<Retention, DecodeError> {
    Ok(Retention {
        ms: r.i64()?,
        bytes: r.i64()?,
        deletes: r.bool()?,
        compacts: r.bool()?,
        keeps_unread: r.bool()?,
    })
}
