//! Decides what a recovery makes of the metadata. Pure.
//!
//! All brokers are fenced, and no partition has a leader. The controller then elects the best of the
//! remaining logs, as after a power failure of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::error::{RecoveryError, refused};
use super::node::StoppedNode;
use super::replicas::FoundLog;
use super::report::{LogReport, NodeReport, Outcome, PartitionReport, Report};
use crate::balance_notes::note_goal;
use crate::quorum::elections::is_majority;
use crate::quorum::history::next_generation;
use crate::quorum::log::format::next_index;
use crate::quorum::raft::{
    LogId, Membership, StoredMembership, Vote, VoterKey, VoterNode, entry_id, sole_voter,
};
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER, TopicPartition};
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_base::metadata::snapshot::{self, LoadError, SnapshotHeader, SnapshotLoader};
use klamm_base::metadata::{
    BrokerRegistration, DIRECTORY_LOST, DIRECTORY_UNASSIGNED, ELIGIBLE_LEADER_REPLICAS_VERSION,
    MetadataDelta, MetadataImage, MetadataRecord, PartitionRegistration, Replicas, TopicImage,
    uuid64,
};

// The cluster may have continued without the given nodes. Numbers that it may have used are skipped.
const SKIPPED_OFFSETS: u64 = 1_000_000;
const SKIPPED_LEADER_EPOCHS: LeaderEpoch = 10_000;
const SKIPPED_PRODUCER_IDS: i64 = 1_000_000_000;
/// Approximate size of the records that are converted at once.
const CHUNK_BYTES: usize = 64 << 10;

/// What the operator asks for.
#[derive(Clone, Debug, Default)]
pub struct RecoveryOptions {
    /// The given nodes become a cluster of their own, with a new id and secret.
    pub new_cluster: bool,
    /// The nodes that will not return. `None`: the other voters.
    pub lost: Option<BTreeSet<BrokerId>>,
}

pub struct Plan {
    pub report: Report,
    pub image: MetadataImage,
    pub members: StoredMembership,
    /// The last entry of the new snapshot.
    pub last: LogId,
    pub vote: Vote,
}

/// The nodes, by what becomes of them.
struct Survivors<'a> {
    /// The one with the newest metadata comes first.
    given: &'a [StoppedNode],
    returning: BTreeSet<BrokerId>,
    lost: BTreeSet<BrokerId>,
    is_new_cluster: bool,
}

impl Plan {
    /// The first of `nodes` has the newest metadata.
    pub fn new(nodes: &[StoppedNode], options: RecoveryOptions) -> Result<Self, RecoveryError> {
        let Some(cluster) = nodes.first().and_then(|it| it.metadata.image.cluster()) else {
            return Err(refused(
                "no given node has received the metadata of a cluster",
                "recover from another node",
            ));
        };
        check_given(nodes, &options)?;
        let survivors = Survivors::new(nodes, options)?;
        let cluster_id = match survivors.is_new_cluster {
            true => uuid64::to_string(uuid64::random()),
            false => cluster.cluster_id.to_string(),
        };
        let voter = nodes[0].key;
        let term = next_generation(nodes.iter().map(|it| it.term).max().unwrap_or(0));
        let ends = nodes.iter();
        let ends = ends.map(|it| it.known_end.max(next_index(&it.metadata.last)));
        let end = ends.max().unwrap_or(0);
        let last = entry_id(term, voter, end + SKIPPED_OFFSETS);
        let mut image = survivors.image(&cluster_id)?;
        image.skip_to(last.index as i64);
        Ok(Self {
            report: survivors.report(cluster_id),
            image,
            members: StoredMembership::new(Some(last), survivors.members()),
            last,
            vote: Vote::new(term, voter),
        })
    }
}

fn check_given(nodes: &[StoppedNode], options: &RecoveryOptions) -> Result<(), RecoveryError> {
    let ids: BTreeSet<BrokerId> = nodes.iter().map(|node| node.key.id).collect();
    if ids.len() < nodes.len() {
        return Err(refused(
            "two of the directories belong to the same node id",
            "give only the newest copy of each node",
        ));
    }
    let is_half_new = nodes.iter().any(|node| node.interrupted == Some(true));
    if is_half_new && !options.new_cluster {
        return Err(refused(
            "an interrupted recovery has begun to create a new cluster from these directories",
            "repeat the command with --new-cluster",
        ));
    }
    let clusters = nodes.iter().map(|node| &node.dirs[0].1.cluster_id);
    if clusters.collect::<BTreeSet<_>>().len() > 1 && !is_half_new {
        return Err(refused(
            "the directories belong to different clusters",
            "give only nodes of one cluster",
        ));
    }
    Ok(())
}

