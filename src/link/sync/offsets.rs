//! Copies the offsets of groups. A round reads them, then the source's end offsets, and commits when the
//! mirrors have reached those. So after the loss of the source, an application may repeat input, but skips
//! none whose output is lost.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::differences::{Difference, Ends, committable, differences, first_behind};
use super::{RoundError, Synchronizer};
use crate::source::{self, Absence};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{TopicId, TopicPartition};
use klamm_base::tasks::join_all;
use klamm_base::time::Mono;
use klamm_client::ClusterMetadata;
use klamm_client::link::groups::{AllOffsets, CopiedOffset, GroupOffsets};
use klamm_client::metadata::Topic;
use klamm_network::connection::{ClientError, kafka_name};
use klamm_protocol::links::{DescribedLink, DescribedMirror, Note, note};

/// The pauses between the looks at the mirrors in one round.
const PAUSES: [Duration; 3] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(150),
];
const COMMITS_AT_ONCE: usize = 100;
/// While the source's offsets stay the same, those here are read this seldom. A group may be deleted here.
const SETTLED: Duration = Duration::from_secs(3);

/// The offsets of a transaction appear some time after its producer has learned of the commit.
const MARKER_DELAY: Duration = Duration::from_secs(60);

/// Offsets of the source that needed no commit here.
pub(super) struct Settled {
    groups: BTreeMap<StrBytes, GroupOffsets>,
    metadata_offset: i64,
    until: Mono,
}

/// Offsets of the source, and its ends just afterwards.
pub(super) struct Snapshot {
    read_at: Mono,
    /// It has all commits that are this much older. `None` if groups may be missing.
    pub margin: Option<Duration>,
    pub differences: Vec<Difference>,
    pub ends: Ends,
}

impl Snapshot {
    /// A later end of the source serves for one that it has not told.
    fn complete_ends(&mut self, later: &Ends) {
        for (id, ends) in &mut self.ends {
            for (end, later) in ends.iter_mut().zip(later.get(id).into_iter().flatten()) {
                *end = end.or(*later);
            }
        }
    }
}

impl Synchronizer {
    /// See [`Snapshot::margin`].
    fn margin_of(&self, theirs: &AllOffsets) -> Option<Duration> {
        let is_stable = theirs.groups.values().all(|it| it.unstable.is_empty());
        let is_complete =
            self.sees_all_groups && theirs.denied.is_empty() && theirs.error.is_none();
        is_complete.then_some(if is_stable {
            Duration::ZERO
        } else {
            MARKER_DELAY
        })
    }

    pub(super) async fn follow_groups(&mut self) -> Result<(), RoundError> {
        let read_at = self.now();
        let theirs = self
            .running
            .client()
            .offsets_of_groups(&self.groups.test())
            .await?;
        // A change of the login's rights looks like that of the groups.
        let count = theirs.groups.len();
        let is_doubtful = if self.sees_all_groups {
            count < self.listed_groups
        } else {
            count > self.listed_groups
        };
        if theirs.error.is_none() {
            if is_doubtful {
                self.take_inventory().await?;
            }
            self.listed_groups = count;
        }
        let metadata_offset = self.image().offset();
        self.settled.take_if(|it| {
            theirs.error.is_some()
                || it.until <= read_at
                || it.metadata_offset != metadata_offset
                || it.groups != theirs.groups
        });
        if self.settled.is_some() {
            self.note_copied(read_at, self.margin_of(&theirs));
            return Ok(());
        }
        let mut snapshot = self.compare(read_at, &theirs).await?;
        let incomplete = theirs.error;
        if snapshot.differences.is_empty() {
            self.settled = snapshot.margin.map(|_| Settled {
                groups: theirs.groups,
                metadata_offset,
                until: read_at + SETTLED,
            });
            self.pending = None;
            self.note_moved(Vec::new());
            return self.copied(&snapshot, incomplete);
        }
        let metadata = self.survey().await?;
        snapshot.ends = self.read_ends(&metadata).await?;
        let (mut described, mut behind) = (DescribedLink::default(), None);
        for pause in PAUSES {
            tokio::time::sleep(pause).await;
            described = self.links.described(&self.running.name).await;
            behind = self.behind(&described, &snapshot);
            if behind.is_none() {
                self.pending = None;
                self.commit(&snapshot, &described).await?;
                return self.copied(&snapshot, incomplete);
            }
        }
        if let Some(older) = &mut self.pending {
            older.complete_ends(&snapshot.ends);
        }
        // With a constant lag, the newest offsets are never ready.
        let is_ready = self
            .pending
            .as_ref()
            .is_some_and(|it| self.behind(&described, it).is_none());
        if let Some(older) = self.pending.take_if(|_| is_ready) {
            self.pending = Some(snapshot);
            self.commit(&older, &described).await?;
            return self.copied(&older, incomplete);
        }
        self.pending.get_or_insert(snapshot);
        self.set_notes(note::OFFSETS_WAIT, behind);
        Ok(())
    }

