//! The part of an erasure that each node does on its own disks.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{Target, remainder};
use crate::Broker;
use klamm_base::tasks::blocking;
use klamm_base::visible::escaped;
use klamm_protocol::trash::{EraseRequest, Remainder};
use klamm_storage::erasure::{self, Cause, EraseError};

/// For a follower that is behind, an open transaction, or a log that is about to be deleted.
const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(100);

/// Something on this node that may still have the data.
struct Obstacle {
    advice: String,
    is_temporary: bool,
}

impl Broker {
    pub(super) async fn erase_here(self: &Arc<Self>, request: EraseRequest) -> Vec<Remainder> {
        let place = format!("node {}", self.id);
        let applied = self
            .metadata
            .wait_until(|image| Some(image.offset()) >= request.local_at);
        if timeout(TIMEOUT, applied).await.is_err() {
            return vec![remainder(
                place,
                "The node has not caught up with the metadata. Repeat this command in a moment.",
            )];
        }
        let target = Arc::new(Target::of(&request));
        let mut deadline = None;
        let obstacles = loop {
            let (broker, target) = (self.clone(), target.clone());
            let obstacles = blocking(move || broker.erase_on_disks(&target)).await;
            let is_late = Instant::now() >= *deadline.get_or_insert(Instant::now() + TIMEOUT);
            if is_late || !obstacles.iter().any(|it| it.is_temporary) {
                break obstacles;
            }
            sleep(PAUSE).await;
        };
        let mut left = Vec::from_iter(obstacles.into_iter().map(|it| remainder(&place, it.advice)));
        left.extend(self.doctor.fetchers.links_of(&target.ids).into_iter().map(
            |(link, address)| {
                let place = format!("the mirror of link {} at {address}", escaped(&link));
                remainder(
                    place,
                    "Run the same command in that cluster. This cluster cannot check it.",
                )
            },
        ));
        let broker = self.clone();
        left.extend(blocking(move || broker.left_in_dead_letters(&target)).await);
        left
    }

    fn erase_on_disks(&self, target: &Target) -> Vec<Obstacle> {
        let now = self.clock.wall_ms();
        let hosted = target
            .existing()
            .and_then(|id| self.replicas.topic_by_id(id));
        let mut obstacles = Vec::new();
        for (number, selection) in target.selections() {
            let Some(partition) = hosted.as_ref().and_then(|it| it.partition(number)) else {
                continue;
            };
            let (cleaner, below) = (&self.cleaner, selection.below);
            let erased = match selection.key {
                _ if partition.is_stuck() => Err(EraseError::Unflushed),
                Some(key) => erasure::erase_key(cleaner, &*partition, key, below, now),
                None => erasure::erase_before(cleaner, &*partition, below, now),
            };
            obstacles.extend(erased.err().map(|error| Obstacle {
                advice: format!(
                    "Partition {} is not erased: {error}. {}",
                    partition.name(),
                    repeat(error.is_temporary())
                ),
                is_temporary: error.is_temporary(),
            }));
        }
        // The next attempt would have to wipe the journal again.
        if obstacles.iter().any(|it| it.is_temporary) {
            return obstacles;
        }
        let live = self.metadata.image().topic(&target.name).map(|it| it.id);
        let remains = self
            .replicas
            .logs
            .erase_remains(&target.name, target.scope(live), now);
        obstacles.extend(remains.into_iter().map(|left| {
            let is_temporary = left.cause.is_temporary();
            let remedy = match left.cause {
                Cause::SetAsideWithOthers
                | Cause::SetAsideOfUnknownTopic
                | Cause::Stray
                | Cause::InterruptedMove => {
                    "Save what you need of it, delete it, and repeat this command."
                }
                _ => repeat(is_temporary),
            };
            let advice = format!("{left}. {remedy}");
            Obstacle {
                advice,
                is_temporary,
            }
        }));
        obstacles
    }
}

fn repeat(is_temporary: bool) -> &'static str {
    match is_temporary {
        true => "Repeat this command in a moment.",
        false => "Repeat this command when `klamm cluster status` shows no problem.",
    }
}
