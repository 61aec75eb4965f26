//! Joins the answers of the nodes into one list. Pure.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::report::{Listed, Report};
use crate::words::plural;
use klamm_base::findings::{ClientName, Filter, Finding, Kind, Severity, sort_quiet_first};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::nearest::nearest;
use klamm_protocol::doctor::{DeadLetterQueue, DescribeProblemsResponse};

/// Most unknown topics that are compared with all existing ones.
const SUGGESTIONS: usize = 20;

#[derive(Clone, Default)]
pub struct Diagnosis {
    filter: Filter,
    /// By the clocks of the nodes.
    pub(super) now: TimestampMs,
    pub(super) of_cluster: Vec<Finding>,
    by_identity: BTreeMap<u64, Finding>,
    omitted: usize,
    unknown_partitions: i64,
    idle_groups: i64,
    /// Whether the user lacks Describe on the cluster.
    pub(super) is_cluster_hidden: bool,
    /// Of the group in the filter, if it exists.
    group_topics: Option<BTreeSet<String>>,
    pub(super) existing_topics: BTreeSet<String>,
    pub(super) dead_letter_queues: Vec<DeadLetterQueue>,
    pub(super) missing_nodes: Vec<BrokerId>,
    /// What could not be checked, as sentences.
    pub gaps: Vec<String>,
}

impl Diagnosis {
    pub(super) fn new(filter: Filter) -> Self {
        Self {
            filter,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, response: DescribeProblemsResponse) {
        self.now = self.now.max(response.now);
        self.omitted += response.omitted.max(0) as usize;
        self.unknown_partitions += i64::from(response.unknown_partitions);
        self.idle_groups += response.idle_groups;
        self.is_cluster_hidden |= !response.may_describe_cluster;
        self.dead_letter_queues.extend(response.dead_letter_queues);
        if let Some(topics) = response.group_topics {
            self.group_topics = Some(topics.iter().map(ToString::to_string).collect());
        }
        if response.is_incomplete {
            let node = response.node_id;
            self.gaps.push(format!("Some coordinators on node {node} are loading or slow, so their groups and transactions are missing."));
        }
        for json in &response.findings {
            match serde_json::from_slice(json) {
                Ok(finding) => self.insert(finding),
                Err(_) => self.omitted += 1,
            }
        }
    }

    pub(super) fn insert(&mut self, finding: Finding) {
        match self.by_identity.entry(finding.identity()) {
            Entry::Vacant(entry) => _ = entry.insert(finding),
            Entry::Occupied(mut entry) => entry.get_mut().merge(finding),
        }
    }

    /// Whether the group of the filter was found.
    pub fn has_group(&self) -> bool {
        self.group_topics.is_some()
    }

    pub(super) fn has_unknown_topics(&self) -> bool {
        self.by_identity
            .values()
            .any(|it| it.kind == Kind::UnknownTopic)
    }

    fn is_listed(&self, finding: &Finding) -> bool {
        let is_in = |topics: &BTreeSet<String>| {
            finding.topic.as_ref().is_some_and(|it| topics.contains(it))
        };
        match finding.kind {
            kind if kind.concerns_readers() && self.filter.group.is_some() => {
                self.group_topics.as_ref().is_some_and(is_in)
            }
            Kind::UnknownTopic if is_in(&self.existing_topics) => false,
            _ => finding.is_notable(self.now),
        }
    }

    pub fn into_report(mut self) -> Report {
        let all = std::mem::take(&mut self.by_identity).into_values();
        let mut findings = Vec::from_iter(all.filter(|it| self.is_listed(it)));
        sort_quiet_first(&mut findings);
        excuse_waiting_consumers(&mut findings);
        for finding in findings
            .iter_mut()
            .filter(|it| it.kind == Kind::UnknownTopic)
            .take(SUGGESTIONS)
        {
            let name = finding.topic.as_deref().unwrap_or_default();
            if let Some(similar) = nearest(name, self.existing_topics.iter().map(String::as_str)) {
                finding.severity = Severity::Problem;
                finding
                    .advice
                    .insert_str(0, &format!("Does it mean {similar}? "));
            }
        }
        let mut notes = self.gaps;
        if self.unknown_partitions > 0 {
            let partitions = plural(self.unknown_partitions, "partition");
            notes.push(format!("The lag of groups is unknown in {partitions}, because a leader is missing or does not answer."));
        }
        let is_complete = notes.is_empty();
        if self.idle_groups > 0 {
            let groups = plural(self.idle_groups, "group");
            notes.push(format!("Left out {groups} without a member or a commit in the last hour. `klamm doctor --group GROUP` checks one."));
        }
        if self.is_cluster_hidden {
            notes.push("This user may not describe the cluster, so its state, failed authentications and the denied requests of other users are left out.".into());
        }
        let all = self.of_cluster.into_iter().chain(findings).enumerate();
        let mut findings = Vec::from_iter(all.map(|(noise, it)| Listed::new(it, noise, self.now)));
        findings.sort_by_key(|it| {
            let is_of_clients = it.kind != Kind::Cluster;
            (it.severity, is_of_clients, Reverse(it.first_time), it.kind)
        });
        Report {
            findings,
            omitted: self.omitted,
            is_complete,
            missing_nodes: self.missing_nodes,
            notes,
        }
    }
}

/// A consumer that waits for its topic keeps asking for it. That is as harmless as its subscription.
fn excuse_waiting_consumers(findings: &mut [Finding]) {
    let is_missing = |finding: &Finding| finding.kind == Kind::UnknownTopic;
    let mut waiting = BTreeMap::<_, Vec<_>>::new();
    for subscription in findings
        .iter()
        .filter(|it| is_missing(it) && it.severity == Severity::Note)
    {
        let groups = waiting.entry(subscription.topic.clone()).or_default();
        groups.push(subscription.members.clone());
    }
    for request in findings
        .iter_mut()
        .filter(|it| is_missing(it) && it.group.is_none())
    {
        let is_sender = |member: &ClientName| {
            let client = request.client.as_ref();
            client.is_none_or(|it| (&it.id, &it.address) == (&member.id, &member.address))
        };
        let mut groups = waiting.get(&request.topic).into_iter().flatten();
        if groups.any(|members| members.is_empty() || members.iter().any(is_sender)) {
            request.severity = Severity::Note;
        }
    }
}
