//! Finds the problems of clients, and the lag of groups (decision 0066).
//!
//! ```text
//! a request fails ─▶ causes ─▶ incidents ───────────────────────────────────┐
//! group shards ─▶ survey ─▶ share coordinators ─▶ leaders ─▶ track ─▶ rules ─┼─▶ DescribeProblems, the log
//! transaction shards ─▶ leaders ─▶ transactions ──────────────│──────────────┘
//!                                                             └─▶ metrics
//! ```
//!
//! Invariants:
//! - a request that succeeds takes no lock here;
//! - a survey sends one request to each leader, however many groups there are, and never reads the bucket;
//! - a partition whose leader does not answer in time is unknown.

pub(crate) mod causes;
mod leaders;
mod log_limit;
pub(crate) mod losses;
mod reading;
pub mod rounds;
mod rules;
mod shares;
mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod track;
mod transactions;

use parking_lot::Mutex;
use tracing::info;

use self::log_limit::LogLimit;
use self::reading::DiskTurns;
use self::survey::Surveys;
use crate::Broker;
use klamm_base::findings::{Filter, Finding, Incidents, Kind};

#[derive(Default)]
pub struct Doctor {
    incidents: Mutex<Incidents>,
    log_limit: Mutex<LogLimit>,
    surveys: Surveys,
    disk_turns: DiskTurns,
}

impl Broker {
    /// Counts a request that went wrong.
    pub(crate) fn add_incident(&self, incident: Finding) {
        let now = self.clock.wall_ms();
        let count = incident.count;
        let mut incidents = self.doctor.incidents.lock();
        let all = incidents.add(incident.at(now));
        // The rounds log an incident that becomes notable later.
        if all.count == count && all.threshold.is_none() {
            let first = all.clone();
            drop(incidents);
            self.log_finding(&first);
        }
    }

    /// The incidents of this node, also those that are not notable here.
    pub(crate) fn incidents(&self, filter: &Filter) -> Vec<Finding> {
        let image = self.metadata.image();
        let is_resolved = |incident: &Finding| {
            let name = incident.topic.as_deref();
            incident.kind == Kind::UnknownTopic && name.is_some_and(|it| image.topic(it).is_some())
        };
        let mut incidents = self.doctor.incidents.lock();
        incidents.expire(self.clock.wall_ms(), is_resolved);
        incidents
            .iter()
            .filter(|it| filter.matches(it))
            .cloned()
            .collect()
    }

    fn log_finding(&self, finding: &Finding) {
        if !self
            .doctor
            .log_limit
            .lock()
            .admit(finding, self.clock.mono())
        {
            return;
        }
        info!(
            topic = finding.topic,
            group = finding.group,
            transactional_id = finding.transactional_id,
            problem = finding.message(self.clock.wall_ms()),
            "a client has a problem; `klamm doctor` lists all, with advice"
        );
    }
}