impl<'a> Survivors<'a> {
    fn new(given: &'a [StoppedNode], options: RecoveryOptions) -> Result<Self, RecoveryError> {
        let metadata = &given[0].metadata;
        let is_absent = |id: &BrokerId| given.iter().all(|node| node.key.id != *id);
        let members = metadata.members.nodes().map(|(key, _)| key.id);
        let members: BTreeSet<BrokerId> = members.filter(is_absent).collect();
        let registered = metadata.image.brokers().keys().copied().filter(is_absent);
        let absent: BTreeSet<BrokerId> = registered.chain(members.clone()).collect();
        let voters: Vec<BrokerId> = metadata.members.voter_ids().map(|key| key.id).collect();
        // A minority of the voters may remain, with records that no other node has.
        let is_unclear =
            voters.iter().filter(|id| is_absent(id)).count() > voters.len().div_ceil(2);
        if is_unclear && options.lost.is_none() && !options.new_cluster {
            let voters: Vec<_> = voters.iter().map(BrokerId::to_string).collect();
            return Err(refused(
                "other voters may remain, so it is not clear which voters are lost",
                format!(
                    "specify the lost nodes with --lost; the voters are {}",
                    voters.join(",")
                ),
            ));
        }
        let named = options
            .lost
            .unwrap_or_else(|| voters.into_iter().filter(is_absent).collect());
        if let Some(id) = named.iter().find(|id| !absent.contains(id)) {
            return Err(refused(
                format!("node {id} is not one of the other nodes of the cluster"),
                "correct --lost; without it, --dry-run lists the nodes",
            ));
        }
        let returning = match options.new_cluster {
            true => BTreeSet::new(),
            false => &members - &named,
        };
        let voters = metadata.members.voter_ids();
        let voters: BTreeSet<VoterKey> = voters.filter(|it| returning.contains(&it.id)).collect();
        if is_majority(metadata.members.get_joint_config(), &voters) {
            return Err(refused(
                "a majority of the voters is not lost, so the cluster needs no recovery",
                "start these voters, and remove lost nodes with 'klamm cluster remove'",
            ));
        }
        let survivors = Self {
            given,
            lost: &absent - &returning,
            returning,
            is_new_cluster: options.new_cluster,
        };
        if survivors.is_new_cluster && survivors.host().is_none() {
            return Err(refused(
                "all given nodes have process.roles=controller, so none can hold the partitions",
                "add --data for a node with partitions",
            ));
        }
        Ok(survivors)
    }

    /// The node that gets the partitions without a remaining replica.
    fn host(&self) -> Option<BrokerId> {
        let image = &self.given[0].metadata.image;
        let given = self.given.iter().map(|node| node.key.id);
        let mut remaining = given.chain(self.returning.iter().copied());
        remaining.find(|id| image.broker(*id).is_none_or(|node| node.holds_partitions()))
    }

    fn remains(&self, id: BrokerId) -> bool {
        self.returning.contains(&id) || self.given.iter().any(|node| node.key.id == id)
    }

    /// A new cluster knows no address, so that it never connects to the original one.
    fn members(&self) -> Membership {
        let before = &self.given[0].metadata.members;
        let returning = before.nodes().map(|(key, _)| *key);
        let returning = returning.filter(|key| self.returning.contains(&key.id));
        let keys = self.given.iter().map(|node| node.key).chain(returning);
        let node = |key| {
            let known = before.get_node(&key).filter(|_| !self.is_new_cluster);
            (key, known.cloned().unwrap_or_default())
        };
        let nodes: BTreeMap<VoterKey, VoterNode> = keys.map(node).collect();
        sole_voter(self.given[0].key, nodes)
    }

    fn image(&self, cluster_id: &str) -> Result<MetadataImage, LoadError> {
        let before = &self.given[0].metadata.image;
        let converted = snapshot::records(before).filter_map(|it| self.convert(it, cluster_id));
        // Elections by comparing logs need both.
        let features = [KLAMM_VERSION, ELIGIBLE_LEADER_REPLICAS_VERSION].map(|name| {
            MetadataRecord::FeatureLevel {
                name: name.into(),
                level: before.feature_level(name).max(1),
            }
        });
        let producer_ids = MetadataRecord::ProducerIds {
            broker_id: -1,
            broker_epoch: -1,
            next: before.next_producer_id() + SKIPPED_PRODUCER_IDS,
        };
        rebuilt(before, converted.chain(features).chain([producer_ids]))
    }

