//! Which replica serves a consumer (KIP-392; decision 0034). Pure.
//!
//! The leader sends a consumer to an in-sync follower in its rack. The follower sends it back if it
//! cannot serve it. The leader does not know all reasons for that, nor whether the consumer reaches the
//! follower. So it serves a consumer that has come back for a while, and no consumer circles between
//! the two without records.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;

/// How long the leader serves a consumer that has come back.
const STAY: Duration = Duration::from_secs(30);
/// A connection with this many redirects forgets the old ones.
const MANY: usize = 1024;

/// What a fetch of a consumer may do besides reading at the leader.
pub struct Route {
    pub image: Arc<MetadataImage>,
    /// This broker.
    pub broker_id: BrokerId,
    /// This broker has lost the other nodes, so it may be out of sync without knowing it.
    pub is_isolated: bool,
    /// Set if a leader may send the consumer to a follower.
    pub consumer: Option<RemoteConsumer>,
}

/// A consumer in another rack than this broker.
pub struct RemoteConsumer {
    pub rack: Box<str>,
    pub listener: Arc<str>,
    /// Those of its connection.
    pub redirects: Arc<Mutex<Redirects>>,
    pub now: Mono,
}

impl Route {
    /// Whether this broker may serve the consumer as an in-sync follower.
    pub(super) fn permits_follower(&self, topic: TopicId, number: i32) -> bool {
        !self.is_isolated && self.stays(self.broker_id, topic, number)
    }

    /// The follower to send the consumer to. `followers` are in sync and have `offset`.
    pub(super) fn choose(
        &self,
        (topic, number): (TopicId, i32),
        offset: Offset,
        mut followers: impl Iterator<Item = BrokerId>,
    ) -> Option<BrokerId> {
        let consumer = self.consumer.as_ref()?;
        let is_near = |id: BrokerId| {
            self.image.broker(id).is_some_and(|broker| {
                broker.rack.as_deref() == Some(&*consumer.rack)
                    && broker.is_active()
                    && broker.endpoint(&consumer.listener).is_some()
            })
        };
        let chosen = followers.find(|id| is_near(*id) && self.stays(*id, topic, number))?;
        let mut redirects = consumer.redirects.lock();
        (!redirects.keeps((topic, number), offset, consumer.now)).then_some(chosen)
    }

    /// Whether no reassignment removes the replica of this broker.
    fn stays(&self, id: BrokerId, topic: TopicId, number: i32) -> bool {
        let topic = self.image.topic_by_id(topic);
        let partition = topic.and_then(|topic| topic.partition(number));
        partition.is_some_and(|partition| !partition.removing().contains(&id))
    }
}

/// The partitions for which a leader has sent the consumer of one connection to a follower.
#[derive(Debug, Default)]
pub struct Redirects(HashMap<(TopicId, i32), (Mono, Redirect)>);

#[derive(Clone, Copy, Debug)]
enum Redirect {
    /// The consumer was at this offset.
    Sent(Offset),
    CameBack,
}

impl Redirects {
    /// Records that a response names a follower.
    pub fn sent(&mut self, partition: (TopicId, i32), offset: Offset, now: Mono) {
        if self.0.len() >= MANY && self.0.len() == self.0.capacity() {
            self.0.retain(|_, (at, _)| now.since(*at) < STAY);
        }
        self.0.insert(partition, (now, Redirect::Sent(offset)));
    }

    /// Whether the leader serves a fetch at `offset` itself. Clients also come back every few minutes
    /// to ask for the best replica. They have made progress then, or the partition is idle.
    fn keeps(&mut self, partition: (TopicId, i32), offset: Offset, now: Mono) -> bool {
        let Some(entry) = self.0.get_mut(&partition) else {
            return false;
        };
        let is_recent = now.since(entry.0) < STAY;
        match entry.1 {
            Redirect::Sent(sent_at) if is_recent || sent_at == offset => {
                *entry = (now, Redirect::CameBack);
                true
            }
            Redirect::Sent(_) => false,
            Redirect::CameBack => is_recent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_keeps_a_consumer_that_returns_soon_or_without_progress() {
        let (partition, at) = ((TopicId::nil(), 0), |s: u64| Mono::from_millis(s * 1000));
        // The second and the offset of the return, and whether the consumer stays.
        for (second, offset, stays) in [(1, 9, true), (300, 5, true), (300, 9, false)] {
            let mut redirects = Redirects::default();
            assert!(!redirects.keeps(partition, 5, at(0)));
            redirects.sent(partition, 5, at(0));
            assert_eq!(redirects.keeps(partition, offset, at(second)), stays);
            assert_eq!(redirects.keeps(partition, 20, at(second + 29)), stays);
            assert!(!redirects.keeps(partition, 20, at(second + 30)));
        }
    }
}
