//! Asks the other replicas of compacted partitions how far they have come. Compaction keeps the
//! tombstones and markers that one of them lacks.
//!
//! Leaders and followers ask alike, because each compacts its own log. Only logs with a new sealed
//! segment ask, so idle partitions cause no requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::replicas::{ask, offset_in};
use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::tasks::join_all;
use klamm_protocol::repair::ReadReplicaRequest;
use klamm_replica::partition::{Partition, PurgeQuestion};

/// Bounds for the interval, which is `log.cleaner.backoff.ms` otherwise.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
const LONGEST_INTERVAL: Duration = Duration::from_secs(3);

pub(super) async fn run(broker: &Broker) {
    loop {
        round(broker).await;
        let interval = Duration::from_millis(broker.config().cleaner.backoff_ms.max(0) as u64);
        tokio::time::sleep(interval.clamp(SHORTEST_INTERVAL, LONGEST_INTERVAL)).await;
    }
}

async fn round(broker: &Broker) {
    let topics = broker.replicas.topics().into_iter();
    let compacted = topics.filter(|topic| topic.config().cleanup_compact);
    let questions: Vec<(Arc<Partition>, PurgeQuestion)> = compacted
        .flat_map(|topic| topic.partitions())
        .flatten()
        .filter_map(|partition| partition.purge_question().map(|it| (partition, it)))
        .collect();
    // The questions for each node, by their index.
    let mut asked: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
    for (index, (_, question)) in questions.iter().enumerate() {
        for node in &question.others {
            asked.entry(*node).or_default().push(index);
        }
    }
    let requests = asked.iter().map(|(node, indexes)| {
        let progress = indexes.iter().map(|at| offset_in(&questions[*at].0, 0));
        let request = ReadReplicaRequest {
            progress: progress.collect(),
            ..ReadReplicaRequest::default()
        };
        let node = *node;
        async move { ask(broker, node, &request).await }
    });
    let requests: Vec<_> = requests.collect();
    let responses = join_all(requests).await;
    // Negative while a replica has not answered.
    let mut lowest = vec![Offset::MAX; questions.len()];
    let mut concerns = Vec::new();
    for ((node, indexes), response) in asked.iter().zip(responses) {
        let stored_to = response.map(|it| it.stored_to).unwrap_or_default();
        let mut overdue = Vec::new();
        for (n, at) in indexes.iter().enumerate() {
            let stored_to = stored_to.get(n).copied().unwrap_or(-1);
            lowest[*at] = lowest[*at].min(stored_to);
            if stored_to < 0 && questions[*at].1.is_overdue {
                overdue.push(&*questions[*at].0);
            }
        }
        if !overdue.is_empty() {
            concerns.push((node.to_string(), concern(broker.id, *node, &overdue)));
        }
    }
    for ((partition, question), lowest) in questions.iter().zip(lowest) {
        if lowest >= 0 {
            partition.set_stored_by_all(&question.others, lowest);
        }
    }
    broker.concerns().replace("tombstones-kept", concerns);
}

fn concern(own: BrokerId, absent: BrokerId, partitions: &[&Partition]) -> Concern {
    let what = match partitions {
        [only] => only.name().to_string(),
        all => format!("{} partitions, including {},", all.len(), all[0].name()),
    };
    Concern {
        problem: format!(
            "Node {own} keeps tombstones and transaction markers of {what} longer than delete.retention.ms, because node {absent} may not have them."
        ),
        advice: format!(
            "Start node {absent}. If it is permanently lost, run `klamm cluster remove {absent}`."
        ),
    }
}
