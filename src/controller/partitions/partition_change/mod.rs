//! Computes every change of a partition's replicas, ISR, ELR and leader (`PartitionChangeBuilder`).
//!
//! Order of the steps: the transfer that the leader requests, complete the reassignment, ELR, election, successors, leader epoch if replicas were
//! removed, ELR fields, ISR, last known ELR, assignment.
//!
//! Invariants, which [`PartitionChangeBuilder::assert_invariants`] checks on every change:
//! - a leader comes from the ISR, the ELR or a [comparison](super::comparison) that proves its log. The winner of
//!   any other election is marked as recovering
//! - the ELR and the last known ELR are empty whenever the leader may commit records: they would not get
//!   them. So the minimum ISR is the one that the leader uses
//! - a running leader is replaced only at its own request ([`leadership_transfer`])
//! - without ELR, the ISR never becomes empty
//!
//! Invariants about choices:
//! - an election prefers replicas in the ISR, then in the ELR, then the winner of a comparison (test
//!   `isr_is_preferred_to_elr`)
//! - a drained broker leads only if no other replica in the ISR or ELR may lead and has room. So any change of a
//!   partition transfers its leadership as soon as that is possible (test
//!   `a_drained_node_leads_only_what_no_other_can_until_it_resumes`)
//! - a reassignment drops replicas only when one that stays has every committed record on its disk (test
//!   `replicas_are_dropped_after_a_leader_that_stays_has_confirmed_its_flush`)
//! - a change without effect writes no record (test `directories_move_with_their_replicas`)

mod invariants;
mod leadership_transfer;

use std::collections::BTreeSet;

use uuid::Uuid;

pub use self::leadership_transfer::LeaderState;
use klamm_base::config::replicas::MinIsr;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, NO_LEADER, TopicId};
use klamm_base::metadata::{Directories, PartitionChange, PartitionRegistration, Replicas};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// Elect the first replica if possible.
    Preferred,
    /// Keep the current leader if possible.
    Online,
    /// Like `Online`. If no replica in the ISR or ELR may lead, elect another active replica. With
    /// ELR, only if there is no choice.
    Unclean,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elected {
    pub leader: BrokerId,
    /// The leader may lack committed records.
    pub unclean: bool,
}

pub struct PartitionChangeBuilder<'a> {
    partition: &'a PartitionRegistration,
    topic_id: TopicId,
    index: i32,
    acceptable: &'a dyn Fn(BrokerId) -> bool,
    default_dir: &'a dyn Fn(BrokerId) -> Uuid,
    min_isr: MinIsr,
    elr_enabled: bool,
    election: Election,
    isr: Replicas,
    replicas: Replicas,
    removing: Replicas,
    adding: Replicas,
    elr: Replicas,
    last_known_elr: Replicas,
    compared: Option<Elected>,
    uncompared: Replicas,
    recovering: bool,
    directories: Vec<(BrokerId, Uuid)>,
    /// Had an unclean shutdown and may have lost unflushed records, so it must not be in the ELR.
    unclean_shutdown: Option<BrokerId>,
    /// Has lost records, so it must not be in the last known ELR either.
    incomplete: Option<BrokerId>,
    drained: &'a BTreeSet<BrokerId>,
    has_follower_reads: bool,
    awaits_flush: bool,
    /// The reassignment waits only for a leader that stays, and for its flush.
    needs_staying_leader: bool,
    leader_state: LeaderState,
    /// The replica to which the leader asks to hand over.
    caught_up: Option<BrokerId>,
}

