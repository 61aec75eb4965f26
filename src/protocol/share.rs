//! Additions to the messages of share groups (KIP-932): their constants, helpers for their lists of
//! topics, and klamm's own tagged fields.

use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use kafka_protocol::messages::{
    share_acknowledge_request, share_acknowledge_response, share_fetch_request,
    share_fetch_response,
};
use uuid::Uuid;

use super::codec::CodecError;
use super::fields::{ByTopic, Tags, fields};
use super::share_state::{QueueSummary, Unaccepted};

/// The types of acknowledgements. A gap is an offset without a record.
pub const GAP: i8 = 0;
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

/// `share_acquire_mode` of `share.acquire.mode=record_limit`.
pub const RECORD_LIMIT: i8 = 1;

/// A topic in ShareFetch or ShareAcknowledge: an id with an entry for each of some partitions.
pub trait ShareTopic: Sized {
    type Partition: 'static;

    /// Consecutive partitions of the same topic share an entry.
    fn group(partitions: impl IntoIterator<Item = (Uuid, Self::Partition)>) -> Vec<Self>;

    /// All partitions, each with the id of its topic.
    fn each(topics: &[Self]) -> impl Iterator<Item = (Uuid, &Self::Partition)>;
}

macro_rules! share_topics {
    ($($topic:ty: $partition:ty;)*) => {$(
        impl ShareTopic for $topic {
            type Partition = $partition;

            fn group(partitions: impl IntoIterator<Item = (Uuid, $partition)>) -> Vec<Self> {
                let topics = ByTopic::group(partitions).into_iter();
                topics
                    .map(|it| Self::default().with_topic_id(it.topic_id).with_partitions(it.partitions))
                    .collect()
            }

            fn each(topics: &[Self]) -> impl Iterator<Item = (Uuid, &$partition)> {
                topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)))
            }
        }
    )*};
}

share_topics! {
    share_fetch_request::FetchTopic: share_fetch_request::FetchPartition;
    share_fetch_request::ForgottenTopic: i32;
    share_fetch_response::ShareFetchableTopicResponse: share_fetch_response::PartitionData;
    share_acknowledge_request::AcknowledgeTopic: share_acknowledge_request::AcknowledgePartition;
    share_acknowledge_response::ShareAcknowledgeTopicResponse: share_acknowledge_response::PartitionData;
}

fields! {
    /// The offsets below `end` have the records of the topic with this id, because they were restored from it.
    RestoredFrom {
        topic_id: Uuid,
        end: i64,
    }
}

/// The tagged fields that klamm adds to a partition in the DescribeShareGroupOffsets response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueDetails {
    pub queue: Option<Box<QueueSummary>>,
    pub unaccepted: Vec<Unaccepted>,
    pub restored_from: Option<Box<RestoredFrom>>,
}

impl QueueDetails {
    const QUEUE_TAG: i32 = 10_000;
    const UNACCEPTED_TAG: i32 = 10_001;
    const RESTORED_TAG: i32 = 10_002;

    pub fn put_into(&self, partition: &mut DescribeShareGroupOffsetsResponsePartition) {
        let tags = Tags::default()
            .with(Self::QUEUE_TAG, &self.queue, &None)
            .with(Self::UNACCEPTED_TAG, &self.unaccepted, &Vec::new())
            .with(Self::RESTORED_TAG, &self.restored_from, &None);
        partition.unknown_tagged_fields.extend(tags.0);
    }

    /// The details are empty if the broker does not send the fields.
    pub fn of(partition: &DescribeShareGroupOffsetsResponsePartition) -> Result<Self, CodecError> {
        let tags = Tags(partition.unknown_tagged_fields.clone());
        let mut details = Self::default();
        tags.read(Self::QUEUE_TAG, &mut details.queue)?;
        tags.read(Self::UNACCEPTED_TAG, &mut details.unaccepted)?;
        tags.read(Self::RESTORED_TAG, &mut details.restored_from)?;
        Ok(details)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::{Decodable, Encodable};

    use super::*;

    /// Nodes and commands of other releases depend on these bytes.
    #[test]
    fn queue_details_keep_their_tags_and_encoding() {
        let details = QueueDetails {
            queue: Some(Box::new(QueueSummary {
                position: 7,
                ..QueueSummary::default()
            })),
            unaccepted: vec![Unaccepted {
                reason: 1,
                ..Unaccepted::default()
            }],
            restored_from: None,
        };
        let expected = [
            &[2][..],             // two tagged fields
            &[0x90, 0x4e, 40, 1], // tag 10,000, its size, not null
            &7i64.to_be_bytes(),
            &[0; 4 + 8],
            &[0xff],
            &[0; 8 + 8],
            &[0xff, 0],
            &[0x91, 0x4e, 35, 2, 1], // tag 10,001, its size, one element, the reason
            &[0; 4 * 8 + 1],
        ]
        .concat();
        let mut partition = DescribeShareGroupOffsetsResponsePartition::default();
        assert_eq!(
            QueueDetails::of(&partition).unwrap(),
            QueueDetails::default()
        );
        details.put_into(&mut partition);
        let mut bytes = Vec::new();
        partition.encode(&mut bytes, 1).unwrap();
        assert_eq!(bytes[4 + 8 + 4 + 8 + 2 + 1..], expected);
        let read = Decodable::decode(&mut &bytes[..], 1).unwrap();
        assert_eq!(QueueDetails::of(&read).unwrap(), details);
    }
}
