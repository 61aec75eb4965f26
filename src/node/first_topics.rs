//! Creates the topics of `klamm serve --topic`. A failure does not stop the node, which may have other data.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::warn;

use klamm_base::concerns::Concern;
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::Broker;

const KIND: &str = "missing-topic";
/// Longest time to delay the ready line for the other nodes. They may be waiting for it.
const FORMING: Duration = Duration::from_secs(20);
const SOON: Duration = Duration::from_millis(200);
const LATER: Duration = Duration::from_secs(3);

/// Returns a sentence for each topic that is still missing.
pub(super) async fn create(broker: &Broker) -> Vec<String> {
    let deadline = Instant::now() + FORMING;
    loop {
        let image = broker.metadata.image();
        let is_forming =
            image.unregistered_nodes() > 0 || image.brokers().values().any(|it| it.fenced);
        let failed = broker.create_first_topics().await;
        let may_pass = |error: &ApiError| {
            error.code.is_retriable()
                || (is_forming && error.code == ErrorCode::InvalidReplicationFactor)
        };
        if !failed.iter().any(|(_, error)| may_pass(error)) || Instant::now() >= deadline {
            let problems = report(broker, failed);
            problems.iter().for_each(|problem| warn!("{problem}"));
            return problems;
        }
        sleep(SOON).await;
    }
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