impl<'a> PartitionChangeBuilder<'a> {
    /// - `acceptable`: whether a broker may lead, judged by its registration and the state of its
    ///   log directory
    /// - `default_dir`: the directory id for a new replica on a broker
    /// - `min_isr`: `min.insync.replicas`
    pub fn new(
        partition: &'a PartitionRegistration,
        topic_id: TopicId,
        index: i32,
        acceptable: &'a dyn Fn(BrokerId) -> bool,
        default_dir: &'a dyn Fn(BrokerId) -> Uuid,
        min_isr: MinIsr,
        elr_enabled: bool,
    ) -> Self {
        Self {
            partition,
            topic_id,
            index,
            acceptable,
            default_dir,
            min_isr,
            elr_enabled,
            election: Election::Online,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: Replicas::from(partition.removing()),
            adding: Replicas::from(partition.adding()),
            elr: Replicas::from(partition.elr()),
            last_known_elr: Replicas::from(partition.last_known_elr()),
            compared: None,
            uncompared: Replicas::new(),
            recovering: partition.recovering,
            directories: partition
                .replicas
                .iter()
                .copied()
                .zip(partition.directories.iter().copied())
                .collect(),
            unclean_shutdown: None,
            incomplete: None,
            drained: const { &BTreeSet::new() },
            has_follower_reads: false,
            awaits_flush: true,
            needs_staying_leader: false,
            leader_state: LeaderState::Replaceable,
            caught_up: None,
        }
    }

    pub fn election(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// Brokers that lead only if no other can: the drained ones, and with them those without room.
    pub fn drained(mut self, brokers: &'a BTreeSet<BrokerId>) -> Self {
        self.drained = brokers;
        self
    }

    pub fn isr(mut self, isr: Replicas) -> Self {
        self.isr = isr;
        self
    }

    pub fn recovering(mut self, recovering: bool) -> Self {
        self.recovering = recovering;
        self
    }

    pub fn unclean_shutdown(mut self, broker: Option<BrokerId>) -> Self {
        self.unclean_shutdown = broker;
        self
    }

    /// Whether consumers may read from followers.
    pub fn follower_reads(mut self, is_enabled: bool) -> Self {
        self.has_follower_reads = is_enabled;
        self
    }

    /// The leader stays a replica, and has confirmed its flush with AlterPartition. A reassignment that no new
    /// replica completes waits for that.
    pub fn flushed(mut self) -> Self {
        self.awaits_flush = false;
        self
    }

    /// The replica with the best log. It is elected if no replica in the ISR or ELR may lead.
    pub fn compared(mut self, best: Elected) -> Self {
        self.compared = Some(best);
        self
    }

    /// Members of the ELR that may lead only as the winner of a comparison.
    pub fn uncompared(mut self, replicas: Replicas) -> Self {
        self.uncompared = replicas;
        self
    }

    /// The replica of this broker was created again, or cannot prove that it has its records.
    pub fn incomplete(mut self, broker: Option<BrokerId>) -> Self {
        self.incomplete = broker;
        self.unclean_shutdown = self.unclean_shutdown.or(broker);
        self
    }

    /// Sets the replicas, and which of them a reassignment adds and removes.
    pub fn assignment(mut self, replicas: Replicas, adding: Replicas, removing: Replicas) -> Self {
        (self.replicas, self.adding, self.removing) = (replicas, adding, removing);
        self
    }

    /// Sets the directory of a replica, as reported by its broker.
    pub fn directory(mut self, broker: BrokerId, directory: Uuid) -> Self {
        match self.directories.iter_mut().find(|(b, _)| *b == broker) {
            Some((_, known)) => *known = directory,
            None => self.directories.push((broker, directory)),
        }
        self
    }

    /// Builds the change. `None` if nothing changes.
    pub fn build(mut self) -> Option<PartitionChange> {
        let mut change = PartitionChange {
            topic_id: self.topic_id,
            partition: self.index,
            ..Default::default()
        };
        let requested_isr = self.isr.clone();
        self.complete_reassignment();
        let leader_ran = self.leader_runs();
        let planned = self.plan_leader();
        self.populate_elr();
        self.elect(planned, &mut change);
        self.set_successors(&mut change);
        // The leader must learn that it has fewer followers. A record with a leader raises the
        // leader epoch.
        if change.leader.is_none()
            && self
                .partition
                .replicas
                .iter()
                .any(|r| !self.replicas.contains(r))
        {
            change.leader = Some(self.partition.leader);
        }
        // franz-go stays with a follower that does not answer until the leader epoch changes.
        let is_lost = |r: &BrokerId| !self.isr.contains(r) && !(self.acceptable)(*r);
        if self.has_follower_reads
            && self.partition.has_leader()
            && self.partition.isr.iter().any(is_lost)
        {
            change.leader.get_or_insert(self.partition.leader);
        }
        self.set_elr(&mut change);
        if change.isr.is_none()
            && (!self.isr.is_empty() || self.elr_enabled)
            && self.isr != self.partition.isr
        {
            change.isr = Some(self.isr.clone());
        }
        self.set_last_known_elr(&mut change);
        self.set_assignment(&mut change);
        if change.recovering.is_none() && self.recovering != self.partition.recovering {
            change.recovering = Some(self.recovering);
        }
        self.assert_invariants(&change, &requested_isr, leader_ran);
        (!change.is_empty()).then_some(change)
    }

    /// Completes the reassignment if the new replicas are in the ISR. Other replicas of the target
    /// may be offline, unless there will be fewer replicas than before: then the partition would
    /// give up in-sync replicas for offline ones (KAFKA-19975).
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let stays = |list: &Replicas| -> Replicas {
            list.iter()
                .copied()
                .filter(|r| !self.removing.contains(r))
                .collect()
        };
        let (isr, replicas) = (stays(&self.isr), stays(&self.replicas));
        let is_new = |r: &BrokerId| self.adding.contains(r);
        let shrinks = replicas.len() < self.replicas.iter().filter(|r| !is_new(r)).count();
        let is_awaited = |r: &BrokerId| (shrinks || is_new(r)) && !isr.contains(r);
        if isr.is_empty() || replicas.is_empty() || replicas.iter().any(is_awaited) {
            return;
        }
        // A replica flushes its log before it joins the ISR.
        let joins = |r: &BrokerId| is_new(r) && !self.partition.isr.contains(r);
        let awaits_flush = self.awaits_flush && !self.removing.is_empty() && !isr.iter().any(joins);
        // The next leader flushes, too, which would hide that bug.
        let awaits_transfer = self.leader_runs()
            && self.removing.contains(&self.partition.leader)
            && !has_bug(Bug::UnsyncedNewReplica);
        let has_next_leader = isr.iter().any(|r| (self.acceptable)(*r));
        // A stopping leader needs the replicas that would be dropped as its successors.
        let would_go_offline = self.leader_state == LeaderState::Stopping && !has_next_leader;
        if awaits_flush || awaits_transfer || would_go_offline {
            self.needs_staying_leader = has_next_leader;
            return;
        }
        (self.isr, self.replicas) = (isr, replicas);
        self.removing.clear();
        self.adding.clear();
    }

