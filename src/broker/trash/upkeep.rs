//! Empties the trash: each node for its own disks, and the controller's node of what has expired or has no records.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::Broker;
use crate::upkeep::periodic::delete_old_segments;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::blocking;

use klamm_protocol::trash::{Cause, DescribeTrashRequest, EmptyTrashRequest, TrashItem};

const STEP: Duration = Duration::from_secs(1);
/// The longest time between two looks for what has expired.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);

/// Does nothing while the trash is empty.
pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let rounds = async {
        let (mut with_records, mut last_expiry) = (HashSet::new(), Instant::now());
        loop {
            broker
                .metadata
                .wait_until(|image| !image.trash().is_empty())
                .await;
            sleep(STEP).await;
            make_room(&broker).await;
            if broker.metadata.image().controller_id() != broker.id {
                continue;
            }
            remove_empty_topics(&broker, &mut with_records).await;
            if last_expiry.elapsed()
                >= EXPIRY_INTERVAL.min(Duration::from_millis(
                    broker.trash_retention_ms() as u64 / 4,
                ))
            {
                last_expiry = Instant::now();
                expire(&broker).await;
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

async fn make_room(broker: &Arc<Broker>) {
    let own = broker.clone();
    let items = blocking(move || own.trash_to_give_up()).await;
    if remove(broker, Cause::Space, items).await {
        // A follower deletes segments when it has heard of the leader's new log start offset.
        sleep(STEP / 2).await;
        let own = broker.clone();
        blocking(move || delete_old_segments(&own)).await;
    }
}

/// The controller knows no sizes, so empty topics pass through the trash. `with_records` has the deletions that
/// need no second look.
async fn remove_empty_topics(
    broker: &Arc<Broker>,
    with_records: &mut HashSet<(TopicId, TimestampMs)>,
) {
    let image = broker.metadata.image().clone();
    with_records.retain(|(id, _)| image.trash().renaming(*id).is_some());
    if image
        .trashed_topics()
        .all(|(topic, deleted)| with_records.contains(&(topic.id, deleted.since_ms)))
    {
        return;
    }
    let mut empty = Vec::new();
    for entry in broker
        .describe_trash(DescribeTrashRequest::default())
        .await
        .entries
        .into_iter()
        .filter(|it| it.is_whole)
    {
        let (topic_id, up_to_ms) = (entry.topic_id, entry.deleted_ms);
        if entry.offsets > 0 {
            with_records.insert((topic_id, up_to_ms));
        } else if entry.counted_partitions == entry.partitions {
            empty.push(TrashItem { topic_id, up_to_ms });
        }
    }
    remove(broker, Cause::Empty, empty).await;
}

async fn expire(broker: &Arc<Broker>) {
    let up_to_ms = broker
        .deletion_time()
        .map(|now| now.saturating_sub(broker.trash_retention_ms()));
    if oldest_time(&broker.metadata.image()).is_some_and(|oldest| Some(oldest) <= up_to_ms) {
        let request = EmptyTrashRequest {
            up_to_ms,
            ..EmptyTrashRequest::default()
        };
        send(broker, Cause::Expired, request).await;
    }
}

fn oldest_time(image: &MetadataImage) -> Option<TimestampMs> {
    let trash = image.trash();
    let trims = trash.trimmed_partitions().filter_map(|(id, number)| {
        Some(
            image
                .live_topic(id)?
                .partition(number)?
                .trims()
                .first()?
                .time,
        )
    });
    let topics = trash.renamings().map(|(_, it)| it.since_ms);
    let retentions = trash.former_retentions().map(|(_, it)| it.until_ms);
    trims.chain(topics).chain(retentions).min()
}

/// Returns whether the controller has removed any.
async fn remove(broker: &Broker, cause: Cause, items: Vec<TrashItem>) -> bool {
    let request = EmptyTrashRequest {
        items,
        ..EmptyTrashRequest::default()
    };
    !request.items.is_empty() && send(broker, cause, request).await
}

/// The next round repeats a request that has failed.
async fn send(broker: &Broker, cause: Cause, request: EmptyTrashRequest) -> bool {
    let emptied = broker.empty_trash(cause, request).await;
    emptied
        .inspect_err(|error| debug!(?cause, ?error, "cannot empty the trash; retrying"))
        .is_ok()
}
