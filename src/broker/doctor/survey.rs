//! Finds out how far the groups of this node have read. Metrics, findings and `klamm group describe` all use it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::leaders::Questions;
use super::stops;
use super::track::{Now, Track, TrackedGroup};
use super::verdict::drop_effects;
use crate::Broker;
use klamm_base::findings::Finding;
use klamm_base::metrics::groups::{GroupGauges, IdleCounts};
use klamm_base::time::Mono;
use klamm_coordinator::group::facts::{GroupFacts, Inquiry, Readers};
use klamm_coordinator::group::record::owned;

/// Most searches for findings in all groups at the same time. Each holds a copy of their offsets.
const AT_ONCE: usize = 4;

pub struct Surveys {
    /// The result of the last survey of each group.
    last: Mutex<HashMap<Arc<str>, Arc<TrackedGroup>>>,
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
    pub left_out: IdleCounts,
    pub is_incomplete: bool,
}

impl Broker {
    pub async fn group_gauges(
        self: &Arc<Self>,
    ) -> (impl Iterator<Item = GroupGauges> + use<>, IdleCounts) {
        let survey = self.survey(None, false).await;
        let gauges = survey.groups.into_iter().map(|it| it.gauges());
        (gauges, survey.left_out)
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
        self.recall(&mut census.groups);
        let mut survey = Survey {
            is_incomplete: census.is_incomplete,
            left_out: census.left_out,
            ..Survey::default()
        };
        for facts in &mut census.groups {
            survey.findings.append(&mut facts.findings);
            survey.subscribed.append(&mut facts.subscribed);
        }
        // Groups that are near each other then find their answers in the processor's cache.
        census.groups.sort_by_cached_key(|it| {
            it.topics
                .first()
                .map(|it| (it.id, it.positions.first().map(|it| it.offset)))
        });
        // Only the first answers show which of the known records were deleted.
        for _ in 0..2 {
            survey.groups.clear();
            let mut questions = surveys.questions(&census.groups, self.clock.mono());
            self.ask_leaders(&mut questions).await;
            let now = Now {
                mono: self.clock.mono(),
                wall_ms: self.record_time(),
            };
            let mut is_outdated = false;
            for facts in &census.groups {
                let mut last = surveys.last.lock();
                let previous = last.remove(&facts.id).map(Arc::unwrap_or_clone);
                let mut group = TrackedGroup::new(facts, previous, now.mono);
                is_outdated |= apply_answers(&mut group, facts, &questions, now);
                let group = Arc::new(group);
                last.insert(facts.id.clone(), group.clone());
                survey.groups.push(group);
            }
            if !is_outdated {
                break;
            }
        }
        if is_of_all && !survey.is_incomplete {
            surveys.keep_only(&census.groups);
        }
        if wants_findings {
            let now = Now {
                mono: self.clock.mono(),
                wall_ms: self.clock.wall_ms(),
            };
            let of_progress = survey.groups.iter().flat_map(|group| {
                let config = || self.effective.share_group(&inquiry.metadata, &group.id);
                let is_share = group.readers == Readers::Share;
                group.findings(is_share && config().has_dead_letters(), now)
            });
            let all = survey.findings.into_iter().chain(of_progress);
            survey.findings = all.map(|it| it.at(now.wall_ms)).collect();
            drop_effects(&mut survey.findings);
        }
        survey
    }

    /// Adds what is known of the past of groups without members.
    fn recall(&self, groups: &mut [GroupFacts]) {
        let (now, mut stops) = (self.clock.mono(), None);
        let read_stops = || stops::recorded(&self.events().newest_first(), self.clock.wall_ms());
        for facts in groups.iter_mut().filter(|it| it.members == 0) {
            let known = self.doctor.surveys.last.lock().get(&facts.id).cloned();
            if let Some(known) = known {
                known.remind(facts, now);
            } else if facts.is_inherited
                && let Some(age) = stops.get_or_insert_with(read_stops).get(&*facts.id)
            {
                let group = Arc::new(TrackedGroup::stopped(facts, *age, now));
                let mut last = self.doctor.surveys.last.lock();
                last.entry(facts.id.clone()).or_insert(group);
            }
        }
    }
}

impl Surveys {
    /// The next record of a group that has not moved is usually known.
    fn questions(&self, groups: &[GroupFacts], now: Mono) -> Questions {
        let mut questions = Questions::new();
        for facts in groups {
            let last = self.last.lock();
            let mut known = last.get(&facts.id).into_iter().flat_map(|it| &it.topics);
            for topic in &facts.topics {
                let known = known.next().filter(|it| it.id == topic.id);
                let partitions = questions.entry(topic.id).or_default();
                for (at, position) in topic.positions.iter().enumerate() {
                    let track = known
                        .and_then(|it| it.tracks.get(at))
                        .filter(|it| it.partition == position.partition);
                    let question = partitions.entry(position.partition).or_default();
                    let unmoved = track.filter(|it| it.is_at(position));
                    let wanted = unmoved.map_or(position.offset, Track::wanted_offset);
                    question.offsets.extend(wanted);
                    (question.offsets).extend(unmoved.and_then(|it| it.wanted_successor(now)));
                    question.wants_readers |= !facts.clients.is_empty()
                        && track.map_or(position.is_uncommitted, |it| it.wants_readers(now));
                    if track.is_some_and(|it| it.wants_work(facts.members > 0, now)) {
                        question.share_groups.push(owned(&facts.id));
                    }
                }
            }
        }
        questions
    }

    fn keep_only(&self, groups: &[GroupFacts]) {
        if self.last.lock().len() > groups.len() {
            let ids: HashSet<&Arc<str>> = groups.iter().map(|it| &it.id).collect();
            self.last.lock().retain(|id, _| ids.contains(id));
        }
    }
}

/// Returns whether some records must be looked up again.
fn apply_answers(
    group: &mut TrackedGroup,
    facts: &GroupFacts,
    questions: &Questions,
    now: Now,
) -> bool {
    let mut is_outdated = false;
    for topic in &mut group.topics {
        let partitions = &questions[&topic.id];
        for at in 0..topic.tracks.len() {
            let track = &mut topic.tracks[at];
            let question = &partitions[&track.partition];
            let Some(log) = &question.log else { continue };
            track.note_successor(|offset| {
                let place = question.offsets.binary_search(&offset).ok()?;
                Some(log.next_records.get(place)?.offset)
            });
            let place = track
                .wanted_offset()
                .map(|it| question.offsets.binary_search(&it));
            // The track has changed since the question, for example in another survey.
            is_outdated |= matches!(place, Some(Err(_)));
            let found = place.and_then(|it| log.next_records.get(it.ok()?));
            is_outdated |= topic.observe(at, log, found, facts, now);
        }
    }
    is_outdated
}
