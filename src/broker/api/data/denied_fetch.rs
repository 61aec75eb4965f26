//! The partitions of a fetch that the client may not read.
//!
//! They are left out while the fetch reads and waits for the others, and get their error in the
//! response. The rights are checked in every request, so a fetch session does not keep them.

use crate::api::session::Session;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_replica::fetch::PartitionFetch;
use klamm_replica::fetch_session::{FetchPartition, FetchPlan, FetchTopic};

/// The denied partitions, with their places in the plan.
#[derive(Default)]
pub struct DeniedFetch(Vec<(usize, FetchPartition)>);

impl DeniedFetch {
    /// Takes the denied partitions out of the plan.
    pub fn take(session: &Session, plan: &mut FetchPlan) -> Self {
        if !session.is_watched() {
            return Self::default();
        }

        // The partitions of a topic usually follow each other.
        let mut last: Option<(FetchTopic, bool)> = None;
        Self::take_if(plan, |topic| match &last {
            Some((same, is_denied)) if same == topic => *is_denied,
            _ => {
                let is_denied = !may_read(session, topic);
                last = Some((topic.clone(), is_denied));
                is_denied
            }
        })
    }

    fn take_if(plan: &mut FetchPlan, mut is_denied: impl FnMut(&FetchTopic) -> bool) -> Self {
        let mut denied = Vec::new();
        let mut place = 0;
        plan.partitions.retain(|partition| {
            let is_denied = is_denied(&partition.topic);
            if is_denied {
                denied.push((place, partition.clone()));
            }
            place += 1;
            !is_denied
        });
        Self(denied)
    }

    /// Puts the denied partitions back into the plan, and their errors into the results.
    pub fn put_back(
        self,
        plan: &mut FetchPlan,
        fetched: Vec<PartitionFetch>,
    ) -> Vec<PartitionFetch> {
        if self.0.is_empty() {
            return fetched;
        }
        let count = self.0.len() + fetched.len();
        let mut denied = self.0.into_iter().peekable();
        let mut allowed = std::mem::take(&mut plan.partitions)
            .into_iter()
            .zip(fetched);
        let merged = (0..count).filter_map(|place| match denied.next_if(|(at, _)| *at == place) {
            Some((_, partition)) => {
                let code = ErrorCode::TopicAuthorizationFailed;
                Some((partition, PartitionFetch::Failed(code)))
            }
            None => allowed.next(),
        });
        let (partitions, fetched) = merged.unzip();
        plan.partitions = partitions;
        fetched
    }
}

pub fn may_read(session: &Session, topic: &FetchTopic) -> bool {
    if !session.is_watched() {
        return true;
    }
    let image = session.broker.metadata.image();
    // The response reports unknown ids.
    let by_id = || image.live_topic(topic.id).map(|found| &*found.name);
    let name = topic.name.as_deref().or_else(by_id);
    name.is_none_or(|name| session.may_use(Read, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::time::Mono;
    use klamm_replica::fetch_session::{FetchSessionCache, SessionRequest};

    fn partition(topic: &str, partition: i32) -> FetchPartition {
        FetchPartition {
            topic: FetchTopic {
                id: Default::default(),
                name: Some(topic.into()),
            },
            partition,
            current_leader_epoch: -1,
            fetch_offset: 0,
            last_fetched_epoch: -1,
            max_bytes: 1,
        }
    }

    #[test]
    fn denied_partitions_return_to_their_places() {
        let asked = [
            ("a", 0),
            ("secret", 0),
            ("secret", 1),
            ("b", 0),
            ("secret", 2),
        ];
        let request = SessionRequest {
            session_id: 0,
            epoch: -1,
            uses_topic_ids: false,
            partitions: asked.map(|(topic, number)| partition(topic, number)).into(),
            forgotten: Vec::new(),
        };
        let mut plan = FetchSessionCache::new(1)
            .plan(Mono::ZERO, request, Default::default())
            .unwrap();
        let named = |plan: &FetchPlan| -> Vec<(String, i32)> {
            let partitions = plan.partitions.iter();
            partitions
                .map(|p| (p.topic.name.as_deref().unwrap().to_owned(), p.partition))
                .collect()
        };
        let before = named(&plan);
        let is_secret = |topic: &FetchTopic| topic.name.as_deref() == Some("secret");
        let denied = DeniedFetch::take_if(&mut plan, is_secret);
        assert_eq!(named(&plan), [("a".to_owned(), 0), ("b".to_owned(), 0)]);
        let code = ErrorCode::NotLeaderOrFollower;
        let read = vec![PartitionFetch::Failed(code), PartitionFetch::Failed(code)];
        let fetched = denied.put_back(&mut plan, read);
        assert_eq!(named(&plan), before);
        let codes = fetched.iter().map(|fetch| match fetch {
            PartitionFetch::Failed(code) => code.code(),
            _ => 0,
        });
        assert_eq!(codes.collect::<Vec<_>>(), [6, 29, 29, 6, 29]);
    }
}
