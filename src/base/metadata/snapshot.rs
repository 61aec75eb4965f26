//! Converts an image to records and back. A header holds the few numbers that are in no record.
//!
//! Invariant: loading `SnapshotHeader::of(image)` and `records(image)` returns an equal image,
//! including epochs and offsets. The file format of snapshots is in `quorum`.

use super::delta::MetadataDelta;
use super::image::MetadataImage;
use super::record::MetadataRecord;
use super::replay::ReplayError;
use super::wire::{DecodeError, Reader, Writer};

/// The header of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotHeader {
    pub offset: i64,
    claim_epoch: i32,
    last_seq: u64,
    controller_id: i32,
    next_broker_epoch: i64,
}

impl SnapshotHeader {
    pub fn of(image: &MetadataImage) -> Self {
        Self {
            offset: image.offset,
            claim_epoch: image.claim_epoch,
            last_seq: image.last_seq,
            controller_id: image.controller_id,
            next_broker_epoch: image.next_broker_epoch,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut w = Writer::new(out);
        w.i64(self.offset);
        w.i64(i64::from(self.claim_epoch));
        w.uvarint(self.last_seq);
        w.i64(i64::from(self.controller_id));
        w.i64(self.next_broker_epoch);
        w.tagged(&[]);
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let r = &mut Reader::new(bytes);
        let header = Self {
            offset: r.i64()?,
            claim_epoch: r.i32()?,
            last_seq: r.uvarint()?,
            controller_id: r.i32()?,
            next_broker_epoch: r.i64()?,
        };
        r.tagged(|_, _| Ok(()))?;
        Ok(header)
    }
}

/// Returns the records that recreate `image`, in an order that can be replayed.
pub fn records(image: &MetadataImage) -> impl Iterator<Item = MetadataRecord> {
    let cluster = image.cluster.iter().map(|c| MetadataRecord::ClusterInit {
        cluster_id: c.cluster_id.clone(),
        created_ms: c.created_ms,
    });
    let count = image.awaited_nodes;
    let cluster = cluster.chain((count > 0).then_some(MetadataRecord::AwaitedNodes { count }));
    let features = image
        .features
        .iter()
        .map(|(name, level)| MetadataRecord::FeatureLevel {
            name: name.clone(),
            level: *level,
        });
    let brokers = image
        .brokers
        .values()
        .map(|b| MetadataRecord::RegisterBroker(Box::new((**b).clone())));
    let topics = image.topics.iter_with_trash().flat_map(|topic| {
        let topic_id = topic.id;
        let partitions =
            topic
                .iter()
                .map(move |(partition, registration)| MetadataRecord::Partition {
                    topic_id,
                    partition,
                    registration: (**registration).clone(),
                });
        std::iter::once(MetadataRecord::Topic {
            topic_id,
            name: topic.name.clone(),
        })
        .chain(partitions)
    });
    let configs = image.configs.iter().flat_map(|(resource, map)| {
        map.iter().map(move |(key, value)| MetadataRecord::Config {
            resource: resource.clone(),
            key: key.clone(),
            value: Some(value.clone()),
        })
    });
    let producer_ids = (image.next_producer_id > 0).then_some(MetadataRecord::ProducerIds {
        broker_id: -1,
        broker_epoch: -1,
        next: image.next_producer_id,
    });
    let below = image.shared_producer_ids;
    let shared_ids = (below > 0).then_some(MetadataRecord::SharedProducerIds { below });
    let links = image.links.all().iter().map(|(name, link)| {
        let (name, link) = (name.clone(), Some(link.clone()));
        MetadataRecord::Link { name, link }
    });
    let mirrors = image.links.mirrors().map(|(topic_id, mirror)| {
        let mirror = mirror.clone();
        MetadataRecord::MirrorTopic { topic_id, mirror }
    });
    let restores = image.restores.iter().map(|(topic_id, restore)| {
        let (topic_id, restore) = (*topic_id, restore.clone());
        MetadataRecord::TopicRestore { topic_id, restore }
    });
    let claim = image
        .bucket
        .claim()
        .cloned()
        .map(MetadataRecord::BucketClaim);
    let deleted = image.bucket.deleted_topics().map(|(topic_id, time)| {
        let deleted_ms = Some(time);
        MetadataRecord::DeletedUploads {
            topic_id,
            deleted_ms,
        }
    });
    let restorable = image.bucket.restorable_topics().map(|(topic_id, topic)| {
        let topic = Some(topic.clone());
        MetadataRecord::DeletedTopic { topic_id, topic }
    });
    let schema_ids = image.schema_ids.iter().map(|(context, id)| {
        let context = context.clone();
        MetadataRecord::SchemaId { context, id }
    });
    let acls = image.access.acls().map(|(id, acl)| {
        let acl = acl.clone();
        MetadataRecord::AccessControlEntry { id, acl }
    });
    let credentials = image
        .access
        .credentials()
        .map(
            |(user, mechanism, credential)| MetadataRecord::UserScramCredential {
                user: user.clone(),
                mechanism,
                credential: Some(credential.clone()),
            },
        );
    let quotas = image.access.quotas().flat_map(|(entity, limits)| {
        limits
            .iter()
            .map(move |(key, limit)| MetadataRecord::ClientQuota {
                entity: entity.clone(),
                key: key.clone(),
                limit: Some(*limit),
            })
    });
    let tokens = image
        .access
        .tokens()
        .map(|token| MetadataRecord::DelegationToken(token.clone()));
    let defaults =
        image
            .defaults
            .iter()
            .map(|(directory, defaults)| MetadataRecord::NodeDefaults {
                directory: *directory,
                defaults: Some(defaults.clone()),
            });
    cluster
        .chain(features)
        .chain(brokers)
        .chain(topics)
        .chain(configs)
        .chain(producer_ids)
        .chain(shared_ids)
        .chain(links)
        .chain(mirrors)
        .chain(restores)
        .chain(claim)
        .chain(deleted)
        .chain(restorable)
        .chain(schema_ids)
        .chain(acls)
        .chain(credentials)
        .chain(quotas)
        .chain(tokens)
        .chain(image.balance.records().map(MetadataRecord::Balance))
        .chain(image.trash.records().map(MetadataRecord::Trash))
        .chain(defaults)
}

/// Appends records to `out` until it has at least `enough` bytes. Returns the number of records
/// appended, 0 at the end.
pub fn encode_some(
    records: &mut impl Iterator<Item = MetadataRecord>,
    enough: usize,
    out: &mut Vec<u8>,
) -> u64 {
    let mut count = 0;
    while out.len() < enough {
        let Some(record) = records.next() else { break };
        record.encode(out);
        count += 1;
    }
    count
}

/// Rebuilds an image from a snapshot.
pub struct SnapshotLoader {
    header: SnapshotHeader,
    image: MetadataImage,
    delta: MetadataDelta,
    records: u64,
}

/// Why a snapshot cannot be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

impl SnapshotLoader {
    pub fn new(header: SnapshotHeader) -> Self {
        Self {
            header,
            image: MetadataImage::default(),
            delta: MetadataDelta::default(),
            records: 0,
        }
    }