    /// Whether the leader commits records with this ISR: `min.insync.replicas` are in it, or all
    /// replicas that are not being added. The leader calculates the same.
    fn commits(&self) -> bool {
        let replicas = self.replicas.len().saturating_sub(self.adding.len());
        self.isr.len() >= self.min_isr.required(replicas)
    }

    /// Updates the ELR. Replicas that leave an ISR below the minimum join the ELR, because they
    /// still have every committed record.
    fn populate_elr(&mut self) {
        if !self.elr_enabled {
            return;
        }
        if self.commits() {
            return self.clear_elrs();
        }
        for member in &self.partition.isr {
            if !self.elr.contains(member) {
                self.elr.push(*member);
            }
        }
        let (isr, replicas, unclean) = (&self.isr, &self.replicas, self.unclean_shutdown);
        let last_known = &mut self.last_known_elr;
        last_known.extend(unclean.filter(|r| self.elr.contains(r)));
        last_known
            .retain(|r| !isr.contains(r) && replicas.contains(r) && Some(*r) != self.incomplete);
        last_known.sort();
        last_known.dedup();
        self.elr
            .retain(|r| !isr.contains(r) && replicas.contains(r) && Some(*r) != unclean);
        self.elr.sort();
    }

    fn clear_elrs(&mut self) {
        self.elr.clear();
        self.last_known_elr.clear();
    }

    fn may_lead(&self, replica: BrokerId) -> bool {
        let is_eligible = self.elr.contains(&replica) && !self.uncompared.contains(&replica);
        let has_everything = self.isr.contains(&replica) || (self.isr.is_empty() && is_eligible);
        let must_leave = self.needs_staying_leader && self.removing.contains(&replica);
        has_everything && !must_leave && (self.acceptable)(replica)
    }