    fn convert(&self, mut record: MetadataRecord, new_id: &str) -> Option<MetadataRecord> {
        match &mut record {
            MetadataRecord::ClusterInit { cluster_id, .. } => *cluster_id = new_id.into(),
            MetadataRecord::AwaitedNodes { .. } => return None,
            // The former cluster may still run, and forward writes to the same source.
            MetadataRecord::Link {
                link: Some(link), ..
            } if self.is_new_cluster => {
                std::sync::Arc::make_mut(link).is_paused = true;
            }
            MetadataRecord::RegisterBroker(broker) => {
                if self.is_new_cluster && !self.remains(broker.id) {
                    return None;
                }
                self.fence(broker);
            }
            MetadataRecord::Partition {
                topic_id,
                partition,
                registration,
            } => {
                let topic = self.given[0].metadata.image.topic_by_id(*topic_id)?;
                *registration = self.partition(topic, *partition, registration);
            }
            _ => {}
        }
        Some(record)
    }

    /// A lost broker stays registered, so that an empty node can take its id and its replicas.
    fn fence(&self, broker: &mut BrokerRegistration) {
        (broker.fenced, broker.in_controlled_shutdown) = (true, false);
        if self.is_new_cluster {
            broker.endpoints.clear();
        }
    }

    fn partition(
        &self,
        topic: &TopicImage,
        index: i32,
        before: &PartitionRegistration,
    ) -> PartitionRegistration {
        let mut after = before.clone();
        let placed = before.replicas.iter().zip(&before.directories);
        (after.replicas, after.directories) = placed
            .filter_map(|(id, directory)| match self.remains(*id) {
                true => Some((*id, *directory)),
                false => (!self.is_new_cluster).then_some((*id, DIRECTORY_LOST)),
            })
            .unzip();
        let has_none = !before.replicas.iter().any(|id| self.remains(*id));
        if has_none && let Some(host) = self.host() {
            after.replicas.pop();
            after.directories.pop();
            after.replicas.insert(0, host);
            after.directories.insert(0, DIRECTORY_UNASSIGNED);
        }
        let [adding, removing] = match after.replicas == before.replicas {
            true => [before.adding(), before.removing()].map(Replicas::from),
            false => Default::default(),
        };
        // Backups of several nodes differ in age, so the election must wait for all of them.
        let is_complete = |id: &BrokerId| self.remains(*id) && self.given.len() == 1;
        let complete = self.in_sync(before).into_iter().filter(is_complete);
        match after.replicas[..] {
            // There is nothing to compare, and the election is as clean as after any restart.
            [only] if before.isr.contains(&only) || before.elr().contains(&only) => {
                after.set_rare(after.replicas.clone(), Replicas::new(), adding, removing);
            }
            _ => after.set_rare(Replicas::new(), complete.collect(), adding, removing),
        }
        (after.leader, after.isr) = (NO_LEADER, Replicas::new());
        let epochs = self.logs(topic, index).map(|(_, log)| log.epoch);
        let epoch = epochs.fold(before.leader_epoch, LeaderEpoch::max);
        after.leader_epoch = epoch.saturating_add(SKIPPED_LEADER_EPOCHS);
        after.partition_epoch += 1;
        after
    }

    /// The replicas that had every committed record.
    fn in_sync(&self, partition: &PartitionRegistration) -> Vec<BrokerId> {
        // At level 0, the last list has the last leader, which has proven nothing.
        let is_proven = self.given[0].metadata.image.klamm_version() >= 1;
        let last_known = partition.last_known_elr().iter().filter(|_| is_proven);
        let all = partition
            .isr
            .iter()
            .chain(partition.elr())
            .chain(last_known);
        let all: BTreeSet<BrokerId> = all.copied().collect();
        all.into_iter().collect()
    }

    /// The logs of a partition on the given nodes.
    fn logs(&self, topic: &TopicImage, index: i32) -> impl Iterator<Item = (BrokerId, FoundLog)> {
        let (name, id) = (TopicPartition::new(topic.name.clone(), index), topic.id);
        let may_be_renamed = self.given[0].metadata.image.trash().renaming(id).is_some();
        self.given.iter().filter_map(move |node| {
            let named = node
                .logs
                .get(&name)
                .filter(|log| log.topic_id.is_none_or(|of| of == id));
            // The node may have stopped before it renamed the log for the trash, or back.
            let renamed = || {
                let mut logs = node.logs.iter().filter(|_| may_be_renamed);
                logs.find_map(|(it, log)| {
                    (it.partition == index && log.topic_id == Some(id)).then_some(log)
                })
            };
            Some((node.key.id, *named.or_else(renamed)?))
        })
    }