    /// Replays records written by [`encode_some`].
    pub fn load(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        let mut reader = Reader::new(bytes);
        while !reader.is_empty() {
            self.image
                .replay(&MetadataRecord::decode(&mut reader)?, &mut self.delta)?;
            self.records += 1;
        }
        // The delta is not needed: deltas after a snapshot come from comparing images.
        self.delta = MetadataDelta::default();
        Ok(())
    }

    /// Number of records loaded so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    pub fn finish(self) -> MetadataImage {
        let SnapshotHeader {
            offset,
            claim_epoch,
            last_seq,
            controller_id,
            next_broker_epoch,
        } = self.header;
        MetadataImage {
            offset,
            claim_epoch,
            last_seq,
            controller_id,
            next_broker_epoch,
            ..self.image
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metadata::strategies::any_history;
    use crate::metadata::testing::replay_all;

    fn through_snapshot(image: &MetadataImage) -> MetadataImage {
        let mut header = Vec::new();
        SnapshotHeader::of(image).encode(&mut header);
        let mut loader = SnapshotLoader::new(SnapshotHeader::decode(&header).unwrap());
        let mut records = records(image);
        let mut total = 0;
        loop {
            let mut block = Vec::new();
            let count = encode_some(&mut records, 64, &mut block);
            if count == 0 {
                break;
            }
            total += count;
            loader.load(&block).unwrap();
        }
        assert_eq!(loader.records(), total);
        loader.finish()
    }

    proptest! {
        #[test]
        fn image_from_log_equals_image_from_snapshot_and_tail(history in any_history(), cut in any::<prop::sample::Index>()) {
            let cut = cut.index(history.len() + 1);
            let whole = replay_all(MetadataImage::default(), &history);
            let at_cut = replay_all(MetadataImage::default(), &history[..cut]);
            let restored = through_snapshot(&at_cut);
            prop_assert_eq!(&restored, &at_cut);
            prop_assert_eq!(replay_all(restored, &history[cut..]), whole);
        }

        #[test]
        fn delta_between_images_covers_the_replayed_changes(history in any_history(), cut in any::<prop::sample::Index>()) {
            let cut = cut.index(history.len() + 1);
            let old = replay_all(MetadataImage::default(), &history[..cut]);
            let mut new = old.clone();
            let mut touched = MetadataDelta::default();
            for batch in &history[cut..] {
                new.apply(new.offset() + 1, batch, &mut touched).unwrap();
            }
            let between = MetadataDelta::between(&old, &new);
            for id in between.topics.keys() {
                prop_assert!(touched.topics.contains_key(id));
            }
            prop_assert!(between.brokers.is_subset(&touched.brokers) && between.configs.is_subset(&touched.configs));
            prop_assert!(MetadataDelta::between(&new, &new).is_empty());
        }
    }
}
