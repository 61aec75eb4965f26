//! The first records of a new active controller (`ActivationRecordsGenerator`): its claim, and at
//! the first start of a cluster also the cluster id and features.

use crate::brokers::producer_ids::first_own_producer_id;
use crate::random::Random;
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::balance::{BalanceRecord, BalanceState};
use klamm_base::metadata::features::SUPPORTED;
use klamm_base::metadata::{MetadataImage, MetadataRecord, RecordBatch, uuid64};

/// Feature levels of a new cluster: the highest supported ones.
fn bootstrap_features() -> impl Iterator<Item = (&'static str, i16)> {
    SUPPORTED.iter().map(|f| (f.name, f.max))
}

/// Builds the first batch of a new active controller. `cluster_id` and `first_records` are used only
/// if the cluster does not exist yet.
pub(crate) fn activation_batch(
    image: &MetadataImage,
    controller_id: BrokerId,
    cluster_id: uuid::Uuid,
    wall_ms: TimestampMs,
    first_records: &[MetadataRecord],
) -> RecordBatch {
    let epoch = image.claim_epoch() + 1;
    let mut records = vec![MetadataRecord::ClaimController {
        epoch,
        controller_id,
    }];
    if image.cluster().is_none() {
        records.push(MetadataRecord::ClusterInit {
            cluster_id: uuid64::to_string(cluster_id).into(),
            created_ms: wall_ms,
        });
        records.extend(
            bootstrap_features().map(|(name, level)| MetadataRecord::FeatureLevel {
                name: name.into(),
                level,
            }),
        );
        let balance = BalanceState {
            is_automatic_by_default: true,
            ..BalanceState::default()
        };
        records.push(MetadataRecord::Balance(BalanceRecord::State(
            balance.into(),
        )));
        // Several clusters may be given the same id.
        let mut random = Random::new(cluster_id.as_u128() ^ wall_ms as u128);
        records.extend(first_own_producer_id(random.next_u64()));
        records.extend_from_slice(first_records);
    }
    RecordBatch {
        claim_epoch: epoch,
        seq: 0,
        records,
    }
}
