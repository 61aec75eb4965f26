//! The steps of a restore on a leader. Each can be repeated, and fails with a part of a sentence.
//!
//! Invariant: a partition counts as restored only when its in-sync replicas have all its records on their disks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until, timeout};

use super::Step;
use super::batches::{self, Rewriting};
use crate::Tier;
use crate::restore::{Piece, RestoreError, TopicPlan};
use klamm_base::ErrorCode;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, TopicId, TopicPartition};
use klamm_base::metadata::TopicImage;
use klamm_base::metadata::restores::{RestoreOrigin, TopicRestore};
use klamm_base::tasks::blocking;
use klamm_client::Client;
use klamm_client::link::groups::CopiedOffset;
use klamm_coordinator::positions::GroupPosition;
use klamm_network::connection::ClientError;
use klamm_protocol::record::builder::filler;
use klamm_replica::partition::{Acks, MirrorOffsets, OffsetWatch, Partition};
use klamm_replica::waiters::Signal;

const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Two default heartbeats, with which the removed members of groups learn that they must give up their positions.
const MEMBERS_NOTICE: Duration = Duration::from_secs(10);
const PARALLEL_COMMITS: usize = 32;
const NOT_LEADER: &str = "it does not lead the partition, or its log is offline";

pub(super) struct Job {
    pub tier: Arc<Tier>,
    pub topic_id: TopicId,
    pub restore: Arc<TopicRestore>,
    /// Shared by the jobs of the topic.
    pub plan: Arc<OnceCell<TopicPlan>>,
}

impl Job {
    /// Returns the leader epoch in which the step was completed.
    pub async fn run(&self, step: Step) -> Result<LeaderEpoch, String> {
        let plan = || self.plan.get_or_try_init(|| self.read_plan());
        match step {
            Step::Offsets => self
                .commit_offsets(plan().await?)
                .await
                .map(|()| NO_LEADER_EPOCH),
            Step::Partition(number) => {
                let noticed = Instant::now() + MEMBERS_NOTICE;
                let (partition, leader_epoch) = self.led(number)?;
                match self.restore.origin {
                    RestoreOrigin::Bucket => self.download(plan().await?, &partition).await?,
                    _ => self.copy_from_topic(&partition).await?,
                }
                if number == 0 && self.restore.has_members {
                    sleep_until(noticed).await;
                }
                Ok(leader_epoch)
            }
        }
    }

    async fn read_plan(&self) -> Result<TopicPlan, String> {
        let objects = self.tier.objects().map_err(|error| error.to_string())?;
        let image = Arc::clone(&self.tier.broker.metadata.image());
        let plan = TopicPlan::again(objects, &image, &self.restore).await;
        plan.map_err(|error| error.to_string())
    }

