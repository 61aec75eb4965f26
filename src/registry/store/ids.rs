//! Keeps the highest id of each context in the cluster's metadata, so that no id is given again if the topic
//! loses records.
//!
//! Invariant: a new id is in the metadata before its registration is acknowledged.

use std::time::Duration;

use tokio::time::sleep;

use super::follower::Views;
use klamm_base::ApiError;
use klamm_broker::Broker;
use klamm_protocol::schema_ids::{HighestId, KeepSchemaIdsRequest};

/// The node that has written an id usually stores it within this time.
const DELAY: Duration = Duration::from_secs(1);
/// Most contexts in one request.
const CONTEXTS: usize = 100;

/// Stores those of the ids that the metadata lacks.
pub async fn keep(broker: &Broker, ids: &[(&str, i32)]) -> Result<(), ApiError> {
    for some in ids.chunks(CONTEXTS) {
        let image = broker.metadata.image();
        let lacking = some
            .iter()
            .filter(|it| image.schema_ids().lacks(it.0, it.1));
        let lacking = lacking.map(|&(context, id)| HighestId {
            context: context.to_owned().into(),
            id,
        });
        let request = KeepSchemaIdsRequest {
            broker_id: broker.id,
            ids: lacking.collect(),
        };
        if !request.ids.is_empty() {
            broker.controller.keep_schema_ids(request).await?;
            broker.catch_up().await;
        }
    }
    Ok(())
}

/// Stores the ids that reach the topic in another way: from a mirror, from an earlier release, or from a
/// node that stopped in between. Never returns.
pub async fn keep_all(broker: &Broker, views: &Views) {
    let mut views = views.subscribe();
    // No writer stores the ids of an earlier release, so the first attempt does not wait for one.
    let mut pause = Duration::ZERO;
    loop {
        // Taken before the pause, because the topic can be deleted meanwhile.
        let view = views.borrow_and_update().clone();
        let ids: Vec<_> = view.iter().flat_map(|it| it.state.highest_ids()).collect();
        let mut is_kept = ids.is_empty();
        while !is_kept {
            sleep(std::mem::replace(&mut pause, DELAY)).await;
            is_kept = keep(broker, &ids).await.is_ok();
        }
        let changed = views.changed().await;
        changed.expect("the caller holds the sender");
    }
}
