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
//! - a request that succeeds takes no lock here that other connections take;
//! - a survey sends one request to each leader, however many groups there are, and never reads the bucket;
//! - a partition whose leader does not answer in time is unknown.

pub mod causes;
mod commits;
pub(crate) mod fetches;
mod habits;
pub(crate) mod leaders;
mod log_limit;
pub(crate) mod losses;
mod members;
mod onsets;
mod producers;
mod reading;
mod rhythm;
pub mod rounds;
mod rules;
mod shares;
mod standstill;
mod stopping;
mod stops;
mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod track;
mod transactions;
mod verdict;

use std::time::Duration;

use parking_lot::Mutex;
use tracing::info;

use self::fetches::Fetchers;
use self::log_limit::LogLimit;
use self::onsets::Onsets;
use self::producers::Producers;
use self::reading::DiskPermits;
use self::survey::Surveys;
use crate::Broker;
use klamm_base::findings::{Filter, Finding, Incidents, Kind, Severity};
use klamm_base::time::Mono;

/// Members notice their removal within this time.
const NOTICING: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Doctor {
    incidents: Mutex<Incidents>,
    log_limit: Mutex<LogLimit>,
    surveys: Surveys,
    disk_permits: DiskPermits,
    onsets: Mutex<Onsets>,
    producers: Mutex<Producers>,
    pub(crate) fetchers: Fetchers,
    /// When the coordinator last removed the subscribers of a topic that is being restored.
    pub(crate) restore_began: Mutex<Option<Mono>>,
}

impl Broker {
    pub(crate) fn has_just_begun_restore(&self) -> bool {
        let began = *self.doctor.restore_began.lock();
        began.is_some_and(|time| self.clock.mono().since(time) < NOTICING)
    }

    /// Counts a request that went wrong.
    pub(crate) fn add_incident(&self, incident: Finding) {
        let now = self.clock.wall_ms();
        let count = incident.count;
        let mut incidents = self.doctor.incidents.lock();
        let all = incidents.add(incident.at(now));
        // The rounds log an incident that becomes notable later.
        if all.count == count && all.threshold.is_none() && all.severity == Severity::Problem {
            let first = all.clone();
            drop(incidents);
            self.log_finding(&first);
        }
    }

    /// The incidents of this node, also those that are not notable here.
    pub(crate) fn incidents(&self, filter: &Filter) -> Vec<Finding> {
        let image = self.metadata.image();
        let is_resolved = |incident: &Finding| {
            let exists = incident
                .topic
                .as_deref()
                .map(|it| image.topic(it).is_some());
            match incident.kind {
                Kind::UnknownTopic => exists == Some(true),
                // A denial does not depend on the topic.
                Kind::RequestDenied => false,
                _ => exists == Some(false),
            }
        };
        let mut incidents = self.doctor.incidents.lock();
        incidents.expire(self.clock.wall_ms(), is_resolved);
        incidents
            .iter()
            .filter(|it| filter.matches(it))
            .cloned()
            .collect()
    }

    /// Gives a state the time at which the rounds have first found it.
    pub(crate) fn with_onset(&self, mut state: Finding) -> Finding {
        state.first_time = self.doctor.onsets.lock().began(&state);
        state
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
            "a client has a problem; `klamm doctor` lists all problems, with advice"
        );
    }
}
