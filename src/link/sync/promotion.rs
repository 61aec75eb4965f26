//! Completes a promotion when the source has been quiet and the mirrors have all its records.

use std::collections::BTreeMap;
use std::time::Duration;

use super::differences::shortfall;
use super::{OFFSETS_INTERVAL, RoundError, Synchronizer};
use crate::source;
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::links::MirrorState;
use klamm_base::time::Mono;
use klamm_client::ClusterMetadata;
use klamm_client::cluster::Topics;
use klamm_client::link::inventory::Inventory;
use klamm_client::metadata::Topic;
use klamm_client::offsets::OffsetSpec;
use klamm_protocol::links::{Action, DescribedLink, DescribedMirror, MirrorChange, Note, note};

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

impl Quiet {
    /// Any change of the candidates starts the time again.
    fn after(before: Option<Self>, candidates: &Candidates, now: Mono) -> Self {
        match before {
            Some(before) if before.candidates == *candidates => before,
            before => {
                let earlier = |id| before.as_ref()?.candidates.get(id);
                let moved = candidates
                    .iter()
                    .filter(|(id, it)| earlier(*id).is_some_and(|earlier| earlier.ends != it.ends));
                Self {
                    since: now,
                    candidates: candidates.clone(),
                    written: moved.map(|(_, it)| it.name.clone()).collect(),
                }
            }
        }
    }

    fn is_long_enough(&self, now: Mono) -> bool {
        let needed_ms = self.candidates.values().map(|it| it.quiet_ms.max(0)).max();
        needed_ms.is_some_and(|ms| now.since(self.since) >= Duration::from_millis(ms as u64))
    }
}

