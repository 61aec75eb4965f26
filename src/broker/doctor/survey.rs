//! Finds out how far the groups of this node have read. Metrics, findings and `klamm group describe` all use it.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::leaders::Questions;
use super::track::{Now, TrackedGroup};
use crate::Broker;
use klamm_base::findings::Finding;
use klamm_base::metrics::groups::GroupGauges;
use klamm_coordinator::group::facts::Inquiry;

/// Most searches for findings in all groups at the same time. Each holds a copy of all offsets.
const AT_ONCE: usize = 4;

type ByGroup = HashMap<Arc<str>, Arc<TrackedGroup>>;

pub struct Surveys {
    /// The result of the last survey of each group.
    last: Mutex<ByGroup>,
    turns: Semaphore,
}

impl Default for Surveys {
    fn default() -> Self {
        Self {
            last: Mutex::default(),
            turns: Semaphore::new(AT_ONCE),
        }
    }
}

#[derive(Default)]
pub struct Survey {
    pub groups: Vec<Arc<TrackedGroup>>,
    pub findings: Vec<Finding>,
    /// The topics to which the requested group subscribes.
    pub subscribed: Vec<StrBytes>,
    pub is_incomplete: bool,
}

impl Broker {
    pub async fn group_gauges(self: &Arc<Self>) -> impl Iterator<Item = GroupGauges> + use<> {
        let survey = self.survey(None, false).await;
        survey.groups.into_iter().map(|it| it.gauges())
    }

    /// Of one group, or of all.
    pub(crate) async fn survey(
        self: &Arc<Self>,
        group: Option<StrBytes>,
        wants_findings: bool,
    ) -> Survey {
        let surveys = &self.doctor.surveys;
        let is_of_all = group.is_none();
        // Scrapes have their own limit, and do not wait for clients.
        let _turn = if is_of_all && wants_findings {
            surveys.turns.acquire().await.ok()
        } else {
            None
        };
        let inquiry = Inquiry {
            group,
            metadata: self.metadata.image().clone(),
            wants_findings,
        };
        let mut census = self.groups.census(&inquiry).await;
        self.add_share_positions(&mut census.groups).await;
        let mut survey = Survey {
            is_incomplete: census.is_incomplete,
            ..Survey::default()
        };
        let now = self.clock.mono();
        let groups = census.groups.into_iter().map(|mut facts| {
            survey.findings.append(&mut facts.findings);
            survey.subscribed.append(&mut facts.subscribed);
            let previous = surveys.last.lock().get(&facts.id).cloned();
            TrackedGroup::new(facts, previous.as_deref(), now)
        });
        let mut groups: Vec<TrackedGroup> = groups.collect();
        // Only the first answers show which of the known records were deleted.
        if self.observe_logs(&mut groups).await {
            self.observe_logs(&mut groups).await;
        }
        if wants_findings {
            let all = survey
                .findings
                .into_iter()
                .chain(groups.iter().flat_map(|it| it.findings(now)));
            let time = self.clock.wall_ms();
            survey.findings = all.map(|it| it.at(time)).collect();
        }
        survey.groups = groups.into_iter().map(Arc::new).collect();
        let entries = survey.groups.iter().map(|it| (it.id.clone(), it.clone()));
        if is_of_all && !survey.is_incomplete {
            let all: ByGroup = entries.collect();
            let _freed_without_the_lock = std::mem::replace(&mut *surveys.last.lock(), all);
        } else {
            surveys.last.lock().extend(entries);
        }
        survey
    }

    /// Returns whether some records must be looked up again.
    async fn observe_logs(self: &Arc<Self>, groups: &mut [TrackedGroup]) -> bool {
        let mut questions = Questions::new();
        for topic in groups.iter().flat_map(|it| &it.topics) {
            let partitions = questions.entry(topic.id).or_default();
            for track in &topic.tracks {
                partitions
                    .entry(track.partition)
                    .or_default()
                    .offsets
                    .extend(track.wanted_offset());
            }
        }
        self.ask_leaders(&mut questions).await;
        let now = Now {
            mono: self.clock.mono(),
            wall_ms: self.record_time(),
        };
        let mut is_outdated = false;
        for group in groups {
            for topic in &mut group.topics {
                let partitions = &questions[&topic.id];
                for at in 0..topic.tracks.len() {
                    let track = &topic.tracks[at];
                    let question = &partitions[&track.partition];
                    if let Some(log) = &question.log {
                        let found = track
                            .wanted_offset()
                            .and_then(|it| question.next_record(it));
                        is_outdated |= topic.observe(at, log, found, group.members > 0, now);
                    }
                }
            }
        }
        is_outdated
    }
}
