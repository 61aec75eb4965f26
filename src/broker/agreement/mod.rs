//! What the nodes of a cluster must agree on: the time, and the defaults of topics.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::Broker;

#[derive(Default)]
pub struct Agreement {}

pub async fn run(_broker: Arc<Broker>, _stop: CancellationToken) {}
