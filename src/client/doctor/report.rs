//! The list of problems, as commands and the console show it. Pure.

use serde::Serialize;

use klamm_base::findings::{ClientName, Finding, Kind};
use klamm_base::ids::{BrokerId, TimestampMs};

/// A list for people has at most this many findings of one kind.
const OF_ONE_KIND: usize = 10;

#[derive(Debug, Serialize)]
pub struct Report {
    /// By kind. Within a kind, those of a noisy client come last.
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
}

impl Listed {
    pub(super) fn new(finding: Finding, now: TimestampMs) -> Self {
        let address = finding.client.as_ref().map(|it| &*it.address);
        Self {
            kind: finding.kind,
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
        }
    }
}

impl Report {
    /// Keeps the first findings of each kind.
    pub fn shorten(&mut self) {
        let kinds = self.findings.chunk_by(|a, b| a.kind == b.kind);
        let kept = Vec::from_iter(
            kinds
                .flat_map(|same| same.iter().take(OF_ONE_KIND))
                .cloned(),
        );
        self.omitted += self.findings.len() - kept.len();
        self.findings = kept;
    }
}
