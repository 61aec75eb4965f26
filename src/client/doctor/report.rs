//! The list of problems, as commands and the console show it. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::words::plural;
use klamm_base::findings::{ClientName, Finding, Kind, Severity};
use klamm_base::ids::{BrokerId, TimestampMs};

/// A list for people has at most this many findings of one kind.
const OF_ONE_KIND: usize = 10;

#[derive(Debug, Serialize)]
pub struct Report {
    /// The problems of the cluster, the other problems with the newest first, and then the notes.
    pub findings: Vec<Listed>,
    /// The number of further findings.
    pub omitted: usize,
    /// False if something could not be checked, so that an empty list proves nothing.
    pub is_complete: bool,
    pub missing_nodes: Vec<BrokerId>,
    /// Says in words what is missing.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Listed {
    pub kind: Kind,
    pub severity: Severity,
    /// The name under which it is listed.
    pub subject: String,
    pub message: String,
    pub advice: String,
    pub topic: Option<String>,
    pub group: Option<String>,
    pub transactional_id: Option<String>,
    pub client: Option<ClientName>,
    pub count: i64,
    pub first_time: TimestampMs,
    pub last_time: TimestampMs,
    /// Findings of a noisy client have high numbers.
    #[serde(skip)]
    noise: usize,
}

impl Listed {
    pub(super) fn new(finding: Finding, noise: usize, now: TimestampMs) -> Self {
        let address = finding.client.as_ref().map(|it| &*it.address);
        Self {
            kind: finding.kind,
            severity: finding.severity,
            subject: finding
                .subject()
                .or(address)
                .unwrap_or("cluster")
                .to_owned(),
            message: finding.message(now),
            advice: finding.advice,
            topic: finding.topic,
            group: finding.group,
            transactional_id: finding.transactional_id,
            client: finding.client,
            count: finding.count,
            first_time: finding.first_time,
            last_time: finding.last_time,
            noise,
        }
    }
}

impl Report {
    /// Keeps some problems and some notes of each kind. Those of a noisy client go first.
    pub fn shorten(&mut self) {
        let mut noises = BTreeMap::<(Kind, Severity), Vec<usize>>::new();
        for finding in &self.findings {
            let same = noises.entry((finding.kind, finding.severity)).or_default();
            same.push(finding.noise);
        }
        noises.values_mut().for_each(|same| same.sort());
        let before = self.findings.len();
        self.findings.retain(|finding| {
            let first_omitted = noises[&(finding.kind, finding.severity)].get(OF_ONE_KIND);
            first_omitted.is_none_or(|noise| finding.noise < *noise)
        });
        self.omitted += before - self.findings.len();
    }

    /// `3 notes: lagging (2), idle members`. `None` without any.
    pub fn summary_of_notes(&self) -> Option<String> {
        let mut counts = BTreeMap::<Kind, i64>::new();
        for note in self
            .findings
            .iter()
            .filter(|it| it.severity == Severity::Note)
        {
            *counts.entry(note.kind).or_default() += 1;
        }
        let kinds = counts.iter().map(|(kind, count)| {
            let name = serde_json::json!(kind)
                .as_str()
                .unwrap_or_default()
                .replace('_', " ");
            if *count == 1 {
                name
            } else {
                format!("{name} ({count})")
            }
        });
        let kinds = kinds.reduce(|first, second| format!("{first}, {second}"))?;
        Some(format!(
            "{}: {kinds}",
            plural(counts.values().sum::<i64>(), "note")
        ))
    }
}
