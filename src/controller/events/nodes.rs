//! The events of nodes: joins, starts, stops, fencings and removals. Pure.

use klamm_base::events::{Event, Kind};
use klamm_base::metadata::{MetadataImage, MetadataRecord};

/// `because` continues the sentence.
pub fn event(record: &MetadataRecord, before: &MetadataImage, because: &str) -> Option<Event> {
    let (id, kind, what) = match record {
        MetadataRecord::RegisterBroker(broker) => match before.broker(broker.id) {
            None => (broker.id, Kind::NodeJoined, "joined the cluster".into()),
            Some(known) if known.epoch == broker.epoch => return None,
            Some(_) => (broker.id, Kind::NodeStarted, "started again".into()),
        },
        MetadataRecord::BrokerRegistrationChange {
            broker_id,
            fenced,
            in_controlled_shutdown,
            ..
        } => {
            let was_fenced = before.broker(*broker_id)?.fenced;
            let (kind, what) = match (fenced, in_controlled_shutdown) {
                (Some(true), _) if !was_fenced => {
                    (Kind::NodeFenced, format!("was fenced{because}"))
                }
                (Some(false), _) => (Kind::NodeUnfenced, format!("was unfenced{because}")),
                (None, Some(true)) => (Kind::NodeStopping, "began a controlled shutdown".into()),
                _ => return None,
            };
            (*broker_id, kind, what)
        }
        MetadataRecord::UnregisterBroker { broker_id, .. } => {
            let what = "was removed from the cluster".into();
            (*broker_id, Kind::NodeRemoved, what)
        }
        _ => return None,
    };
    Some(Event::new(kind, format!("Node {id} {what}.")).node(id))
}
