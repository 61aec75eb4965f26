//! Refuses changes of clients while the disk of the metadata log is full.
//!
//! Invariants:
//! - entries that the cluster needs, for example elections, are never refused, and have reserved
//!   space
//! - changes that help to free space may use half of the reserve

use crate::quorum::{RESERVE, Room};
use crate::runtime::round::Decided;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::{MetadataRecord, RecordBatch};

/// The space for the changes of one round.
pub struct Space(Room);

impl Space {
    pub fn new(room: Room) -> Self {
        Self(room)
    }

    /// Returns the decision, or its refusal if there is no space for its records.
    pub fn admit(&mut self, mut decided: Decided) -> Decided {
        let bytes = size(&mut decided.records);
        let Room { reserved, free } = self.0;
        let may_use_reserve = decided.records.iter().all(helps);
        if free < bytes + RESERVE && !(may_use_reserve && bytes + RESERVE / 2 <= reserved) {
            let message = format!(
                "The disk with the metadata log of the active controller is full: {free} bytes are free. \
                 Free some space, for example by deleting topics, and try again."
            );
            return decided.refused(ApiError::new(ErrorCode::KafkaStorageError, message));
        }
        self.0 = Room {
            reserved: reserved.saturating_sub(bytes),
            free: free.saturating_sub(bytes),
        };
        decided
    }
}

/// Encoded size of the records.
fn size(records: &mut Vec<MetadataRecord>) -> u64 {
    let mut batch = RecordBatch {
        claim_epoch: 0,
        seq: 0,
        records: std::mem::take(records),
    };
    let mut encoded = Vec::new();
    batch.encode(&mut encoded);
    std::mem::swap(records, &mut batch.records);
    encoded.len() as u64
}

/// Whether a change can help to free space: deletions, and settings such as the retention time.
fn helps(record: &MetadataRecord) -> bool {
    use MetadataRecord::*;
    matches!(
        record,
        RemoveTopic { .. }
            | Trash(_)
            | Config { .. }
            | RemoveAccessControlEntry { .. }
            | RemoveDelegationToken { .. }
    )
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use uuid::Uuid;

    use super::*;
    use klamm_base::metadata::{ConfigResource, ResourceType};

    fn topic(name: &str) -> MetadataRecord {
        MetadataRecord::Topic {
            topic_id: Uuid::nil(),
            name: name.into(),
        }
    }

    fn retention() -> MetadataRecord {
        MetadataRecord::Config {
            resource: ConfigResource::new(ResourceType::Topic, "t"),
            key: "retention.ms".into(),
            value: Some("1000".into()),
        }
    }

    /// Returns the number of admitted records and the answer to the client.
    fn admit(space: &mut Space, record: MetadataRecord) -> (usize, Result<(), ApiError>) {
        let answer = Arc::new(Mutex::new(None));
        let told = answer.clone();
        let decided = space.admit(Decided {
            records: vec![record],
            atomic: true,
            reply: Box::new(move |result| *told.lock().unwrap() = Some(result)),
        });
        let records = decided.records.len();
        (decided.reply)(Ok(()));
        let answer = answer.lock().unwrap().take();
        (records, answer.unwrap())
    }

    #[test]
    fn full_disk_refuses_new_topics_and_accepts_what_frees_space() {
        let mut space = Space::new(Room {
            reserved: RESERVE,
            free: RESERVE - 1,
        });
        let (records, answer) = admit(&mut space, topic("t"));
        let error = answer.unwrap_err();
        assert_eq!((records, error.code), (0, ErrorCode::KafkaStorageError));
        assert!(error.message.unwrap().contains("disk"));
        let mut changes = 0;
        while admit(&mut space, retention()).1.is_ok() {
            changes += 1;
        }
        assert!(changes > 100 && space.0.reserved >= RESERVE / 2);
    }

    #[test]
    fn changes_need_as_much_space_as_their_records() {
        let mut space = Space::new(Room {
            reserved: RESERVE,
            free: RESERVE + 1000,
        });
        assert!(admit(&mut space, topic(&"x".repeat(1000))).1.is_err());
        assert_eq!(admit(&mut space, topic(&"x".repeat(600))), (1, Ok(())));
        assert!(admit(&mut space, topic(&"x".repeat(600))).1.is_err());
    }
}
