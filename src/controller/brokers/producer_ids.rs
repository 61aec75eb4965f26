//! AllocateProducerIds: v0 (`ProducerIdControlManager`, KIP-730). Brokers get producer ids in
//! blocks and assign the single ids to producers.

use std::ops::Range;

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId,
};

use crate::Controller;
use crate::decision::Decision;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::metadata::{MetadataImage, MetadataRecord};

/// Number of ids in a block (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
const BLOCK_SIZE: i32 = 1_000;
/// A cluster continues to count at a random id in this range, so that its producers differ from those whose
/// records a link copies. JavaScript has exact integers up to twice its end.
const OWN_IDS: Range<i64> = 1 << 40..1 << 52;

/// The record that moves the counter of producer ids into [`OWN_IDS`].
pub(crate) fn first_own_producer_id(random: u64) -> Option<MetadataRecord> {
    let next = OWN_IDS.start + (random % (OWN_IDS.end - OWN_IDS.start) as u64) as i64;
    (!has_bug(Bug::SharedProducerIds)).then_some(MetadataRecord::ProducerIds {
        broker_id: -1,
        broker_epoch: -1,
        next,
    })
}

impl Controller {
    /// Empty unless the cluster still counts from 0.
    pub(crate) fn separate_producer_ids(&mut self, draft: &MetadataImage) -> Vec<MetadataRecord> {
        let below = draft.next_producer_id();
        let raise = first_own_producer_id(self.random.next_u64());
        let raise = raise.filter(|_| below < OWN_IDS.start);
        let shared = MetadataRecord::SharedProducerIds { below };
        raise.map_or_else(Vec::new, |raise| vec![shared, raise])
    }

    pub fn allocate_producer_ids(
        &mut self,
        draft: &MetadataImage,
        request: &AllocateProducerIdsRequest,
    ) -> Decision<AllocateProducerIdsResponse> {
        allocate(draft, request).unwrap_or_else(|error| {
            tracing::warn!(broker = request.broker_id.0, %error, "rejected a request for a block of producer ids");
            Decision::reply(
                AllocateProducerIdsResponse::default().with_error_code(error.code.code()),
            )
        })
    }
}

/// # Errors
/// STALE_BROKER_EPOCH; UNKNOWN_SERVER_ERROR when all 2⁶³ ids have been assigned.
fn allocate(
    draft: &MetadataImage,
    request: &AllocateProducerIdsRequest,
) -> Result<Decision<AllocateProducerIdsResponse>, ApiError> {
    let (broker_id, broker_epoch) = (request.broker_id.0, request.broker_epoch);
    Controller::check_broker_epoch(draft, broker_id, broker_epoch)?;
    let start = draft.next_producer_id();
    let Some(next) = start.checked_add(BLOCK_SIZE.into()) else {
        let message = "Exhausted all producerIds as the next block's end producerId has exceeded the int64 type limit";
        return Err(ApiError::new(ErrorCode::UnknownServerError, message));
    };
    let record = MetadataRecord::ProducerIds {
        broker_id,
        broker_epoch,
        next,
    };
    let response = AllocateProducerIdsResponse::default()
        .with_producer_id_start(ProducerId(start))
        .with_producer_id_len(BLOCK_SIZE);
    Ok(Decision::atomic(vec![record], response))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    #[test]
    fn a_cluster_that_counted_from_zero_moves_to_its_own_ids_once() {
        let (mut controller, mut image) = (World::new(&[1]).controller, MetadataImage::default());
        let counted = MetadataRecord::ProducerIds {
            broker_id: 1,
            broker_epoch: 1,
            next: 3000,
        };
        crate::testing::apply(&mut image, &[counted]);
        let records = controller.convert_metadata(&image).records;
        crate::testing::apply(&mut image, &records);
        assert_eq!(image.shared_producer_ids(), 3000);
        assert!(OWN_IDS.contains(&image.next_producer_id()));
        assert_eq!(controller.separate_producer_ids(&image), []);
    }

    #[test]
    fn blocks_are_consecutive_and_require_the_current_broker_epoch() {
        let mut world = World::new(&[1]);
        let first = world.image.next_producer_id();
        for start in [first, first + 1000, first + 2000] {
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(1.into())
                .with_broker_epoch(world.epoch_of(1));
            let decision = world
                .controller
                .allocate_producer_ids(&world.image, &request);
            let block = world.take(decision);
            assert_eq!(
                (
                    block.error_code,
                    block.producer_id_start.0,
                    block.producer_id_len
                ),
                (0, start, 1000)
            );
        }
        let stale = AllocateProducerIdsRequest::default()
            .with_broker_id(1.into())
            .with_broker_epoch(world.epoch_of(1) - 1);
        let decision = world.controller.allocate_producer_ids(&world.image, &stale);
        assert_eq!(
            decision.response.error_code,
            ErrorCode::StaleBrokerEpoch.code()
        );
        assert!(decision.records.is_empty());
    }

    #[test]
    fn allocation_fails_when_producer_ids_are_exhausted() {
        let mut world = World::new(&[1]);
        world.take(Decision::atomic(
            vec![MetadataRecord::ProducerIds {
                broker_id: 1,
                broker_epoch: 1,
                next: i64::MAX - 999,
            }],
            (),
        ));
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(1.into())
            .with_broker_epoch(world.epoch_of(1));
        let decision = world
            .controller
            .allocate_producer_ids(&world.image, &request);
        assert_eq!(
            decision.response.error_code,
            ErrorCode::UnknownServerError.code()
        );
    }
}
