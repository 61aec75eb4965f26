//! Repairs damaged records from the other replicas.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::Broker;

#[derive(Default)]
pub struct Repair {}

pub async fn run(_broker: Arc<Broker>, _stop: CancellationToken) {}
