//! The partitioner of each topic, for records that arrive over HTTP.
//!
//! The node takes the sample with its own rights, so that a key goes to the same partition for every caller.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use klamm_base::ids::TopicId;
use klamm_base::metadata::TopicImage;
use klamm_base::time::Mono;
use klamm_client::Client;
use klamm_client::keys::{Placement, sample};

const LIFETIME: Duration = Duration::from_secs(60);
/// The first producer of a topic without keys may start at any time.
const LIFETIME_WITHOUT_KEYS: Duration = Duration::from_secs(1);
/// An entry stays this long, as the answer for when a new sample fails.
const KEPT: Duration = Duration::from_secs(3600);

pub(crate) struct Partitioners {
    client: Arc<Client>,
    topics: Mutex<HashMap<TopicId, Arc<Entry>>>,
}

struct Entry {
    created: Mono,
    partitions: usize,
    /// Of the entry that this one has replaced.
    previous: Placement,
    found: OnceCell<Placement>,
}

impl Partitioners {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client: Arc::new(client),
            topics: Mutex::default(),
        }
    }

    pub(crate) async fn placement(&self, topic: &TopicImage, now: Mono) -> Placement {
        let count = topic.partitions.len();
        if count == 1 {
            return Placement::default();
        }
        let entry = self.entry(topic.id, count, now);
        let sampling = async || match sample(&self.client, &topic.name, count as i32).await {
            Ok(sample) => Some(sample.placement(count as i32)).filter(|it| it.sampled > 0),
            Err(_) => None,
        };
        *entry
            .found
            .get_or_init(async || sampling().await.unwrap_or(entry.previous))
            .await
    }

    fn entry(&self, id: TopicId, partitions: usize, now: Mono) -> Arc<Entry> {
        let mut topics = self.topics.lock();
        let known = topics.get(&id);
        let lifetime = |it: &Entry| match it.found.get() {
            Some(Placement { sampled: 0, .. }) => LIFETIME_WITHOUT_KEYS,
            _ => LIFETIME,
        };
        if let Some(entry) =
            known.filter(|it| it.partitions == partitions && now.since(it.created) < lifetime(it))
        {
            return entry.clone();
        }
        let previous = known.map(|it| it.found.get().copied().unwrap_or(it.previous));
        if previous.is_none() {
            topics.retain(|_, it| now.since(it.created) < KEPT);
        }
        let entry = Entry {
            created: now,
            partitions,
            previous: previous.unwrap_or_default(),
            found: OnceCell::new(),
        };
        topics.entry(id).insert_entry(Arc::new(entry)).get().clone()
    }
}
