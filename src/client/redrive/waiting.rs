//! Finds the records that the next redrive of a group needs, so that retention can keep them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::letters::is_sent_back;
use super::{progress_group, sources};
use crate::Client;
use crate::records::lookup::read;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::dead_letter::{has_copy, origin};

/// Most fetches for one group, of up to 1 MiB each.
const FETCHES_MAX: usize = 64;
/// Maximum decompressed size of a batch.
const READ_BYTES: usize = 16 << 20;

/// The first waiting letter in each partition of the dead-letter topic, and the first record in each other
/// partition to which a letter without a copy refers. `None` if there are too many letters to read.
pub async fn needed_offsets(
    client: &Arc<Client>,
    group: &str,
    dead_letter_topic: &str,
) -> Result<Option<BTreeMap<TopicPartition, Offset>>, ClientError> {
    let topic = client.topic(dead_letter_topic, false).await?;
    let (mut needed, mut fetches) = (BTreeMap::<TopicPartition, Offset>::new(), 0);
    for source in sources(client, &topic, &progress_group(group)).await? {
        let mut next = source.progress.next_open(0);
        while next < source.end {
            fetches += 1;
            let fetched = read(client, &source.partition, next, READ_BYTES).await?;
            let Some(fetched) = fetched.filter(|_| fetches <= FETCHES_MAX) else {
                return Ok(None);
            };
            for letter in &fetched.records {
                let is_open = source.progress.next_open(letter.offset) == letter.offset;
                if !is_open || !is_sent_back(letter, group, false) {
                    continue;
                }
                let original = origin(letter).filter(|_| !has_copy(letter));
                for (partition, offset) in original
                    .into_iter()
                    .chain([(source.partition.clone(), letter.offset)])
                {
                    let first = needed.entry(partition).or_insert(offset);
                    *first = offset.min(*first);
                }
            }
            next = source.progress.next_open(fetched.position);
        }
    }
    Ok(Some(needed))
}
