//! Completes a promotion when the source has been quiet and the mirrors have all its records.

use std::collections::BTreeMap;
use std::time::Duration;

use super::differences::{progress_of, shortfall};
use super::topics::source_ends;
use super::{RoundError, Synchronizer};
use crate::source;
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::links::MirrorState;
use klamm_base::time::Mono;
use klamm_client::ClusterMetadata;
use klamm_client::cluster::Topics;
use klamm_client::metadata::Topic;
use klamm_protocol::links::{Action, DescribedLink, MirrorChange, Note, note};

/// A promoting topic with the ends of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Candidate {
    name: String,
    since_ms: TimestampMs,
    quiet_ms: i64,
    /// Empty if the source lacks the topic.
    ends: Vec<Option<Offset>>,
}

type Candidates = BTreeMap<TopicId, Candidate>;

pub(super) struct Quiet {
    since: Mono,
    candidates: Candidates,
    /// The topics whose ends have moved last.
    written: Vec<String>,
}

impl Synchronizer {
    pub(super) async fn promote(&mut self) -> Result<(), RoundError> {
        let (candidates, metadata) = self.candidates().await?;
        if !self.is_quiet(&candidates) {
            return Ok(());
        }
        self.survey().await?;
        let described = self.described().await;
        let mut obstacles = obstacles(&candidates, &described);
        if described.link.is_closing {
            let left_behind = described
                .notes
                .iter()
                .filter(|it| it.kind == note::TOPIC_NOT_COPIED);
            obstacles.extend(left_behind.map(|it| Note {
                kind: note::PROMOTION_WAITS.into(),
                ..it.clone()
            }));
        }
        let is_ready = obstacles.is_empty();
        self.set_notes(note::PROMOTION_WAITS, obstacles);
        if !is_ready {
            return Ok(());
        }
        let originals: Vec<&Topic> = candidates
            .values()
            .filter_map(|it| metadata.topics.get(&it.name))
            .collect();
        if let Some(failed) = self.copy_topics(&originals).await?.pop() {
            self.set_notes(
                note::PROMOTION_WAITS,
                [Note {
                    kind: note::PROMOTION_WAITS.into(),
                    ..failed
                }],
            );
            return Ok(());
        }
        let (read_at, mut theirs) = self.read_source().await?;
        theirs.error.take().map_or(Ok(()), Err)?;
        let mut snapshot = self.compare(read_at, &theirs).await?;
        snapshot.ends = candidates.keys().map(|id| (*id, Vec::new())).collect();
        self.pending = None;
        self.commit(&snapshot, &described).await?;
        // These steps have taken time, in which a producer may have written.
        if self.candidates().await?.0 != candidates {
            return Ok(());
        }
        let changes = candidates
            .into_iter()
            .map(|(topic_id, candidate)| MirrorChange {
                name: candidate.name,
                topic_id,
                ends: candidate.ends.into_iter().flatten().collect(),
                since_ms: candidate.since_ms,
                ..MirrorChange::default()
            });
        self.change(Action::CompletePromotion, changes.collect())
            .await
            .map(drop)
    }

    async fn candidates(&self) -> Result<(Candidates, ClusterMetadata), RoundError> {
        let image = self.image();
        let promoting = image
            .topics_of_link(&self.running.name)
            .filter_map(|(topic, mirror)| match mirror.state {
                MirrorState::Promoting { since_ms, quiet_ms } => {
                    Some((topic, mirror, since_ms, quiet_ms))
                }
                _ => None,
            });
        let promoting: Vec<_> = promoting.collect();
        let names: Vec<&str> = promoting.iter().map(|(topic, ..)| &*topic.name).collect();
        let metadata = source::metadata(
            self.running.client(),
            &self.running.link,
            Topics::Named(&names),
        )
        .await?;
        let originals = promoting.iter().filter_map(|(topic, mirror, ..)| {
            source::original(&metadata, &topic.name, mirror).ok()
        });
        let mut ends = source_ends(self.running.client(), &originals.collect::<Vec<_>>()).await?;
        let candidates = promoting.into_iter().map(|(topic, _, since_ms, quiet_ms)| {
            let (name, ends) = (
                topic.name.to_string(),
                ends.remove(&*topic.name).unwrap_or_default(),
            );
            (
                topic.id,
                Candidate {
                    name,
                    since_ms,
                    quiet_ms,
                    ends,
                },
            )
        });
        Ok((candidates.collect(), metadata))
    }

    /// Whether the ends have not moved for the time that the promotion asks for.
    fn is_quiet(&mut self, candidates: &Candidates) -> bool {
        let (now, before) = (self.now(), self.quiet.take());
        let quiet = match before {
            Some(before) if before.candidates == *candidates => before,
            before => {
                let earlier = |id| before.as_ref()?.candidates.get(id);
                let moved = candidates
                    .iter()
                    .filter(|(id, it)| earlier(*id).is_some_and(|earlier| earlier.ends != it.ends));
                let written = moved.map(|(_, it)| it.name.clone()).collect();
                Quiet {
                    since: now,
                    candidates: candidates.clone(),
                    written,
                }
            }
        };
        let needed_ms = candidates.values().map(|it| it.quiet_ms.max(0)).max();
        let is_quiet =
            needed_ms.is_some_and(|ms| now.since(quiet.since) >= Duration::from_millis(ms as u64));
        if !is_quiet {
            let notes = quiet.written.iter().map(|topic| {
                Note::new(
                    note::PROMOTION_WAITS,
                    format!("Topic {topic} still gets records at the source."),
                )
                .topic(topic)
            });
            self.set_notes(note::PROMOTION_WAITS, notes);
        }
        self.quiet = Some(quiet);
        is_quiet
    }
}

/// The partitions that do not have exactly the records of the source.
fn obstacles(candidates: &Candidates, described: &DescribedLink) -> Vec<Note> {
    let mirrors: BTreeMap<TopicId, _> = described
        .topics
        .iter()
        .map(|it| (it.topic_id, it))
        .collect();
    let mut notes = Vec::new();
    for (id, Candidate { name, ends, .. }) in candidates {
        let mut add = |text: String| notes.push(Note::new(note::PROMOTION_WAITS, text).topic(name));
        let Some(mirror) = mirrors
            .get(id)
            .filter(|it| it.partition_count as usize == ends.len())
        else {
            add(format!(
                "Topic {name} is gone at the source, or has other partitions there."
            ));
            continue;
        };
        for (number, end) in (0..).zip(ends) {
            let progress = progress_of(mirror, number);
            let doubt = progress
                .filter(|it| it.is_stopped || !it.is_compared || Some(it.end) != *end)
                .map(|it| {
                    let problem = it
                        .problem
                        .as_deref()
                        .unwrap_or("the source has not confirmed its last batch");
                    format!("may differ from the source: {problem}")
                });
            if let Some(why) = shortfall(progress, *end).or(doubt) {
                add(format!("Partition {name}-{number} {why}."));
            }
        }
    }
    notes
}
