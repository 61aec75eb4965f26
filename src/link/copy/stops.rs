//! Stores the stops whose cause can vanish at the source. The next leader would otherwise continue, and keep
//! deleted keys, or delete the only copy of lost records.

use std::collections::BTreeMap;

use tokio::time::timeout;

use super::Copier;
use crate::OWN_TIMEOUT;
use klamm_base::ids::TopicId;
use klamm_base::metadata::links::StoredStop;
use klamm_base::time::Mono;
use klamm_protocol::links::{Action, ChangeLinksRequest, MirrorChange, PartitionStop};

const TOPICS_AT_ONCE: usize = 1_000;

impl Copier {
    /// The next tick repeats what has failed.
    pub(super) fn store_stops(&mut self, now: Mono) {
        let (stops, broker) = (self.unstored_stops(now), self.links.broker.clone());
        if stops.is_empty() || self.is_storing_stops {
            return;
        }
        let topics = stops
            .into_iter()
            .take(TOPICS_AT_ONCE)
            .map(|(topic_id, stops)| MirrorChange {
                topic_id,
                stops,
                ..MirrorChange::default()
            });
        let request = ChangeLinksRequest {
            action: Action::StoreStops as i8,
            name: self.running.name.to_string(),
            topics: topics.collect(),
            ..ChangeLinksRequest::default()
        };
        self.is_storing_stops = true;
        let storing = async move {
            drop(timeout(OWN_TIMEOUT, broker.controller.change_links(request)).await)
        };
        self.request(storing, |copier, ()| copier.is_storing_stops = false);
    }

    fn unstored_stops(&self, now: Mono) -> BTreeMap<TopicId, Vec<PartitionStop>> {
        let image = self.links.broker.metadata.image();
        let mut stops: BTreeMap<TopicId, Vec<PartitionStop>> = BTreeMap::new();
        for led in self.led.values().filter(|led| led.trouble.is_stopped(now)) {
            let log = led.log.as_ref().filter(|_| led.trouble.is_suspect());
            let found = StoredStop {
                diverged_at: log.map_or(0, |log| log.cursor.end),
                missed_tombstones: led.earlier_stop.missed_tombstones,
            };
            let partition = led.name.partition;
            let stored = image
                .links()
                .mirror(led.topic_id)
                .map(|it| it.stop_of(partition));
            if stored.is_some_and(|stored| stored.and(found) != stored) {
                stops.entry(led.topic_id).or_default().push(PartitionStop {
                    partition,
                    diverged_at: found.diverged_at,
                    missed_tombstones: found.missed_tombstones,
                });
            }
        }
        stops
    }
}
