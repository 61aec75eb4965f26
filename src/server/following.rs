//! The follower's end of the connections to leaders.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use klamm_broker::Broker;
use klamm_broker::replication::following;

/// [`following::run`], which this crate thereby compiles for speed (decision 29).
pub fn run(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(following::run(broker, epoch, stop))
}