    pub(super) async fn compare(
        &self,
        read_at: Mono,
        theirs: &AllOffsets,
    ) -> Result<Snapshot, RoundError> {
        let is_known = |name: &str| theirs.groups.contains_key(name.as_bytes());
        let ours = self.links.own.offsets_of_groups(&is_known).await;
        let ours = ours.map_err(|error| RoundError::Own(error.to_string()))?;
        let mut differences = differences(
            &self.image(),
            &self.running.name,
            &theirs.groups,
            &ours.groups,
        );
        let count = differences.len();
        // Nothing protects the progress of a share group here but the comparison with it.
        differences.retain(|it| {
            !it.is_share || ours.error.is_none() || ours.groups.contains_key(&it.group)
        });
        self.report(|report| report.groups = theirs.groups.len());
        Ok(Snapshot {
            read_at,
            margin: self
                .margin_of(theirs)
                .filter(|_| differences.len() == count),
            differences,
            ends: Ends::new(),
        })
    }

    /// Has no entry for a topic that was created again at the source, and an empty one for a promoted topic.
    pub(super) async fn read_ends(&self, metadata: &ClusterMetadata) -> Result<Ends, RoundError> {
        let image = self.image();
        let (mut ends, mut ids, mut topics) = (Ends::new(), Vec::new(), Vec::<&Topic>::new());
        for (topic, mirror) in image.topics_of_link(&self.running.name) {
            match source::original(metadata, &topic.name, mirror) {
                Ok(_) if mirror.is_promoted() => drop(ends.insert(topic.id, Vec::new())),
                Ok(original) => {
                    ids.push(topic.id);
                    topics.push(original);
                }
                Err(absence) if mirror.is_promoted() || absence == Absence::CreatedAgain => {}
                // The login may have lost its right. If the topic is deleted, its partitions stop.
                Err(_) => drop(ends.insert(topic.id, vec![None; topic.partitions.len()])),
            }
        }
        let mut found = source::ends(self.running.client(), &topics).await?;
        let found = topics
            .iter()
            .map(|topic| found.remove(&topic.name).unwrap_or_default());
        ends.extend(ids.into_iter().zip(found));
        Ok(ends)
    }

    fn behind(&self, described: &DescribedLink, snapshot: &Snapshot) -> Option<Note> {
        let broker = &self.links.broker;
        let behind = first_behind(
            &broker.metadata.image(),
            described,
            &snapshot.ends,
            broker.clock.wall_ms(),
        );
        let (topic, reason) = behind.filter(|_| !has_bug(Bug::OffsetsBeforeRecords))?;
        Some(
            Note::new(
                note::OFFSETS_WAIT,
                format!("The offsets of groups wait, because {reason}."),
            )
            .topic(topic),
        )
    }

    fn copied(
        &self,
        snapshot: &Snapshot,
        incomplete: Option<ClientError>,
    ) -> Result<(), RoundError> {
        incomplete.map_or(Ok(()), Err)?;
        self.note_copied(snapshot.read_at, snapshot.margin);
        Ok(())
    }

