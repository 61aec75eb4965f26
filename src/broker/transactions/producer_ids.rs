//! Producer ids, taken one by one from blocks that the controller allocates (KIP-730;
//! `RPCProducerIdManager`).
//!
//! Invariant: an id is never used twice in a cluster, also after crashes. A block is used only
//! after its allocation is committed, and the rest of a block is dropped when the broker stops.

use std::ops::Range;

use kafka_protocol::messages::{AllocateProducerIdsRequest, BrokerId};
use tokio::sync::Mutex;

use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::ids::ProducerId;

/// The unused rest of the current block.
#[derive(Default)]
pub struct ProducerIds {
    /// Locked during the request for a new block, so that only one is requested at a time.
    rest: Mutex<Range<ProducerId>>,
}

impl Broker {
    /// A new producer id. Fails with the retriable COORDINATOR_NOT_AVAILABLE if no block is
    /// available.
    pub async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        let mut rest = self.transactions.producer_ids.rest.lock().await;
        if rest.is_empty() || rest.start < self.metadata.image().shared_producer_ids() {
            // A producer would keep this id in the cluster that this node may be about to join.
            if !self.is_intended_cluster().await {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
            let epoch = self
                .metadata
                .image()
                .broker(self.id)
                .map_or(-1, |b| b.epoch);
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(BrokerId(self.id))
                .with_broker_epoch(epoch);
            let response = self
                .controller
                .allocate_producer_ids(request)
                .await
                .map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
            if response.error_code != 0 {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
            let first = response.producer_id_start.0;
            *rest = first..first + ProducerId::from(response.producer_id_len);
        }
        Ok(rest.next().expect("it was just filled"))
    }
}
