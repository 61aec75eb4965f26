//! Records and images for the tests of all crates.

use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

use super::*;

pub fn broker(id: i32) -> BrokerRegistration {
    BrokerRegistration {
        id,
        epoch: i64::from(id),
        incarnation_id: Uuid::from_u128(9000 + id as u128),
        endpoints: vec![Endpoint {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
        }],
        features: BTreeMap::from([(
            Arc::from(METADATA_VERSION),
            VersionRange { min: 7, max: 30 },
        )]),
        rack: None,
        log_dirs: vec![Uuid::from_u128(500 + id as u128)],
        fenced: false,
        in_controlled_shutdown: false,
        registered_at: -1,
        last_served_epoch: None,
        roles: Roles::Both,
        voting: Voting::Automatic,
    }
}

pub fn claim(epoch: i32) -> RecordBatch {
    RecordBatch {
        claim_epoch: epoch,
        seq: 0,
        records: vec![MetadataRecord::ClaimController {
            epoch,
            controller_id: 1,
        }],
    }
}

pub fn topic(id: u128, name: &str) -> MetadataRecord {
    MetadataRecord::Topic {
        topic_id: Uuid::from_u128(id),
        name: name.into(),
    }
}

pub fn partition(topic_id: u128, partition: i32) -> MetadataRecord {
    let registration = PartitionRegistration::new(
        [1, 2].into(),
        [DIRECTORY_UNASSIGNED; 2].into(),
        [1, 2].into(),
    );
    MetadataRecord::Partition {
        topic_id: Uuid::from_u128(topic_id),
        partition,
        registration,
    }
}

pub fn replay_all(mut image: MetadataImage, history: &[RecordBatch]) -> MetadataImage {
    for batch in history {
        image
            .apply(image.offset() + 1, batch, &mut MetadataDelta::default())
            .unwrap();
    }
    image
}