    fn choose(&self) -> Elected {
        let clean = |leader| Elected {
            leader,
            unclean: false,
        };
        let is_preferred = self.election == Election::Preferred;
        let preferred = self.replicas.first().filter(|_| is_preferred);
        let candidates = preferred.into_iter().chain([&self.partition.leader]);
        let mut online = candidates
            .chain(&self.replicas)
            .filter(|r| self.may_lead(**r));
        let undrained = online.clone().find(|r| !self.drained.contains(r));
        let present = Some(&self.partition.leader).filter(|r| self.may_lead(**r));
        if let Some(leader) = undrained.or(present).or_else(|| online.next()) {
            return clean(*leader);
        }
        if let Some(best) = self.compared {
            debug_assert!(self.replicas.contains(&best.leader) && (self.acceptable)(best.leader));
            return best;
        }
        let uncleanly = |leader| Elected {
            leader,
            unclean: true,
        };
        let mut active = self.replicas.iter().filter(|r| (self.acceptable)(**r));
        let (first, has_choice) = (active.next().copied(), active.next().is_some());
        let is_allowed = self.election == Election::Unclean;
        // With ELR, a choice between several replicas needs a comparison of their logs.
        let may_elect = match self.elr_enabled {
            true => self.replicas.len() == 1 || (is_allowed && !has_choice),
            false => is_allowed,
        };
        let other = first.filter(|_| may_elect);
        other.map_or(clean(NO_LEADER), uncleanly)
    }

    /// Only a partition without a `planned` leader needs an election.
    fn elect(&mut self, planned: Option<BrokerId>, change: &mut PartitionChange) {
        let Elected { leader, unclean } = match planned {
            Some(leader) => Elected {
                leader,
                unclean: false,
            },
            None => self.choose(),
        };
        if leader == self.partition.leader {
            return;
        }
        if leader != NO_LEADER && !self.isr.contains(&leader) && !unclean {
            self.isr = Replicas::from([leader]);
            for list in [&mut self.last_known_elr, &mut self.elr] {
                list.retain(|r| *r != leader);
            }
            // The minimum may have been lowered while there was no leader.
            if self.commits() {
                self.clear_elrs();
            }
        }
        change.leader = Some(leader);
        if unclean {
            tracing::info!(topic = %self.topic_id, partition = self.index, leader, "unclean leader election: records may be lost");
            change.isr = Some(Replicas::from([leader]));
            if !self.partition.recovering {
                change.recovering = Some(true);
            }
        }
    }

    fn set_elr(&mut self, change: &mut PartitionChange) {
        let unclean = change.isr.is_some();
        if unclean || !self.elr_enabled {
            self.clear_elrs();
        }
        if self.elr[..] != *self.partition.elr() {
            change.elr = Some(self.elr.clone());
        }
    }

    fn set_last_known_elr(&self, change: &mut PartitionChange) {
        if self.elr_enabled && self.last_known_elr[..] != *self.partition.last_known_elr() {
            change.last_known_elr = Some(self.last_known_elr.clone());
        }
    }

    fn set_assignment(&self, change: &mut PartitionChange) {
        if !self.replicas.is_empty() {
            let known = |replica: BrokerId| {
                self.directories
                    .iter()
                    .find(|(b, _)| *b == replica)
                    .map(|(_, dir)| *dir)
            };
            let directories: Directories = self
                .replicas
                .iter()
                .map(|r| known(*r).unwrap_or_else(|| (self.default_dir)(*r)))
                .collect();
            if directories != self.partition.directories {
                change.directories = Some(directories);
            }
            if self.replicas != self.partition.replicas {
                change.replicas = Some(self.replicas.clone());
            }
        }
        if self.removing[..] != *self.partition.removing() {
            change.removing = Some(self.removing.clone());
        }
        if self.adding[..] != *self.partition.adding() {
            change.adding = Some(self.adding.clone());
        }
    }
}