impl Synchronizer {
    pub(super) async fn promote(&mut self) -> Result<(), RoundError> {
        let (candidates, metadata) = self.candidates().await?;
        if !self.is_quiet(&candidates) {
            return Ok(());
        }
        self.survey().await?;
        let described = self.links.described(&self.running.name).await;
        let mirror =
            |id: &TopicId, name: &str| described.mirror(name).filter(|it| it.topic_id == *id);
        let unequal = candidates
            .iter()
            .flat_map(|(id, it)| obstacles_of(&it.name, mirror(id, &it.name), &it.ends));
        let left_behind = described
            .notes_of(&[note::TOPIC_NOT_COPIED])
            .filter(|_| described.link.is_closing);
        if self.waits_for(unequal.chain(left_behind.cloned()).collect()) {
            return Ok(());
        }
        let originals: Vec<&Topic> = candidates
            .values()
            .filter_map(|it| metadata.topics.get(&it.name))
            .collect();
        let refusals = self.copy_topics(&originals).await?;
        if self.waits_for(refusals) {
            return Ok(());
        }
        let mut starts =
            source::offsets(self.running.client(), &originals, OffsetSpec::Earliest).await?;
        let read_at = self.now();
        let mut inventory = self.take_inventory().await?;
        inventory.groups.error.take().map_or(Ok(()), Err)?;
        if self.waits_for(unknown(&inventory, &described, &metadata)) {
            tokio::time::sleep(OFFSETS_INTERVAL).await;
            return Ok(());
        }
        self.set_notes(note::PROMOTION_WAITS, []);
        let mut snapshot = self.compare(read_at, &inventory.groups).await?;
        if snapshot.margin.is_none() {
            return Err(RoundError::Own(
                "the share groups of this cluster cannot be read".into(),
            ));
        }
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
                starts: later_starts(
                    described.mirror(&candidate.name),
                    starts.remove(&candidate.name).unwrap_or_default(),
                ),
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

    /// Shows the obstacles in the status, if there are any.
    fn waits_for(&self, obstacles: Vec<Note>) -> bool {
        let waits = !obstacles.is_empty();
        if waits {
            let kind = note::PROMOTION_WAITS;
            self.set_notes(
                kind,
                obstacles.into_iter().map(|it| Note {
                    kind: kind.into(),
                    ..it
                }),
            );
        }
        waits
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
        let mut ends = source::ends(self.running.client(), &originals.collect::<Vec<_>>()).await?;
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
        let now = self.now();
        let quiet = Quiet::after(self.quiet.take(), candidates, now);
        let is_quiet = quiet.is_long_enough(now);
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

/// What the source may have beside the records of the `promoting` topics, and the offsets that it has shown.
fn unknown(inventory: &Inventory, link: &DescribedLink, promoting: &ClusterMetadata) -> Vec<Note> {
    let mut notes = inventory.hidden_groups.clone();
    if link.link.is_closing {
        notes.extend_from_slice(&inventory.hidden_topics);
        // A topic that was created in this round is not promoted with the others.
        let is_included = |name: &str| {
            link.mirror(name)
                .is_some_and(|it| it.is_promoted() || promoting.topics.contains_key(name))
        };
        let new = inventory
            .topics()
            .map(|it| &it.name)
            .filter(|it| !is_included(it));
        notes.extend(
            new.map(|name| Note::warning(format!("Topic {name} is not copied yet.")).topic(name)),
        );
    }
    for (name, group) in &inventory.groups.groups {
        if group
            .unstable
            .iter()
            .any(|topic| promoting.topics.contains_key(topic.as_str()))
        {
            notes.push(
                Note::warning(format!(
                    "A transaction with offsets of group {name} is open at the source."
                ))
                .group(name),
            );
        }
    }
    notes
}

/// See [`MirrorChange::starts`].
fn later_starts(mirror: Option<&DescribedMirror>, starts: Vec<Option<Offset>>) -> Vec<Offset> {
    let own = |number| Some(mirror?.progress(number)?.start);
    (0..)
        .zip(starts)
        .map(|(number, start)| start.filter(|_| start > own(number)).unwrap_or(0))
        .collect()
}

/// The partitions of a topic that do not have exactly the records of the source, which has these `ends`.
pub(crate) fn obstacles_of(
    name: &str,
    mirror: Option<&DescribedMirror>,
    ends: &[Option<Offset>],
) -> Vec<Note> {
    let obstacle = |text: String| Note::new(note::PROMOTION_WAITS, text).topic(name);
    let Some(mirror) = mirror.filter(|it| it.partition_count as usize == ends.len()) else {
        return vec![obstacle(format!(
            "Topic {name} is gone at the source, or has other partitions there."
        ))];
    };
    let unequal = (0..).zip(ends).filter_map(|(number, end)| {
        let progress = mirror.progress(number);
        let doubt = progress
            .filter(|it| it.is_stopped || !it.is_compared || Some(it.end) != *end)
            .map(|progress| {
                let problem = progress
                    .problem
                    .as_deref()
                    .unwrap_or("the source has not confirmed its last batch");
                format!("may differ from the source: {problem}")
            });
        let why = shortfall(progress, *end).or(doubt)?;
        Some(obstacle(format!("Partition {name}-{number} {why}.")))
    });
    unequal.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::links::PartitionProgress;

    fn candidates(end: Offset) -> Candidates {
        let candidate = Candidate {
            name: "t".into(),
            since_ms: 1,
            quiet_ms: 1000,
            ends: vec![Some(end)],
        };
        [(TopicId::nil(), candidate)].into()
    }

    /// One partition with the offsets 3 to 9.
    fn mirror(change: impl FnOnce(&mut PartitionProgress)) -> DescribedMirror {
        let mut progress = PartitionProgress {
            start: 3,
            end: 10,
            stable_end: 10,
            is_compared: true,
            ..PartitionProgress::default()
        };
        change(&mut progress);
        DescribedMirror {
            partition_count: 1,
            partitions: vec![progress],
            ..DescribedMirror::default()
        }
    }

    #[test]
    fn record_at_the_source_starts_the_quiet_time_again() {
        let at = Mono::from_millis;
        let first = Quiet::after(None, &candidates(10), at(0));
        let same = Quiet::after(Some(first), &candidates(10), at(999));
        assert!(!same.is_long_enough(at(999)) && same.is_long_enough(at(1000)));
        assert!(same.written.is_empty());
        let moved = Quiet::after(Some(same), &candidates(11), at(1000));
        assert!(!moved.is_long_enough(at(1999)) && moved.is_long_enough(at(2000)));
        assert_eq!(moved.written, ["t"]);
        assert!(!Quiet::after(None, &Candidates::new(), at(0)).is_long_enough(at(9000)));
    }

    #[test]
    fn only_a_compared_mirror_with_the_same_end_is_promoted() {
        assert!(obstacles_of("t", Some(&mirror(|_| ())), &[Some(10)]).is_empty());
        let waits = |it: &mut PartitionProgress| it.problem = Some("a gap".into());
        for (mirror, ends, why) in [
            (mirror(|_| ()), &[Some(12)][..], "lacks 2 offsets"),
            (mirror(|_| ()), &[Some(9)], "may differ"),
            (mirror(|_| ()), &[None], "no leader at the source"),
            (mirror(|_| ()), &[], "is gone"),
            (mirror(|_| ()), &[Some(10), Some(0)], "other partitions"),
            (mirror(waits), &[Some(11)], "t-0 is not copied now: a gap"),
            (
                mirror(|it| it.is_compared = false),
                &[Some(10)],
                "not confirmed",
            ),
            (mirror(|it| it.is_stopped = true), &[Some(10)], "may differ"),
            (
                mirror(|it| it.stable_end = 8),
                &[Some(10)],
                "since offset 8",
            ),
            (mirror(|it| it.partition = 1), &[Some(10)], "no leader here"),
        ] {
            let obstacles = obstacles_of("t", Some(&mirror), ends);
            assert!(
                obstacles.len() == 1 && obstacles[0].text.contains(why),
                "{why}: {obstacles:?}"
            );
        }
    }

    #[test]
    fn promotion_deletes_only_what_the_source_is_known_to_have_deleted() {
        for (start, expected) in [(Some(5), 5), (Some(3), 0), (Some(1), 0), (None, 0)] {
            assert_eq!(later_starts(Some(&mirror(|_| ())), vec![start]), [expected]);
        }
    }
}
