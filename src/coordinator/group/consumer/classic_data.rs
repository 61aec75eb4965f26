//! The subscriptions and assignments that classic consumers exchange. Pure.
//!
//! ```text
//! subscription  version i16 · [topic] · user data? · [1+] owned partitions · [2+] generation i32 · [3+] rack?
//! assignment    version i16 · partitions · user data?
//! partitions    [topic · [partition i32]]
//! ```

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;

use crate::group::record::member::Partition;
use crate::wire::{Reader, put_string};
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;

#[derive(Default)]
pub struct ClassicSubscription {
    pub topics: BTreeSet<StrBytes>,
    pub owned: BTreeSet<Partition>,
    pub rack: Option<StrBytes>,
}

/// `None` if it is malformed.
pub fn read_subscription(bytes: &[u8], metadata: &MetadataImage) -> Option<ClassicSubscription> {
    let (mut reader, mut found) = (Reader::new(bytes), ClassicSubscription::default());
    let version = reader.i16()?;
    for _ in 0..reader.any_array_len()? {
        found.topics.insert(reader.string()?);
    }
    reader.skip_nullable_bytes()?;
    if version >= 1 {
        found.owned = read_partitions(&mut reader, metadata)?;
    }
    if version >= 3 {
        reader.i32()?;
        found.rack = reader.nullable_string()?.filter(|rack| !rack.is_empty());
    }
    Some(found)
}

/// `None` if it is malformed, or has data that only the clients' own assignor understands.
pub fn read_assignment(bytes: &[u8], metadata: &MetadataImage) -> Option<BTreeSet<Partition>> {
    if bytes.is_empty() {
        return Some(BTreeSet::new());
    }
    let mut reader = Reader::new(bytes);
    reader.i16()?;
    let partitions = read_partitions(&mut reader, metadata)?;
    (reader.i32()? <= 0).then_some(partitions)
}

/// The partitions of an assignment with any user data. `None` if it is malformed.
pub fn assigned_partitions(bytes: &[u8], metadata: &MetadataImage) -> Option<BTreeSet<Partition>> {
    if bytes.is_empty() {
        return Some(BTreeSet::new());
    }
    let mut reader = Reader::new(bytes);
    reader.i16()?;
    read_partitions(&mut reader, metadata)
}

/// Leaves out deleted topics.
fn read_partitions(
    reader: &mut Reader<'_>,
    metadata: &MetadataImage,
) -> Option<BTreeSet<Partition>> {
    let mut all = BTreeSet::new();
    for _ in 0..reader.any_array_len()? {
        let topic = metadata.topics().id_of(&reader.string()?);
        for _ in 0..reader.any_array_len()? {
            all.extend(topic.zip(Some(reader.i32()?)));
        }
    }
    Some(all)
}

pub fn write_assignment(
    topics: impl IntoIterator<Item = (TopicId, Vec<i32>)>,
    metadata: &MetadataImage,
) -> Bytes {
    let topics: Vec<_> = topics
        .into_iter()
        .filter_map(|(id, partitions)| Some((metadata.live_topic(id)?, partitions)))
        .collect();
    let mut out = vec![0, 0];
    out.put_i32(topics.len() as i32);
    for (topic, partitions) in topics {
        put_string(&mut out, &topic.name);
        out.put_i32(partitions.len() as i32);
        partitions.into_iter().for_each(|it| out.put_i32(it));
    }
    out.put_i32(-1);
    out.into()
}
