//! Makes a restore point of what the nodes have reported about a cut. Pure.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::changes;
use crate::format::names::Folder;
use crate::format::point::{Behind, Point, Saved};
use crate::format::snapshot::Snapshot;
use klamm_base::config::protection::Protection;
use klamm_base::coordinator_topics::TRANSACTION_STATE;
use klamm_base::ids::{BrokerId, NO_LEADER, Offset, TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::uploads::Uploads;
use klamm_base::metadata::{
    MetadataDelta, MetadataImage, MetadataRecord, PartitionChange, PartitionRegistration,
};
use klamm_base::topic_name::is_trash_name;
use klamm_protocol::backup::{BackupStepResponse, ReportedPartition};

pub struct Assembly {
    /// All records that were acknowledged before this time are below the cut.
    pub time: TimestampMs,
    /// From between the cuts of the groups and of the records.
    image: MetadataImage,
    /// Where the logs of the coordinators ended; `None` unless all have held their commits during the cut.
    pub coordinators: Option<BTreeMap<i32, Offset>>,
    partitions: BTreeMap<Folder, Member>,
}

struct Member {
    name: TopicPartition,
    /// The node that has cut it, and where.
    cut: Option<(BrokerId, Offset)>,
    state: State,
}

#[expect(clippy::large_enum_variant, reason = "nearly all become the large one")]
enum State {
    Waiting,
    Saved {
        uploads: Option<Uploads>,
        saved: Saved,
        /// Objects of it are missing or damaged.
        problem: Option<String>,
    },
    Behind(String),
}

/// The responses to the steps of one cut, and the metadata around it.
pub struct Responses<'a> {
    pub time: TimestampMs,
    pub before: &'a MetadataImage,
    pub during: MetadataImage,
    pub after: &'a MetadataImage,
    pub held: &'a [(BrokerId, BackupStepResponse)],
    /// Only of the nodes that have answered all steps.
    pub released: &'a [(BrokerId, BackupStepResponse)],
}

fn registration(image: &MetadataImage, folder: Folder) -> Option<&PartitionRegistration> {
    let topic = image.topic_by_id(folder.topic_id)?;
    topic.partition(folder.partition).map(|it| &**it)
}

/// The end of each coordinator's log, if its present leader names it in these responses.
pub fn coordinator_ends(
    image: &MetadataImage,
    responses: &[(BrokerId, BackupStepResponse)],
) -> Option<BTreeMap<i32, Offset>> {
    let logs = image.topic(TRANSACTION_STATE).into_iter();
    let ends = logs.flat_map(|it| it.iter()).map(|(number, log)| {
        let (_, response) = responses.iter().find(|(node, _)| *node == log.leader)?;
        let end = response
            .coordinators
            .iter()
            .find(|it| it.partition == number)?;
        Some((number, end.offset))
    });
    ends.collect()
}

impl Assembly {
    /// `is_uploaded` takes the name of a topic.
    pub fn new(responses: Responses<'_>, is_uploaded: impl Fn(&str) -> bool) -> Self {
        let Responses {
            before,
            after,
            released,
            ..
        } = responses;
        let mut cuts = HashMap::new();
        for (node, response) in released {
            cuts.extend(
                response
                    .cut
                    .iter()
                    .map(|it| ((*node, it.topic_id, it.partition), it)),
            );
        }
        let mut partitions = BTreeMap::new();
        for topic in responses
            .during
            .topics()
            .iter_by_id()
            .filter(|it| is_uploaded(&it.name))
        {
            for (partition, _) in topic.iter() {
                let folder = Folder {
                    topic_id: topic.id,
                    partition,
                };
                let now = registration(after, folder);
                let leader = now.map_or(NO_LEADER, |it| it.leader);
                let has_answered = released.iter().any(|(node, _)| *node == leader);
                let found = cuts.get(&(leader, topic.id, partition));
                // A leader that has been replaced without knowing it lacks records.
                let cut = found.filter(|it| Some(it.leader_epoch) == now.map(|it| it.leader_epoch));
                let state = match (cut, found) {
                    (Some(_), _) => State::Waiting,
                    // It is so new that its leader had no log yet.
                    (_, None) if has_answered && registration(before, folder).is_none() => {
                        State::Saved {
                            uploads: None,
                            saved: Saved::default(),
                            problem: None,
                        }
                    }
                    _ if leader == NO_LEADER => State::Behind("it has no leader".into()),
                    _ if has_answered => {
                        State::Behind(format!("node {leader} cannot read its log"))
                    }
                    _ => State::Behind(format!("node {leader} does not answer")),
                };
                let member = Member {
                    name: TopicPartition::new(topic.name.clone(), partition),
                    cut: cut.map(|it| (leader, it.end)),
                    state,
                };
                partitions.insert(folder, member);
            }
        }
        let is_held = coordinator_ends(after, responses.held).is_some();
        let mut assembly = Self {
            time: responses.time,
            image: responses.during,
            coordinators: coordinator_ends(after, released).filter(|_| is_held),
            partitions,
        };
        assembly.follow(after);
        assembly
    }

