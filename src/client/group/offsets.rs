//! Reads and commits the offsets of a group.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;

use super::group_id;
use super::many::{Groups, PerGroup, Rows, only};
use crate::cluster::{Client, topic_name};
use crate::consumer::Position;
use crate::coordinator::Coordinated;
use crate::leaders::PerPartition;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset, TopicPartition};
use klamm_base::tasks::try_join_all;
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::conditional_commit::{EXPECTED_TAG, expectation};
use klamm_protocol::events::RESET_TAG;

/// The last version with topic names; later ones have only topic ids.
pub(crate) const NAMES: i16 = 9;
/// The last version of OffsetCommit in which the client chooses the retention (KIP-211).
const OWN_RETENTION: i16 = 4;
/// A thousand years. Kafka adds the current time to it, which must not overflow.
const FOREVER_MS: i64 = 1000 * 365 * 24 * 3_600_000;
/// First version of OffsetFetch with a list of groups (KIP-709).
pub(crate) const GROUPS: i16 = 8;

/// A committed offset of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next record that the group will read.
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: String,
}

/// The member that commits. The default is no member, for administration; a group with members
/// rejects such commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub generation: i32,
}

impl Default for Membership {
    fn default() -> Self {
        Self {
            member_id: String::new(),
            instance_id: None,
            generation: -1,
        }
    }
}

/// Why offsets are committed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose<'a> {
    Consuming,
    /// The progress of a command. It does not expire.
    Progress,
    /// The same, unless somebody else has committed meanwhile.
    ExclusiveProgress(&'a BTreeMap<TopicPartition, (Offset, String)>),
    Reset,
}

/// What is committed for one partition. The rows of a request are ordered by partition.
struct Row<'a> {
    partition: &'a TopicPartition,
    position: Position,
    metadata: &'a str,
}

fn without_metadata<P: Copy + Into<Position>>(
    offsets: &BTreeMap<TopicPartition, P>,
) -> Vec<Row<'_>> {
    let rows = offsets.iter().map(|(partition, position)| Row {
        partition,
        position: (*position).into(),
        metadata: "",
    });
    rows.collect()
}

fn with_metadata(offsets: &BTreeMap<TopicPartition, (Offset, String)>) -> Vec<Row<'_>> {
    let rows = offsets.iter().map(|(partition, (offset, metadata))| Row {
        partition,
        position: (*offset).into(),
        metadata,
    });
    rows.collect()
}

impl Client {
    /// Returns all committed offsets of `group`.
    pub fn committed_offsets<'a>(
        &'a self,
        group: &'a str,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError>> {
        Box::pin(async move { only(self.groups().committed_offsets(&[group]).await) })
    }

    /// Commits offsets of a group. Returns the result for each partition.
    pub async fn commit_offsets(
        &self,
        group: &str,
        membership: &Membership,
        offsets: &BTreeMap<TopicPartition, impl Copy + Into<Position>>,
    ) -> Result<PerPartition<()>, ClientError> {
        let rows = without_metadata(offsets);
        self.commit(group, membership, &rows, Purpose::Consuming)
            .await
    }

    /// Sets offsets of a group without members. klamm records that as an event.
    pub async fn reset_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<PerPartition<()>, ClientError> {
        let (no_member, offsets) = (Membership::default(), without_metadata(offsets));
        self.commit(group, &no_member, &offsets, Purpose::Reset)
            .await
    }

    /// Like [`commit_offsets`](Self::commit_offsets), with a text for each offset.
    pub async fn commit_with_metadata(
        &self,
        group: &str,
        membership: &Membership,
        offsets: &BTreeMap<TopicPartition, (Offset, String)>,
    ) -> Result<PerPartition<()>, ClientError> {
        self.commit(
            group,
            membership,
            &with_metadata(offsets),
            Purpose::Consuming,
        )
        .await
    }

    /// Stores the progress of a command as offsets with metadata. They do not expire with
    /// `offsets.retention.minutes`.
    pub async fn commit_progress(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, (Offset, String)>,
    ) -> Result<(), ClientError> {
        self.store_progress(group, offsets, Purpose::Progress).await
    }

    /// Like [`Self::commit_progress`], but fails with INVALID_UPDATE_VERSION unless each partition still has the
    /// `expected` offset and metadata. Only klamm checks that.
    pub async fn replace_progress(
        &self,
        group: &str,
        expected: &BTreeMap<TopicPartition, (Offset, String)>,
        offsets: &BTreeMap<TopicPartition, (Offset, String)>,
    ) -> Result<(), ClientError> {
        let purpose = match self.retrying(|| self.any()).await?.versions().is_klamm() {
            true => Purpose::ExclusiveProgress(expected),
            false => Purpose::Progress,
        };
        self.store_progress(group, offsets, purpose).await
    }

    async fn store_progress(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, (Offset, String)>,
        purpose: Purpose<'_>,
    ) -> Result<(), ClientError> {
        let (outsider, rows) = (Membership::default(), with_metadata(offsets));
        let answers = self.commit(group, &outsider, &rows, purpose).await?;
        answers.into_iter().try_for_each(|(partition, answer)| {
            let subject = || format!("offset of group {group} in {partition}");
            answer.map_err(|code| ClientError::refused(subject(), code))
        })
    }

    async fn commit(
        &self,
        group: &str,
        membership: &Membership,
        rows: &[Row<'_>],
        purpose: Purpose<'_>,
    ) -> Result<PerPartition<()>, ClientError> {
        let (most, retention_ms) = match purpose {
            Purpose::Progress => (OWN_RETENTION, FOREVER_MS),
            // klamm knows the groups of its commands by their names.
            Purpose::Consuming | Purpose::Reset | Purpose::ExclusiveProgress(_) => (NAMES, -1),
        };
        let mut topics = BTreeMap::<&str, Vec<OffsetCommitRequestPartition>>::new();
        for Row {
            partition,
            position,
            metadata,
        } in rows
        {
            let mut row = OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition)
                .with_committed_offset(position.offset)
                .with_committed_leader_epoch(position.epoch)
                .with_committed_metadata(Some(StrBytes::from_string((*metadata).to_owned())));
            if let Purpose::ExclusiveProgress(expected) = purpose {
                let expected = expected
                    .get(*partition)
                    .map(|(offset, metadata)| (*offset, &**metadata));
                row = row.with_unknown_tagged_field(EXPECTED_TAG, expectation(expected));
            }
            topics.entry(&partition.topic).or_default().push(row);
        }
        let topic = |(name, rows): (&&str, &Vec<OffsetCommitRequestPartition>)| {
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(rows.clone())
        };
        let mut request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(membership.generation)
            .with_member_id(StrBytes::from_string(membership.member_id.clone()))
            .with_group_instance_id(membership.instance_id.clone().map(StrBytes::from_string))
            .with_retention_time_ms(retention_ms)
            .with_topics(topics.iter().map(topic).collect());
        if purpose == Purpose::Reset {
            request = request.with_unknown_tagged_field(RESET_TAG, Default::default());
        }
        let check = |response: &kafka_protocol::messages::OffsetCommitResponse| {
            let codes = response
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .filter_map(|p| p.error_code.err());
            match codes.into_iter().find(|code| coordinator_moved(*code)) {
                Some(code) => Err(ClientError::refused(
                    format!("commit of group {group}"),
                    code,
                )),
                None => Ok(()),
            }
        };
        let response = self
            .ask_coordinator(Coordinated::Group(group), most, |_| request.clone(), check)
            .await?;
        let mut rows = PerPartition::new();
        for topic in response.topics {
            for p in topic.partitions {
                rows.insert(
                    TopicPartition::new(&**topic.name, p.partition_index),
                    p.error_code.err().map_or(Ok(()), Err),
                );
            }
        }
        Ok(rows)
    }
}

