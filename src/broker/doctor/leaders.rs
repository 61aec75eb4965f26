//! Asks the leaders of partitions about their logs, with one request for each node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;

use crate::Broker;
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::tasks::join_all;
use klamm_protocol::doctor::{FindUnreadRequest, FindUnreadResponse, LogFacts, WantedPartition};
use klamm_protocol::fields::ByTopic;
use klamm_protocol::peer::{Purpose, VERSION};

/// A scrape must not wait long for a node that hangs.
const TIMEOUT: Duration = Duration::from_secs(2);

/// By topic and partition.
pub type Questions = BTreeMap<TopicId, BTreeMap<i32, Question>>;

#[derive(Default)]
pub struct Question {
    /// The offsets whose next records are wanted. They are sorted when the leader is asked.
    pub offsets: Vec<Offset>,
    pub wants_readers: bool,
    /// The share groups about which the leader should tell.
    pub share_groups: Vec<StrBytes>,
    /// The answer of the leader.
    pub log: Option<LogFacts>,
}

impl Broker {
    /// Leaves out the questions that have an answer.
    pub(crate) async fn ask_leaders(self: &Arc<Self>, questions: &mut Questions) {
        let image = self.metadata.image().clone();
        let mut by_node = BTreeMap::<BrokerId, Vec<_>>::new();
        for (id, partitions) in questions.iter_mut() {
            let topic = image.live_topic(*id);
            for (number, question) in partitions.iter_mut().filter(|(_, it)| it.log.is_none()) {
                let registration = topic.and_then(|it| it.partition(*number));
                let Some(registration) = registration.filter(|it| it.has_leader()) else {
                    continue;
                };
                question.offsets.sort();
                question.offsets.dedup();
                let wanted = WantedPartition {
                    partition: *number,
                    offsets: question.offsets.clone(),
                    wants_readers: question.wants_readers,
                    share_groups: std::mem::take(&mut question.share_groups),
                };
                by_node
                    .entry(registration.leader)
                    .or_default()
                    .push((*id, wanted));
            }
        }
        let asking = by_node.into_iter().map(|(node, wanted)| {
            let topics = ByTopic::group(wanted);
            timeout(TIMEOUT, self.ask_leader(node, FindUnreadRequest { topics }))
        });
        let responses = join_all(asking).await.into_iter().flatten().flatten();
        for topic in responses.flat_map(|it| it.topics) {
            let partitions = questions.entry(topic.topic_id).or_default();
            for log in topic.partitions {
                let question = partitions.entry(log.partition).or_default();
                question.log = Some(log);
            }
        }
    }

    async fn ask_leader(
        self: &Arc<Self>,
        node: BrokerId,
        request: FindUnreadRequest,
    ) -> Option<FindUnreadResponse> {
        if node == self.id {
            return Some(self.find_unread(request).await);
        }
        let connection = self.peers.connection(node, Purpose::Lag).await.ok()?;
        connection.send_version(&request, VERSION).await.ok()
    }
}