    /// Whether a cut a moment later may have more: a partition was not cut, although its leader answers.
    pub fn may_improve(&self, image: &MetadataImage, answering: &[BrokerId]) -> bool {
        self.partitions.iter().any(|(folder, member)| {
            matches!(member.state, State::Behind(_))
                && registration(image, *folder).is_some_and(|it| answering.contains(&it.leader))
        })
    }

    pub fn report(&mut self, node: BrokerId, reported: ReportedPartition) {
        let folder = Folder {
            topic_id: reported.topic_id,
            partition: reported.partition,
        };
        let member = self.partitions.get_mut(&folder);
        let Some(member) = member.filter(|it| it.waits_for() == Some(node)) else {
            return;
        };
        member.state = match Saved::decode(&reported.saved) {
            Ok(saved) => State::Saved {
                uploads: reported.uploads,
                saved,
                problem: reported.problem,
            },
            Err(_) => State::Behind(reported.problem.unwrap_or_default()),
        };
    }

    /// Stops waiting for partitions whose leader has changed. A topic that was deleted before its upload is left
    /// out: the previous restore point has it.
    pub fn follow(&mut self, now: &MetadataImage) {
        let mut deleted: Vec<TopicId> = Vec::new();
        for (folder, member) in &mut self.partitions {
            match registration(now, *folder) {
                _ if matches!(member.state, State::Saved { .. }) => {}
                None => deleted.push(folder.topic_id),
                // An unavailable topic may have been deleted to get complete restore points again.
                Some(it) if !it.has_leader() && is_trash_name(&member.name.topic) => {
                    deleted.push(folder.topic_id)
                }
                Some(it) if member.waits_for().is_some_and(|node| node != it.leader) => {
                    member.state = State::Behind("its leader has changed".into());
                }
                Some(_) => {}
            }
        }
        deleted.dedup();
        for topic_id in deleted {
            self.partitions
                .retain(|folder, _| folder.topic_id != topic_id);
            replay(&mut self.image, &MetadataRecord::RemoveTopic { topic_id });
        }
    }

    /// Stops waiting for the partitions of one node, or of all.
    pub fn give_up(&mut self, node: Option<BrokerId>, why: &str) {
        for member in self.partitions.values_mut() {
            if member
                .waits_for()
                .is_some_and(|own| node.is_none_or(|it| it == own))
            {
                member.state = State::Behind(why.to_owned());
            }
        }
    }