    /// The partition, with its present leader epoch.
    fn led(&self, number: i32) -> Result<(Arc<Partition>, LeaderEpoch), &'static str> {
        let broker = &self.tier.broker;
        let image = broker.metadata.image();
        let registration = image
            .topic_by_id(self.topic_id)
            .and_then(|it| it.partition(number));
        let hosted = broker.replicas.topic_by_id(self.topic_id);
        let partition = hosted.and_then(|it| it.partition(number));
        partition
            .zip(registration.map(|it| it.leader_epoch))
            .ok_or(NOT_LEADER)
    }

    /// Appends the committed records of the source, or of the topic that this one has replaced. The open transactions of
    /// that one stay open, because their producers wait for this topic before they end them.
    async fn copy_from_topic(&self, partition: &Arc<Partition>) -> Result<(), String> {
        let (broker, number) = (&self.tier.broker, partition.name().partition);
        let own_end = *self.restore.ends.get(number as usize).ok_or(NOT_LEADER)?;
        let is_copy = self.restore.origin == RestoreOrigin::Copy;
        let (source_id, shift) = match self.restore.appended() {
            Some(replaced) => (replaced, own_end),
            None if is_copy => (self.restore.source_id, 0),
            None => return Ok(()),
        };
        let mut at = offsets_of(partition).await?;
        let mut next = (at.log_end - shift).max(0);
        let end = loop {
            let source = broker.metadata.image().topic_by_id(source_id).cloned();
            let source = source.ok_or("the topic with its records no longer exists")?;
            if number == 0 {
                self.check_other_partitions(&source).await?;
            }
            if source.partition(number).is_none() {
                break 0;
            }
            let read = broker.read_trash(&source, number, next).await;
            let read =
                read.ok_or("the leader of the partition with its records does not answer")?;
            let theirs = &read.partitions[0];
            let (start, end) = match is_copy {
                true => (theirs.local_start, own_end),
                false => (theirs.visible_start, theirs.log_end),
            };
            if next < start {
                next = start;
                continue;
            }
            if next >= end {
                break end;
            }
            if read.records.is_empty() {
                if theirs.high_watermark < end {
                    return Err("too few replicas of the replaced topic are in sync".into());
                }
                // Compaction has removed the last records.
                break end;
            }
            // The stable end of the own log counts only replicated records.
            await_replicas(partition, at).await?;
            let has_open_transaction = offsets_of(partition).await?.stable_end < at.log_end;
            let rewriting = Rewriting {
                offsets: next..end,
                unchanged_from: if has_open_transaction {
                    next
                } else {
                    theirs.stable_end
                },
                shift,
                keeps_producers: !is_copy,
            };
            let rewritten =
                blocking(move || batches::committed(&read.records, &read.aborted, &rewriting))
                    .await;
            let records;
            (records, next) =
                rewritten.map_err(|offset| format!("the batch at offset {offset} is damaged"))?;
            at = self.append(partition, at, records).await?;
        };
        if end > 0 && at.log_end < shift + end {
            at = self
                .append(partition, at, filler(shift + end - 1, 1))
                .await?;
        }
        Ok(await_replicas(partition, at).await?)
    }

    /// An empty topic with more partitions may have got records just before it was replaced.
    async fn check_other_partitions(&self, source: &TopicImage) -> Result<(), String> {
        let own = self.restore.ends.len();
        if self.restore.appended().is_none() || source.partitions.len() <= own {
            return Ok(());
        }
        let all = self.tier.broker.trash_offsets(source).await;
        let all = all.ok_or("a leader of the replaced topic does not answer")?;
        match all[own..].iter().all(|it| it.visible_start == it.log_end) {
            true => Ok(()),
            false => Err("the replaced topic has received records in partitions that this one lacks; delete this topic, and restore both under different names".into()),
        }
    }

    async fn download(&self, plan: &TopicPlan, partition: &Arc<Partition>) -> Result<(), String> {
        let objects = self.tier.objects().map_err(|error| error.to_string())?;
        let planned = plan.partitions.get(partition.name().partition as usize);
        let planned = planned.ok_or("the backup does not have this partition")?;
        let mut at = offsets_of(partition).await?;
        let mut pieces = planned.batches(objects, at.log_end);
        while let Some(piece) = pieces.next().await {
            let Piece {
                records, skipped, ..
            } = piece.map_err(|error| match error {
                RestoreError::Missing { .. } => {
                    format!("{error}; restore the object, or delete the topic and restore it again with --accept-missing")
                }
                error => error.to_string(),
            })?;
            if let Some(path) = skipped {
                self.report_gap(partition, &path);
            }
            self.tier.pace_download(records.len()).await;
            // Followers would otherwise fall behind, and leave the ISR.
            await_replicas(partition, at).await?;
            let translated = blocking(move || batches::translate(&records, at.log_end)).await;
            let records = translated.map_err(|offset| {
                format!("the batch at offset {offset} is damaged in the backup")
            })?;
            at = self.append(partition, at, records).await?;
        }
        if at.log_end < planned.end {
            at = self
                .append(partition, at, filler(planned.end - 1, 1))
                .await?;
        }
        await_replicas(partition, at).await?;
        let stable_end = offsets_of(partition).await?.stable_end;
        if stable_end < at.log_end {
            return Err(format!(
                "the backup has no marker for the transaction at offset {stable_end}"
            ));
        }
        Ok(())
    }

    fn report_gap(&self, partition: &Partition, path: &str) {
        let (broker, name) = (&self.tier.broker, partition.name());
        let (image, mut skipped) = (
            broker.metadata.image(),
            self.tier.topic_restores.skipped.lock(),
        );
        skipped.retain(|id, _| image.topic_by_id(*id).is_some());
        skipped
            .entry(self.topic_id)
            .or_default()
            .insert(path.to_owned());
        drop(skipped);
        let message = format!(
            "The restore has left out the records of {path}, which is missing or damaged. Consumers skip them."
        );
        let event = Event::new(Kind::RecordsSkipped, message).node(broker.id);
        broker
            .events()
            .record(event.partition(&name.topic, name.partition));
    }

    async fn append(
        &self,
        partition: &Arc<Partition>,
        at: MirrorOffsets,
        records: Bytes,
    ) -> Result<MirrorOffsets, String> {
        let (partition, now) = (partition.clone(), self.tier.broker.record_time());
        blocking(move || {
            let appended = partition.append_as_mirror(at.led_since, at.log_end, &records, now);
            appended.map_err(|error| error.to_string())
        })
        .await
    }

    async fn commit_offsets(&self, plan: &TopicPlan) -> Result<(), String> {
        let client = self
            .tier
            .topic_restores
            .client
            .get()
            .ok_or("the node is starting")?;
        let objects = self.tier.objects().map_err(|error| error.to_string())?;
        let found = plan.group_positions(objects).await;
        let mut groups = BTreeMap::<(String, bool), Vec<GroupPosition>>::new();
        for position in found.map_err(|error| error.to_string())? {
            let group = (position.group.clone(), position.is_share);
            groups.entry(group).or_default().push(position);
        }
        let commits = stream::iter(groups).map(|((group, is_share), positions)| async move {
            let result = if is_share {
                self.set_start_offsets(client, &group, positions).await
            } else {
                let offsets = positions.into_iter().map(|position| CopiedOffset {
                    topic_id: self.topic_id,
                    partition: position.partition,
                    offset: position.offset,
                    metadata: position.metadata.into(),
                });
                client
                    .commit_restored(&group, &Vec::from_iter(offsets))
                    .await
            };
            match result.or_else(|error| error.code().map(Some).ok_or(error)) {
                // A client has committed since, or the name now belongs to a group of another type.
                Ok(None | Some(ErrorCode::PolicyViolation | ErrorCode::GroupIdNotFound)) => Ok(()),
                // The status must not name the group to clients that may not see it.
                Ok(Some(code)) => Err(format!("a commit has failed with {code}")),
                Err(_) => Err("the coordinator of a group is not available".to_owned()),
            }
        });
        commits
            .buffer_unordered(PARALLEL_COMMITS)
            .try_collect()
            .await
    }

    async fn set_start_offsets(
        &self,
        client: &Client,
        group: &str,
        positions: Vec<GroupPosition>,
    ) -> Result<Option<ErrorCode>, ClientError> {
        let image = Arc::clone(&self.tier.broker.metadata.image());
        let Some(topic) = image.topic_by_id(self.topic_id) else {
            return Ok(None);
        };
        let starts = positions.iter().map(|position| {
            (
                TopicPartition::new(topic.name.clone(), position.partition),
                position.offset,
            )
        });
        let results = client
            .set_share_offsets(group, &starts.collect::<BTreeMap<_, _>>())
            .await?;
        Ok(results.into_values().find_map(Result::err))
    }
}

async fn offsets_of(partition: &Arc<Partition>) -> Result<MirrorOffsets, &'static str> {
    let partition = partition.clone();
    blocking(move || partition.mirror_offsets())
        .await
        .ok_or(NOT_LEADER)
}

async fn await_replicas(partition: &Arc<Partition>, at: MirrorOffsets) -> Result<(), &'static str> {
    const BEHIND: &str = "too few replicas are in sync";
    let signal = Arc::new(Signal::default());
    let mut watch = OffsetWatch::new(
        partition.clone(),
        Acks::All,
        at.led_since,
        at.log_end,
        &signal,
    );
    let waiting = async {
        while !watch.is_reached()? {
            signal.raised().await;
        }
        Ok(())
    };
    match timeout(REPLICATION_TIMEOUT, waiting).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(ErrorCode::NotEnoughReplicasAfterAppend)) | Err(_) => Err(BEHIND),
        Ok(Err(_)) => Err(NOT_LEADER),
    }
}
