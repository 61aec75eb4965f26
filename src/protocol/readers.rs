//! The questions of a leader whose records have expired: which groups still have to read them, and whether the
//! replicas have the disk space to keep them (decision 0079).

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::fields::{ByTopic, api, fields};

fields! {
    FindReadersRequest {
        topics: Vec<ByTopic<i32>>,
    }

    /// The group needs the records from this offset on.
    Reader {
        group: StrBytes,
        offset: i64,
    }

    PartitionReaders {
        partition: i32,
        /// The furthest position of any group, however long it has been idle.
        read_to: i64,
        /// The groups that retention waits for, as far as they are the furthest behind.
        awaited: Vec<Reader>,
    }

    /// A share group whose dead letters are in one of the topics, or may refer to their records.
    AwaitedQueue {
        group: StrBytes,
        dead_letter_topic: StrBytes,
        /// Those of the request that the group reads.
        topics: Vec<Uuid>,
    }

    FindReadersResponse {
        /// The partitions of `__consumer_offsets` whose groups are all known.
        shards: Vec<i32>,
        topics: Vec<ByTopic<PartitionReaders>>,
        queues: Vec<AwaitedQueue>,
    }

    CheckSpaceRequest {
        topics: Vec<ByTopic<i32>>,
    }

    /// A log directory without spare space.
    Shortage {
        missing_bytes: i64,
        /// The partitions of the request that it has.
        topics: Vec<ByTopic<i32>>,
    }

    CheckSpaceResponse {
        shortages: Vec<Shortage>,
    }
}

api!(10_052, 0..=0, FindReadersRequest => FindReadersResponse);
api!(10_053, 0..=0, CheckSpaceRequest => CheckSpaceResponse);
