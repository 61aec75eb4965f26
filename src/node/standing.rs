//! How many nodes may fail, in words for the user.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::info;

use klamm_base::topic_name::CLUSTER_METADATA_TOPIC;
use klamm_broker::Broker;

/// Longest time to ask for the members.
const PATIENCE: Duration = Duration::from_secs(2);
/// Members get their vote within this time after they have joined.
const SETTLING: Duration = Duration::from_secs(1);
/// Pause between two questions of a node that waits for its vote.
const RETRY: Duration = Duration::from_millis(20);
const SETTLED_AFTER: usize = 30;

/// The registered nodes, and those that vote in the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub nodes: usize,
    pub voters: usize,
}

impl Standing {
    /// The standing after a start. The third node waits briefly for its vote, so that the cluster
    /// survives a failure as soon as this node says that it is ready.
    pub(super) async fn settled(broker: &Broker) -> Option<Self> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let standing = Self::of(broker).await?;
            if standing.is_final() || Instant::now() >= deadline {
                return Some(standing);
            }
            sleep(RETRY).await;
        }
    }

    /// Asks the active controller for the voters; `None` if it does not answer.
    async fn of(broker: &Broker) -> Option<Self> {
        let topic = TopicData::default()
            .with_topic_name(TopicName(StrBytes::from_static_str(CLUSTER_METADATA_TOPIC)))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let asking = broker.controller.describe_quorum(request);
        let response = timeout(PATIENCE, asking).await.ok()?.ok()?;
        let partition = response.topics.first()?.partitions.first()?;
        Some(Self {
            nodes: broker.controller.image().brokers().len(),
            voters: partition.current_voters.len(),
        })
    }

    /// Whether no other node is about to get a vote.
    fn is_final(self) -> bool {
        self.voters >= 3 || self.nodes < 3
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, voters } = *self;
        let count = |n: usize, what: &str| match n {
            1 => format!("1 {what}"),
            n => format!("{n} {what}s"),
        };
        write!(f, "{}, {}: ", count(nodes, "node"), count(voters, "voter"))?;
        match (voters.saturating_sub(1) / 2, nodes) {
            (0, 0..=1) => {
                f.write_str("add two more nodes, and the cluster survives the loss of any one")
            }
            (0, 2) => f.write_str("add a third node, and the cluster survives the loss of any one"),
            (0, _) => f.write_str("the other nodes get a vote when they have caught up"),
            (1, _) => f.write_str("any one may fail"),
            (some, _) => write!(f, "any {some} may fail"),
        }
    }
}

/// Logs the standing on the active controller when nodes have joined or left.
pub(super) async fn report(broker: Arc<Broker>, stop: CancellationToken) {
    let reporting = async {
        let mut images = broker.controller.images();
        let mut nodes = images.borrow_and_update().brokers().len();
        let mut told = None;
        while images.changed().await.is_ok() {
            let now = images.borrow_and_update().brokers().len();
            if std::mem::replace(&mut nodes, now) == now {
                continue;
            }
            for _ in 0..SETTLED_AFTER {
                if !broker.controller.is_active() {
                    break;
                }
                let standing = Standing::of(&broker).await;
                if let Some(standing) = standing.filter(|new| told != Some(*new)) {
                    info!("{standing}");
                    told = Some(standing);
                }
                if standing.is_some_and(Standing::is_final) {
                    break;
                }
                sleep(SETTLING).await;
            }
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = reporting => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standing_says_what_may_fail_and_what_is_next() {
        for (nodes, voters, words) in [
            (1, 1, "1 node, 1 voter: add two more nodes"),
            (2, 1, "2 nodes, 1 voter: add a third node"),
            (3, 1, "3 nodes, 1 voter: the other nodes get a vote"),
            (3, 3, "3 nodes, 3 voters: any one may fail"),
            (4, 3, "4 nodes, 3 voters: any one may fail"),
            (5, 5, "5 nodes, 5 voters: any 2 may fail"),
        ] {
            let text = Standing { nodes, voters }.to_string();
            assert!(text.starts_with(words), "{text}");
        }
    }
}
