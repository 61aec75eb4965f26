//! Creates the topics of `klamm serve --topic`. A failure does not stop the node, which may have other data.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::warn;

use klamm_base::ApiError;
use klamm_base::concerns::Concern;
use klamm_broker::Broker;

const KIND: &str = "missing-topic";
/// Longest time to delay the ready line for the other nodes. They may be waiting for it.
const FORMING: Duration = Duration::from_secs(20);
const SOON: Duration = Duration::from_millis(100);
const LATER: Duration = Duration::from_secs(3);

/// Returns a sentence for each topic that is still missing.
pub(super) async fn create(broker: &Broker) -> Vec<String> {
    let deadline = Instant::now() + FORMING;
    // Otherwise the first node would lead all partitions, and hold those with one replica.
    while !broker.missing_first_topics().is_empty()
        && is_forming(broker)
        && Instant::now() < deadline
    {
        sleep(SOON).await;
    }
    loop {
        let failed = broker.create_first_topics().await;
        if !failed.iter().any(|(_, error)| error.code.is_retriable()) || Instant::now() >= deadline
        {
            let problems = report(broker, failed);
            problems.iter().for_each(|problem| warn!("{problem}"));
            return problems;
        }
        sleep(SOON).await;
    }
}

fn is_forming(broker: &Broker) -> bool {
    let image = broker.metadata.image();
    let mut nodes = image.brokers().values();
    image.unregistered_nodes() > 0 || nodes.any(|node| node.fenced && node.holds_partitions())
}

pub(super) async fn keep_trying(broker: Arc<Broker>) {
    loop {
        sleep(LATER).await;
        if report(&broker, broker.create_first_topics().await).is_empty() {
            return;
        }
    }
}

fn report(broker: &Broker, failed: Vec<(String, ApiError)>) -> Vec<String> {
    let (mut problems, mut concerns) = (Vec::new(), Vec::new());
    for (name, error) in failed {
        let why = error
            .message
            .map_or_else(|| error.code.to_string(), |why| why.to_string());
        let problem = format!(
            "Node {} cannot create the topic {name}: {}.",
            broker.id,
            why.trim_end_matches('.')
        );
        problems.push(problem.clone());
        let advice = "The node keeps trying. Remove the cause, or correct its option --topic or its variable KAFKA_CREATE_TOPICS.".into();
        concerns.push((name, Concern { problem, advice }));
    }
    broker.concerns().replace(KIND, concerns);
    problems
}