    /// The nodes whose uploads have yet to reach the cut.
    pub fn awaited(&self) -> Vec<BrokerId> {
        let mut nodes: Vec<_> = self
            .partitions
            .values()
            .filter_map(Member::waits_for)
            .collect();
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// The partitions that the bucket does not have up to the cut.
    pub fn unsaved(&self) -> impl Iterator<Item = (Folder, &TopicPartition)> {
        let all = self.partitions.iter();
        let unsaved = all.filter(|(_, it)| !matches!(it.state, State::Saved { .. }));
        unsaved.map(|(folder, it)| (*folder, &it.name))
    }

    /// Empty if the restore point is complete.
    pub fn problems(&self) -> Vec<(TopicPartition, String)> {
        let problems = self.partitions.values().filter_map(|member| {
            let problem = match &member.state {
                State::Waiting => "its upload has not ended yet",
                State::Saved { problem, .. } => problem.as_ref()?,
                State::Behind(why) => why,
            };
            Some((member.name.clone(), problem.to_owned()))
        });
        problems.collect()
    }

    /// Whether the `previous` restore point has committed records of an unsaved partition that its manifest may
    /// lack. They must not be missing from a later one.
    pub fn would_lose_a_tail(&self, previous: Option<&Snapshot>) -> bool {
        let point = previous.and_then(|it| it.point.as_ref());
        self.unsaved().any(|(folder, _)| {
            let saved = point.and_then(|it| it.partitions.get(&folder));
            saved.is_some_and(|it| !it.tail.is_empty() && self.manifest_end(folder) < it.end)
        })
    }

    fn manifest_end(&self, folder: Folder) -> Offset {
        let uploads = registration(&self.image, folder).and_then(|it| it.uploads());
        uploads
            .and_then(|it| it.manifest.as_ref())
            .map_or(0, |it| it.end)
    }

    /// No transaction may have committed to an [unsaved](Self::unsaved) partition since the `previous` restore
    /// point. Such a partition has what its manifest had at the cut.
    pub fn finish(self, previous: Option<&Snapshot>, protection: Protection) -> Snapshot {
        let coordinators = self.coordinators.clone();
        let mut point = Point {
            time: self.time,
            partitions: BTreeMap::new(),
            coordinators: coordinators.expect("a cut with commits in progress is no restore point"),
        };
        let (mut image, mut complete_ms) = (self.image.clone(), self.time);
        for (folder, member) in &self.partitions {
            let earlier =
                previous.and_then(|it| Some((it, it.point.as_ref()?.partitions.get(folder)?)));
            let earlier_ms = earlier.map_or(0, |(previous, saved)| {
                saved
                    .behind
                    .map_or(previous.point.as_ref().map_or(0, |it| it.time), |it| {
                        it.complete_ms
                    })
            });
            let mut saved = match &member.state {
                State::Saved {
                    uploads,
                    saved,
                    problem,
                } => {
                    let change = PartitionChange {
                        topic_id: folder.topic_id,
                        partition: folder.partition,
                        uploads: uploads.clone().map(Arc::new),
                        ..PartitionChange::default()
                    };
                    replay(
                        &mut image,
                        &MetadataRecord::PartitionChange(Box::new(change)),
                    );
                    let behind = problem.as_ref().map(|_| Behind {
                        complete_ms: earlier_ms,
                    });
                    Saved {
                        behind,
                        ..saved.clone()
                    }
                }
                State::Waiting | State::Behind(_) => {
                    let own = registration(&self.image, *folder).expect("it is of the image");
                    let manifest = own.uploads().and_then(|it| it.manifest.as_ref());
                    let start = manifest.map_or(0, |it| it.start).max(own.deleted_before);
                    let end = self.manifest_end(*folder).max(start);
                    Saved {
                        start,
                        end,
                        behind: Some(Behind {
                            complete_ms: earlier_ms,
                        }),
                        ..Saved::default()
                    }
                }
            };
            // If all nodes went back to snapshots of their disks, the metadata names an older manifest.
            if let Some(behind) = &mut saved.behind
                && earlier.is_some_and(|(_, earlier)| saved.end < earlier.end)
            {
                behind.complete_ms = 0;
            }
            complete_ms = complete_ms.min(saved.behind.map_or(self.time, |it| it.complete_ms));
            point.partitions.insert(*folder, saved);
        }
        Snapshot {
            complete_ms,
            protection,
            image,
            point: Some(point),
        }
    }
}

impl Member {
    fn waits_for(&self) -> Option<BrokerId> {
        let (node, _) = self.cut?;
        matches!(self.state, State::Waiting).then_some(node)
    }
}

fn replay(image: &mut MetadataImage, record: &MetadataRecord) {
    let replayed = image.replay(record, &mut MetadataDelta::default());
    replayed.expect("the record is about a topic of the image");
}

/// Whether `new` would restore the same as `old`, and keep the same objects.
pub fn is_repetition(old: &Snapshot, new: &Snapshot) -> bool {
    let (Some(old_point), Some(new_point)) = (&old.point, &new.point) else {
        return false;
    };
    let uploads =
        |it: &Snapshot, folder: Folder| registration(&it.image, folder)?.uploads().cloned();
    let all_folders = new.image.topics().iter_by_id().flat_map(|topic| {
        topic.iter().map(|(partition, _)| Folder {
            topic_id: topic.id,
            partition,
        })
    });
    old_point.partitions == new_point.partitions
        && old.protection == new.protection
        && !changes::matter_for_restore(&old.image, &new.image)
        && all_folders
            .into_iter()
            .all(|it| uploads(old, it) == uploads(new, it))
}
