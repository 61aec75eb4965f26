//! The events of moves between the log directories of this node. Events that say the same are merged
//! when they are recorded.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use uuid::Uuid;

use crate::Broker;
use klamm_base::events::{Actor, Event, Kind};
use klamm_base::ids::{TimestampMs, TopicPartition};

/// The id and the path of the directory in which a log is now.
pub fn place_of(broker: &Broker, name: &TopicPartition) -> Option<(Uuid, PathBuf)> {
    let partition = broker.replicas.any_partition(name)?;
    partition.with_log(|log| (log.directory().id(), log.directory().path().to_owned()))
}

fn event(broker: &Broker, name: &TopicPartition, kind: Kind, what: &str) -> Event {
    let event = Event::new(kind, format!("Node {} {what}.", broker.id));
    event.node(broker.id).partition(&name.topic, name.partition)
}

/// The events of a request, by partition. Call it before the request changes the moves.
pub fn of_request(
    broker: &Broker,
    asked: &BTreeMap<TopicPartition, Uuid>,
    by: &Actor,
) -> Vec<(TopicPartition, Event)> {
    let logs = &broker.replicas.logs;
    let pending = logs.future_logs().into_iter();
    let pending: BTreeMap<_, _> = pending.map(|it| (it.partition, it.directory)).collect();
    let events = asked.iter().filter_map(|(name, to)| {
        let (present, _) = place_of(broker, name)?;
        let (kind, what, path) = match pending.get(name) {
            Some(earlier) if earlier.id() == *to => return None,
            Some(earlier) if present == *to => {
                let path = earlier.path().to_owned();
                (Kind::DiskMoveCancelled, "canceled the move of", path)
            }
            None if present == *to => return None,
            _ => {
                let path = logs
                    .directories()
                    .find(|it| it.id() == *to)?
                    .path()
                    .to_owned();
                (Kind::DiskMoveBegun, "began to move", path)
            }
        };
        let what = format!(
            "{what} logs to {}, because a client requested it",
            path.display()
        );
        let mut event = event(broker, name, kind, &what);
        event.by = Some(by.clone());
        Some((name.clone(), event))
    });
    let mut events: Vec<_> = events.collect();
    events.sort_by_key(|(_, event)| event.kind);
    events
}

/// Records the moves that a round has ended. `before` has the directories of the logs that it has
/// worked on. `failed` has the failures that are already recorded.
pub(super) fn after_round(
    broker: &Broker,
    before: Vec<(TopicPartition, Uuid)>,
    failed: &mut BTreeSet<(TopicPartition, TimestampMs)>,
) {
    for (name, old) in before {
        if let Some((_, path)) = place_of(broker, &name).filter(|(new, _)| *new != old) {
            let what = format!("finished moving logs to {}", path.display());
            let ended = event(broker, &name, Kind::DiskMoveEnded, &what);
            broker.events().record(ended);
        }
    }
    let all = broker.replicas.logs.failed_moves(broker.clock.wall_ms());
    for new in all
        .iter()
        .filter(|it| !failed.contains(&(it.partition.clone(), it.at)))
    {
        let what = format!(
            "aborted the move of logs to another directory: {}",
            new.reason
        );
        let cancelled = event(broker, &new.partition, Kind::DiskMoveCancelled, &what);
        broker.events().record(cancelled);
    }
    *failed = all.into_iter().map(|it| (it.partition, it.at)).collect();
}
