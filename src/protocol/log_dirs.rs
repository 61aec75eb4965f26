//! The tagged fields that klamm adds to the DescribeLogDirs response.

use bytes::Bytes;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult,
};

/// klamm's additional information about a compacted log: how much of it waits for compaction. It is
/// a tagged field of a partition, which other clients ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionLag {
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// The cleaner skips the log because of an error.
    pub uncleanable: bool,
}

impl CompactionLag {
    /// Kafka assigns tags in ascending order, so it will not reach this one.
    const TAG: i32 = 10_000;

    pub fn put_into(self, partition: &mut DescribeLogDirsPartition) {
        let [clean, dirty] = [self.clean_bytes, self.dirty_bytes].map(u64::to_be_bytes);
        let value = [&clean[..], &dirty, &[self.uncleanable.into()]].concat();
        partition
            .unknown_tagged_fields
            .insert(Self::TAG, value.into());
    }

    /// `None` if the log is not compacted, or if the broker does not send the field.
    pub fn of(partition: &DescribeLogDirsPartition) -> Option<Self> {
        let (clean, rest) = partition
            .unknown_tagged_fields
            .get(&Self::TAG)?
            .split_first_chunk()?;
        let (dirty, rest) = rest.split_first_chunk()?;
        let [clean_bytes, dirty_bytes] = [clean, dirty].map(|bytes| u64::from_be_bytes(*bytes));
        Some(Self {
            clean_bytes,
            dirty_bytes,
            uncleanable: *rest.first()? != 0,
        })
    }
}

/// What klamm adds to a log directory in a tagged field: producers are refused, because its disk is
/// full.
pub struct FullDisk;

impl FullDisk {
    const TAG: i32 = 10_000;

    pub fn put_into(self, result: &mut DescribeLogDirsResult) {
        result
            .unknown_tagged_fields
            .insert(Self::TAG, Bytes::from_static(&[1]));
    }

    /// Whether it is there. Other brokers do not tell.
    pub fn is_in(result: &DescribeLogDirsResult) -> bool {
        result.unknown_tagged_fields.contains_key(&Self::TAG)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::DescribeLogDirsResponse;
    use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsTopic;

    use super::*;
    use crate::ApiMessage;

    #[test]
    fn compaction_lag_round_trips_in_flexible_versions() {
        let lag = CompactionLag {
            clean_bytes: 7,
            dirty_bytes: u64::MAX,
            uncleanable: true,
        };
        let mut partition = DescribeLogDirsPartition::default();
        assert_eq!(CompactionLag::of(&partition), None);
        lag.put_into(&mut partition);
        let topic = DescribeLogDirsTopic::default().with_partitions(vec![partition]);
        let response = DescribeLogDirsResponse::default().with_results(vec![
            DescribeLogDirsResult::default().with_topics(vec![topic]),
        ]);
        for version in 1..=5 {
            let mut bytes = bytes::BytesMut::new();
            response.write(&mut bytes, version).unwrap();
            let read = DescribeLogDirsResponse::read(&mut bytes.freeze(), version).unwrap();
            let told = CompactionLag::of(&read.results[0].topics[0].partitions[0]);
            assert_eq!(told, (version >= 2).then_some(lag), "version {version}");
        }
        let mut short = DescribeLogDirsPartition::default();
        short
            .unknown_tagged_fields
            .insert(10_000, vec![0; 16].into());
        assert_eq!(CompactionLag::of(&short), None);
    }
}
