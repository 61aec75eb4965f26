//! Reads the records of pending jobs, to show their keys and to filter them.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::pending::{PendingJob, PendingJobs};
use crate::Client;
use crate::records::hex;
use crate::records::lookup::Lookup;
use crate::search::{SearchError, Selection};
use klamm_base::ids::{Offset, TopicPartition};

const BATCH_BYTES: usize = 32 << 20;
/// Longer keys are cut.
const KEY_BYTES: usize = 256;

impl PendingJobs {
    /// Adds the keys of the listed jobs. With a filter, it keeps and counts only the jobs that pass.
    pub fn read_records<'a>(
        &'a mut self,
        client: Arc<Client>,
        mut filter: Option<&'a mut Selection>,
    ) -> BoxFuture<'a, Result<(), SearchError>> {
        Box::pin(async move {
            let place =
                |job: &PendingJob| (TopicPartition::new(&*job.topic, job.partition), job.offset);
            let jobs = self.unfinished.iter().chain(&self.scheduled);
            let mut keys: BTreeMap<(TopicPartition, Offset), Option<Option<String>>> =
                jobs.map(|it| (place(it), None)).collect();
            let mut lookup = Lookup::new(client, BATCH_BYTES);
            for ((partition, offset), key) in &mut keys {
                let Some(record) = lookup.record(partition, *offset).await? else {
                    continue;
                };
                if let Some(filter) = &mut filter
                    && !(filter.includes_time(record.timestamp)
                        && filter.matches(partition, &record).await?)
                {
                    continue;
                }
                *key = Some(record.key.as_deref().map(shown));
            }
            let unlisted = self.omitted();
            for jobs in [&mut self.unfinished, &mut self.scheduled] {
                jobs.retain_mut(|job| {
                    let found = &keys[&place(job)];
                    job.key = found.clone().flatten();
                    found.is_some() || filter.is_none()
                });
            }
            if filter.is_some() {
                (self.unfinished_count, self.scheduled_count) =
                    (self.unfinished.len() as i64, self.scheduled.len() as i64);
                self.gaps.extend((unlisted > 0).then(|| format!("The filter has not looked at {unlisted} further jobs. Choose fewer partitions to search them.")));
            }
            Ok(())
        })
    }
}

fn shown(key: &[u8]) -> String {
    match hex::as_text(key) {
        Some(text) => text[..text.floor_char_boundary(KEY_BYTES)].to_owned(),
        None => format!("0x{}", hex::encode(&key[..key.len().min(KEY_BYTES / 2)])),
    }
}
