//! Finds the deleted records that the bucket still has, after a purge.

use futures_util::{StreamExt, TryStreamExt, stream};

use super::RestoreError;
use super::partition::PlannedPartition;
use super::plan::Plan;
use crate::fetch::if_intact;
use crate::format::names::{Kind, Object};
use crate::store::{Objects, StoreError};
use klamm_protocol::backup::PartitionProblem;
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN};

const PARALLEL_PARTITIONS: usize = 32;

impl Plan {
    /// The plan must be of the only restore point.
    pub(crate) async fn deleted_records(
        &self,
        objects: &Objects,
    ) -> Result<Vec<PartitionProblem>, RestoreError> {
        let looks = self.partitions.iter().map(|planned| async move {
            let found = planned.deleted_records(objects).await?;
            Ok::<_, StoreError>(found.map(|problem| PartitionProblem {
                topic: planned.name.topic.to_string(),
                partition: planned.name.partition,
                problem,
            }))
        });
        let found: Vec<_> = stream::iter(Vec::from_iter(looks))
            .buffered(PARALLEL_PARTITIONS)
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }
}

impl PlannedPartition {
    /// As part of a sentence, with the remedy.
    async fn deleted_records(&self, objects: &Objects) -> Result<Option<String>, StoreError> {
        const RESUME: &str = "resume its uploads with remote.log.copy.disable=false, or delete them with remote.storage.enable=false and remote.log.delete.on.disable=true";
        if let Some(object) = self.leftover {
            return Ok(Some(format!(
                "the object store still lists {}",
                self.folder.path(object)
            )));
        }
        let Some(manifest) = &self.manifest else {
            return Ok(None);
        };
        if manifest.is_compacted && !self.is_uploaded {
            return Ok(Some(format!(
                "its backup keeps what compaction has removed; {RESUME}"
            )));
        }
        let Some(entry) = manifest.entries.iter().find(|entry| entry.parts > 0) else {
            return Ok(None);
        };
        if self.start == 0 || entry.start > self.start {
            return Ok(None);
        }
        let path = self.folder.path(Object::new(entry.name, Kind::Part(0)));
        let first = if_intact(
            objects
                .get(path, Some(0..HEADER_LEN as u64))
                .await
                .map_err(Into::into),
        )?;
        let Some(first) = first
            .as_deref()
            .and_then(BatchHeader::parse)
            .filter(|it| it.base_offset < self.start)
        else {
            return Ok(None);
        };
        let (name, base) = (&self.name, first.base_offset);
        let delete = |end| {
            format!(
                "to erase them together with the kept records below offset {end}, run `klamm topic delete-records {}:{} --offset {end}`",
                name.topic, name.partition
            )
        };
        let problem = if !self.is_uploaded {
            format!(
                "the deleted records from offset {base} on are in an upload with kept ones; {RESUME}"
            )
        } else if first.next_offset() > self.start {
            format!(
                "the deleted records from offset {base} on share a batch with kept ones; {}",
                delete(first.next_offset())
            )
        } else {
            format!(
                "the deleted records from offset {base} on are in an upload with kept ones that no disk has; {}",
                delete(entry.end)
            )
        };
        Ok(Some(problem))
    }
}