    fn report(&self, cluster_id: String) -> Report {
        let newest = &self.given[0];
        let (image, members) = (&newest.metadata.image, &newest.metadata.members);
        let partitions = image.topics().iter().flat_map(|topic| {
            let partitions = topic.iter();
            partitions.map(|(index, partition)| self.report_partition(topic, index, partition))
        });
        let has_lost_member = members.nodes().any(|(key, _)| self.lost.contains(&key.id));
        let known_end = self.given.iter().map(|it| it.known_end).max().unwrap_or(0);
        let is_interrupted = self.given.iter().any(|it| it.interrupted.is_some());
        let end = next_index(&newest.metadata.last);
        Report {
            is_needed: self.is_new_cluster
                || is_interrupted
                || has_lost_member
                || members.voter_ids().any(|voter| voter != newest.key),
            is_new_cluster: self.is_new_cluster,
            cluster_id,
            nodes: self.given.iter().map(|it| report_node(it, image)).collect(),
            voters: members.voter_ids().map(|key| key.id).collect(),
            lost_nodes: self.lost.iter().copied().collect(),
            returning_nodes: self.returning.iter().copied().collect(),
            lost_metadata_entries: known_end.saturating_sub(end),
            has_bucket: image.own_claim().is_some(),
            partitions: partitions.collect(),
        }
    }

    fn report_partition(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> PartitionReport {
        let in_sync = self.in_sync(partition);
        let logs = self.logs(topic, index);
        let logs: Vec<_> = logs
            .filter(|it| partition.replicas.contains(&it.0))
            .collect();
        let returns = |ids: &[BrokerId]| ids.iter().any(|id| self.returning.contains(id));
        let is_whole = |(id, log): &(BrokerId, FoundLog)| in_sync.contains(id) && !log.is_short;
        let outcome = if logs.iter().any(is_whole) {
            Outcome::Kept
        } else if returns(&in_sync) {
            Outcome::OnReturningNode
        } else if !logs.is_empty() || returns(&partition.replicas) {
            Outcome::MayLoseNewest
        } else {
            Outcome::Lost
        };
        let report = |(node, log): &(BrokerId, FoundLog)| LogReport {
            node: *node,
            start_offset: log.start,
            end_offset: log.end,
        };
        PartitionReport {
            topic: topic.name.to_string(),
            partition: index,
            replicas: partition.replicas.to_vec(),
            logs: logs.iter().map(report).collect(),
            in_sync,
            outcome,
        }
    }
}

/// An image with these records, at the offset of `before`. Topics that have lost replicas get them back when
/// the cluster grows.
pub fn rebuilt(
    before: &MetadataImage,
    mut records: impl Iterator<Item = MetadataRecord>,
) -> Result<MetadataImage, LoadError> {
    let mut loader = SnapshotLoader::new(SnapshotHeader::of(before));
    let mut chunk = Vec::new();
    while snapshot::encode_some(&mut records, CHUNK_BYTES, &mut chunk) > 0 {
        loader.load(&chunk)?;
        chunk.clear();
    }
    let mut image = loader.finish();
    for topic in before.topics().iter_by_id() {
        let kept = image
            .topic_by_id(topic.id)
            .and_then(|kept| kept.partitions.iter().map(|it| it.settled_replicas()).min());
        let had = topic
            .partitions
            .iter()
            .map(|it| it.settled_replicas())
            .min();
        let grows = kept < had || before.balance().replica_goal(topic.id).is_some();
        let goal = kept.zip(before.goal_of_copy(topic)).filter(|_| grows);
        if let Some(record) = goal.and_then(|(kept, goal)| note_goal(before, topic.id, kept, goal))
        {
            let replayed = image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("a replica goal can always be replayed");
        }
    }
    Ok(image)
}

fn report_node(node: &StoppedNode, image: &MetadataImage) -> NodeReport {
    let registered = image.broker(node.key.id).into_iter();
    let registered = registered.flat_map(|broker| &broker.log_dirs);
    let is_missing = |id: &&_| {
        node.dirs
            .iter()
            .all(|(_, of)| of.directory_id != Some(**id))
    };
    let unknown = node.logs.iter().filter(|(name, log)| {
        let topic = log
            .topic_id
            .map_or_else(|| image.topic(&name.topic), |id| image.topic_by_id(id));
        topic.is_none_or(|topic| topic.partition(name.partition).is_none())
    });
    let last = node.metadata.last;
    NodeReport {
        node: node.key.id,
        directories: node.dirs.iter().map(|(path, _)| path.clone()).collect(),
        missing_directories: registered.filter(is_missing).count(),
        metadata_term: last.map_or(0, |last| last.leader_id.term),
        metadata_offset: next_index(&last) as i64 - 1,
        unknown_logs: unknown.map(|(name, _)| name.to_string()).collect(),
    }
}
