//! Decides whether a commit from outside a group is a reset, for `klamm cluster events`. Pure.
//!
//! Tools reset offsets with the same request with which consumers commit that assign their partitions
//! themselves. The progress of such consumers must not fill the events.

use std::cmp::Ordering;

use super::GroupShard;
use super::group::Group;
use crate::group::record::Record;
use crate::group::request::{Outsider, Sender};
use klamm_base::events::{Event, Kind};
use klamm_base::ids::Offset;

/// The offset of a partition before and after a commit.
struct Change<'a> {
    topic: &'a str,
    partition: i32,
    old: Option<Offset>,
    new: Offset,
}

impl Change<'_> {
    /// `None` if the partition had no offset.
    fn direction(&self) -> Option<Ordering> {
        self.old.map(|old| self.new.cmp(&old))
    }
}

impl GroupShard {
    /// Reports the commit of these records if it is a reset. Call it before they are replayed.
    pub(super) fn report_reset(&mut self, records: &[Record], outsider: Outsider) {
        let Some(Record::OffsetCommit { key, .. }) = records.first() else {
            return;
        };
        let group_id = &key.group;
        if outsider.sender == Sender::Tool {
            self.set_by_tool.insert(group_id.clone());
        } else {
            self.set_by_tool.remove(group_id);
        }
        let changes = records.iter().filter_map(|record| self.change_of(record));
        let changes: Vec<Change<'_>> = changes.collect();
        let had_members = match self.groups.get(group_id) {
            None => false,
            Some(Group::Classic(group)) => group.protocol_type().is_some(),
            Some(_) => true,
        };
        let is_reset = outsider.sender == Sender::Tool
            || (outsider.sender == Sender::New && had_members)
            || count(&changes, Some(Ordering::Less)) > 0;
        if !is_reset || changes.is_empty() {
            return;
        }
        let mut event = Event::new(Kind::OffsetsReset, message(&changes));
        for change in &changes {
            event.topics.add(change.topic, Some(change.partition));
        }
        self.events.push(event.group(group_id).by(outsider.by));
    }

    /// `None` if the record keeps the offset.
    fn change_of<'a>(&self, record: &'a Record) -> Option<Change<'a>> {
        let Record::OffsetCommit { key, value } = record else {
            return None;
        };
        let new = value.as_ref()?.offset;
        let committed = self.offsets.committed();
        let old = committed.get(&key.group, &key.topic, key.partition);
        let old = old.map(|old| old.value.offset);
        (old != Some(new)).then_some(Change {
            topic: &key.topic,
            partition: key.partition,
            old,
            new,
        })
    }
}

fn count(changes: &[Change<'_>], direction: Option<Ordering>) -> usize {
    let matching = changes.iter().filter(|it| it.direction() == direction);
    matching.count()
}

fn message(changes: &[Change<'_>]) -> String {
    if let [Change { old, new, .. }] = changes {
        let from = old.map_or(String::new(), |old| format!(" from {old}"));
        return format!("The offset was reset{from} to {new}.");
    }
    format!(
        "The offsets were reset (back: {}, forward: {}, new: {}).",
        count(changes, Some(Ordering::Less)),
        count(changes, Some(Ordering::Greater)),
        count(changes, None)
    )
}
