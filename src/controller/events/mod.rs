//! Turns a decision into events for `klamm cluster events`. The records of the decision say what
//! happens. The decision adds why, with [`Controller::because`](crate::Controller::because). Pure.

mod changes;
mod links;
mod nodes;
mod partitions;
mod plans;
#[cfg(test)]
mod tests;

use self::changes::Changes;
use self::partitions::PartitionEvents;
use klamm_base::events::{Actor, Event, Kind};
use klamm_base::metadata::balance::{BalanceRecord, MoveCause};
use klamm_base::metadata::{MetadataImage, MetadataRecord};

/// What is known about the current decision beside its records.
#[derive(Default)]
pub(crate) struct Circumstances {
    pub cause: Option<String>,
    pub by: Option<Actor>,
    pub empties_trash: bool,
}

/// Collects the events of one decision.
pub(crate) struct Report {
    /// Continues a sentence: `, because …`. Empty if the cause is unknown.
    because: String,
    by: Option<Actor>,
    empties_trash: bool,
    nodes: Vec<Event>,
    changes: Changes,
    partitions: PartitionEvents,
}

impl Report {
    pub fn new(
        Circumstances {
            cause,
            by,
            empties_trash,
        }: Circumstances,
    ) -> Self {
        let because = match (cause, &by) {
            (Some(cause), _) => format!(", because {cause}"),
            (None, Some(_)) => ", because a client requested it".into(),
            (None, None) => String::new(),
        };
        Self {
            because,
            by,
            empties_trash,
            nodes: Vec::new(),
            changes: Changes::default(),
            partitions: PartitionEvents::default(),
        }
    }

    /// `before` is the metadata to which the record is about to be applied.
    pub fn add(&mut self, record: &MetadataRecord, before: &MetadataImage) {
        match record {
            MetadataRecord::PartitionChange(change) if self.empties_trash => {
                self.changes.add_emptied(change, before, &self.because);
            }
            MetadataRecord::PartitionChange(change) => {
                self.changes.add(record, before, &self.because);
                // The steps of planned moves share a decision, but not their causes.
                let planned = plans::because(change, before).filter(|_| self.because.is_empty());
                self.partitions.add(change, before, planned);
            }
            MetadataRecord::Balance(BalanceRecord::State(state)) => {
                let events = plans::drain_events(state, before);
                if let Some(event) = events.first() {
                    let done = if event.kind == Kind::NodeDrained {
                        "drained"
                    } else {
                        "resumed"
                    };
                    self.because = format!(", because a node was {done}");
                }
                self.nodes.extend(events);
                self.nodes.extend(plans::leaving_events(state, before));
            }
            MetadataRecord::Balance(BalanceRecord::Move {
                topic_id,
                partition,
                planned: Some(planned),
            }) if planned.cause == MoveCause::Rebalance => {
                if let Some(topic) = before.topic_by_id(*topic_id) {
                    self.partitions.add_planned(&topic.name, *partition);
                }
            }
            _ => {
                self.nodes
                    .extend(nodes::event(record, before, &self.because));
                self.changes.add(record, before, &self.because);
            }
        }
    }

    /// The events, causes before their consequences.
    pub fn finish(self) -> Vec<Event> {
        let mut events = self.nodes;
        events.extend(self.changes.finish());
        events.extend(self.partitions.finish(&self.because));
        for event in &mut events {
            event.by.clone_from(&self.by);
        }
        events
    }
}