    fn note_copied(&self, read_at: Mono, margin: Option<Duration>) {
        self.set_notes(note::OFFSETS_WAIT, []);
        let Some(margin) = margin else { return };
        self.report(|report| {
            report.offsets_read_at = read_at;
            if report
                .commits
                .is_none_or(|(at, known)| margin < read_at.since(at) + known)
            {
                report.commits = Some((read_at, margin));
            }
        });
    }

    fn note_moved(&self, notes: Vec<Note>) {
        let (moved, refused): (Vec<Note>, Vec<Note>) = notes
            .into_iter()
            .partition(|it| it.kind == note::GROUP_MOVED);
        self.report(|report| report.moved_groups = Some(moved.len() as i64));
        self.set_notes(note::GROUP_MOVED, moved);
        self.set_notes(note::GROUP_NOT_COPIED, refused);
    }

    /// Tries all groups, also after an error.
    pub(super) async fn commit(
        &self,
        snapshot: &Snapshot,
        described: &DescribedLink,
    ) -> Result<(), RoundError> {
        let mirrors: HashMap<TopicId, &DescribedMirror> = described
            .topics
            .iter()
            .map(|it| (it.topic_id, it))
            .collect();
        let (mut moved, mut failure) = (Vec::new(), None);
        for some in snapshot.differences.chunks(COMMITS_AT_ONCE) {
            let commits = some.iter().map(|difference| {
                self.commit_group(
                    difference,
                    committable(difference, &mirrors, &snapshot.ends),
                    &mirrors,
                )
            });
            for (difference, result) in some.iter().zip(join_all(commits).await) {
                let group = &difference.group;
                match result.or_else(|error| error.code().map(Some).ok_or(error)) {
                    // It has got members a moment ago, or its topic was deleted.
                    Ok(
                        None
                        | Some(
                            ErrorCode::UnknownMemberId
                            | ErrorCode::NonEmptyGroup
                            | ErrorCode::UnknownTopicId,
                        ),
                    ) => {}
                    Ok(Some(code)) if !code.is_retriable() => moved.push(moved_note(group, code)),
                    Ok(Some(code)) => {
                        failure = Some(format!("a commit has failed with {}", kafka_name(code)))
                    }
                    Err(error) => failure = Some(error.to_string()),
                }
            }
        }
        self.note_moved(moved);
        failure.map_or(Ok(()), |why| Err(RoundError::Own(why)))
    }

    async fn commit_group(
        &self,
        difference: &Difference,
        offsets: Vec<CopiedOffset>,
        mirrors: &HashMap<TopicId, &DescribedMirror>,
    ) -> Result<Option<ErrorCode>, ClientError> {
        let own = &self.links.own;
        if offsets.is_empty() {
            return Ok(None);
        }
        if !difference.is_share {
            return own.commit_copied(&difference.group, &offsets).await;
        }
        let starts = offsets.iter().map(|it| {
            (
                TopicPartition::new(&*mirrors[&it.topic_id].name, it.partition),
                it.offset,
            )
        });
        let results = own
            .set_share_offsets(&difference.group, &starts.collect::<BTreeMap<_, _>>())
            .await?;
        Ok(results.into_values().find_map(Result::err))
    }
}

fn moved_note(group: &str, code: ErrorCode) -> Note {
    let (kind, text) = match code {
        ErrorCode::PolicyViolation => (
            note::GROUP_MOVED,
            format!(
                "Group {group} no longer follows the source, because a client has committed here. If you delete the group here, it loses these commits and follows again."
            ),
        ),
        ErrorCode::GroupIdNotFound => (
            note::GROUP_NOT_COPIED,
            format!(
                "Group {group} is not copied, because a group of another type has its name here. If you delete that group, it loses its progress, and the source's group is copied."
            ),
        ),
        other => (
            note::GROUP_NOT_COPIED,
            format!(
                "Group {group} is not copied, because this cluster answers {}.",
                kafka_name(other)
            ),
        ),
    };
    Note::new(kind, text).group(group)
}
