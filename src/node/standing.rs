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

use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::metadata::MetadataImage;
use klamm_base::own_topics;
use klamm_base::topic_name::CLUSTER_METADATA_TOPIC;
use klamm_broker::Broker;
use klamm_controller::balance::Growth;

/// Longest time to ask for the members.
const TIMEOUT: Duration = Duration::from_secs(2);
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
    /// `None` if every partition works without any one node.
    weakness: Option<Weakness>,
}

/// Why the loss of a node may stop partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weakness {
    /// This many topics have too few replicas. Those that grow with the cluster do not count.
    FewReplicas(usize),
    /// Too few nodes hold partitions.
    FewBrokers,
    /// A node does not serve, or a partition has too few replicas in sync.
    Unsettled,
}

impl Weakness {
    fn of(image: &MetadataImage, growth: &Growth<'_>, registry_topic: &str) -> Option<Self> {
        let (mut few, mut is_unsettled) = (0, false);
        for topic in image.topics().iter() {
            let mut partitions = topic.partitions.iter();
            is_unsettled |= partitions.any(|it| it.isr.len() < SAFE_REPLICAS);
            let needs_command =
                !own_topics::is_own(&topic.name, registry_topic) && !growth.makes_safe(topic);
            let mut partitions = topic.partitions.iter();
            few += usize::from(
                needs_command && partitions.any(|it| it.settled_replicas() < SAFE_REPLICAS),
            );
        }
        let brokers = image.brokers().values().filter(|it| it.holds_partitions());
        let has_few_brokers = brokers.count() < SAFE_REPLICAS.min(image.brokers().len());
        if has_few_brokers {
            Some(Self::FewBrokers)
        } else if few > 0 {
            Some(Self::FewReplicas(few))
        } else if is_unsettled || image.brokers().values().any(|it| it.fenced) {
            Some(Self::Unsettled)
        } else {
            None
        }
    }
}

impl Standing {
    /// The standing after a start. The third node waits briefly for its vote, so that the cluster
    /// survives a failure as soon as this node says that it is ready.
    pub(super) async fn settled(broker: &Broker) -> Option<Self> {
        let deadline = Instant::now() + TIMEOUT;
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
        let response = timeout(TIMEOUT, asking).await.ok()?.ok()?;
        let partition = response.topics.first()?.partitions.first()?;
        let (image, config) = (broker.controller.image(), broker.config());
        let growth = Growth::new(&image, &broker.effective.settings(), &config);
        Some(Self {
            nodes: image.brokers().len(),
            weakness: Weakness::of(&image, &growth, &config.http.registry_topic),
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
        let plural = |count: usize, what: &str| match count {
            1 => format!("1 {what}"),
            _ => format!("{count} {what}s"),
        };
        let (nodes, voters) = (plural(self.nodes, "node"), plural(self.voters, "voter"));
        write!(f, "{nodes}, {voters}: ")?;
        let spare_voters = self.voters.saturating_sub(1) / 2;
        let missing = match (spare_voters, self.nodes) {
            (0, 0..=1) => Some("two more nodes"),
            (0, 2) => Some("a third node"),
            (0, _) => return f.write_str("the other nodes become voters when they have caught up"),
            _ => None,
        };
        let raise = format!("'klamm cluster rebalance --raise {SAFE_REPLICAS}'");
        match (missing, self.weakness) {
            (_, Some(Weakness::FewBrokers)) => write!(
                f,
                "fewer than {SAFE_REPLICAS} nodes hold partitions, so topics cannot have {SAFE_REPLICAS} replicas"
            ),
            (Some(nodes), Some(Weakness::FewReplicas(_))) => write!(
                f,
                "add {nodes}, and then replicas for the topics with a chosen replication factor: {raise}"
            ),
            (Some(nodes), _) => write!(f, "add {nodes}, and the cluster survives the loss of one"),
            (None, Some(Weakness::FewReplicas(count))) => write!(
                f,
                "{} {} fewer than {SAFE_REPLICAS} replicas; {raise} adds them",
                plural(count, "topic"),
                if count == 1 { "has" } else { "have" }
            ),
            (None, Some(Weakness::Unsettled)) => f.write_str(
                "not all nodes and replicas are ready; 'klamm cluster status' shows which node may stop",
            ),
            (None, None) if spare_voters == 1 => f.write_str("any one may fail"),
            (None, None) => write!(
                f,
                "any one may fail, and the metadata quorum survives the loss of {spare_voters}"
            ),
        }
    }
}

/// Logs the standing on the active controller when nodes have joined or left.
pub(super) async fn report(broker: Arc<Broker>, stop: CancellationToken) {
    let reporting = async {
        let mut images = broker.controller.images();
        let mut nodes = images.borrow_and_update().brokers().len();
        let mut told: Option<String> = None;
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
                let text = standing.map(|standing| standing.to_string());
                if let Some(text) = text.filter(|text| told.as_ref() != Some(text)) {
                    info!("{text}");
                    told = Some(text);
                }
                let is_settled = |it: Standing| it.weakness != Some(Weakness::Unsettled);
                if standing.is_some_and(|it| it.is_final() && is_settled(it)) {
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
            (3, 1, "3 nodes, 1 voter: the other nodes become voters"),
            (3, 3, "3 nodes, 3 voters: any one may fail"),
            (4, 3, "4 nodes, 3 voters: any one may fail"),
            (
                5,
                5,
                "5 nodes, 5 voters: any one may fail, and the metadata quorum survives the loss of 2",
            ),
        ] {
            let text = Standing {
                nodes,
                voters,
                weakness: None,
            }
            .to_string();
            assert!(text.starts_with(words), "{text}");
        }
    }

    #[test]
    fn standing_promises_nothing_while_a_partition_needs_a_node() {
        for (nodes, voters) in [(2, 1), (3, 3), (5, 5)] {
            let text = |weakness| {
                Standing {
                    nodes,
                    voters,
                    weakness: Some(weakness),
                }
                .to_string()
            };
            for text in [Weakness::FewReplicas(1), Weakness::FewBrokers].map(text) {
                assert!(
                    !text.contains("may fail") && !text.contains("survives"),
                    "{text}"
                );
            }
            assert!(text(Weakness::FewReplicas(1)).contains("--raise 3"));
            assert!(!text(Weakness::Unsettled).contains("may fail"));
        }
    }
}