pub type Committed = BTreeMap<TopicPartition, CommittedOffset>;

impl Groups<'_> {
    pub fn committed_offsets<'a>(
        &'a self,
        groups: &'a [&'a str],
    ) -> BoxFuture<'a, PerGroup<Committed>> {
        Box::pin(self.ask(groups, &fetch_offsets))
    }
}

/// The responses of the two layouts have fields of the same names, in different types.
macro_rules! committed_in {
    ($group:expr, $row:expr) => {{
        let partitions = $row.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let offset = CommittedOffset {
                    offset: it.committed_offset,
                    leader_epoch: it.committed_leader_epoch,
                    metadata: it.metadata.as_deref().unwrap_or_default().to_owned(),
                };
                (
                    TopicPartition::new(&**topic.name, it.partition_index),
                    offset,
                    it.error_code,
                )
            })
        });
        (
            $group.to_string(),
            committed(&$group, $row.error_code, partitions),
        )
    }};
}

fn fetch_offsets<'a>(
    connection: Arc<Connection>,
    groups: Vec<&'a str>,
) -> BoxFuture<'a, Result<Rows<Committed>, ClientError>> {
    Box::pin(async move {
        let version = connection.version_at_most::<OffsetFetchRequest>(NAMES)?;
        if version < GROUPS {
            let request = |group: &&str| {
                OffsetFetchRequest::default()
                    .with_group_id(group_id(group))
                    .with_topics(None)
            };
            let requests = Vec::from_iter(groups.iter().map(request));
            let sending = requests
                .iter()
                .map(|it| connection.send_version(it, version));
            let responses = try_join_all(Vec::from_iter(sending)).await?;
            return Ok(groups
                .iter()
                .zip(responses)
                .map(|(group, it)| committed_in!(group, it))
                .collect());
        }
        let wanted = groups.iter().map(|group| {
            OffsetFetchRequestGroup::default()
                .with_group_id(group_id(group))
                .with_topics(None)
                .with_member_epoch(-1)
        });
        let request = OffsetFetchRequest::default().with_groups(wanted.collect());
        let rows = connection.send_version(&request, version).await?.groups;
        Ok(rows
            .iter()
            .map(|row| committed_in!(row.group_id, row))
            .collect())
    })
}

fn committed(
    group: &str,
    code: i16,
    partitions: impl Iterator<Item = (TopicPartition, CommittedOffset, i16)>,
) -> Result<Committed, ClientError> {
    if let Some(code) = code.err() {
        return Err(ClientError::refused(
            format!("offsets of group {group}"),
            code,
        ));
    }
    let mut all = Committed::new();
    for (partition, offset, code) in partitions {
        if let Some(code) = code.err() {
            return Err(ClientError::refused(
                format!("offset of group {group} in {partition}"),
                code,
            ));
        }
        all.extend((offset.offset >= 0).then_some((partition, offset)));
    }
    Ok(all)
}

/// Whether the request must be sent again to the current coordinator.
pub fn coordinator_moved(code: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        code,
        NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress
    )
}
