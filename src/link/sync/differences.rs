//! Which offsets of groups to commit, and whether their records have arrived. Pure.
//!
//! Invariant: an offset is at most the high watermark of its mirror, and a stopped partition gets none.

use std::collections::{BTreeMap, HashMap};

use kafka_protocol::protocol::StrBytes;

use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_client::consumer::is_no_records;
use klamm_client::link::groups::{CopiedOffset, GroupOffsets};
use klamm_protocol::links::{DescribedLink, DescribedMirror, PartitionProgress};

/// After this time, a topic in its first copy no longer holds back the offsets of other topics.
const FIRST_COPY_MS: i64 = 60_000;

/// The offsets of one group that differ from the source's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub group: StrBytes,
    pub is_share: bool,
    /// Each with the offset that the group has here.
    pub offsets: Vec<(CopiedOffset, Option<Offset>)>,
}

/// The high watermarks of the source, by the id of the mirror.
pub type Ends = HashMap<TopicId, Vec<Option<Offset>>>;

/// Leaves out groups that have members here. A promoted topic gets offsets up to its end at the promotion,
/// so that a consumer can still move later.
pub fn differences(
    image: &MetadataImage,
    link: &str,
    theirs: &BTreeMap<StrBytes, GroupOffsets>,
    ours: &BTreeMap<StrBytes, GroupOffsets>,
) -> Vec<Difference> {
    let differing = theirs.iter().filter_map(|(name, group)| {
        let own = ours.get(name).filter(|it| it.has_type_of(group));
        if own.is_some_and(|it| it.has_members || it.offsets == group.offsets) {
            return None;
        }
        let offsets = group.offsets.iter().filter_map(|(at, (offset, metadata))| {
            let topic = image.topic(&at.0)?;
            let mirror = image
                .links()
                .mirror(topic.id)
                .filter(|it| *it.link == *link)?;
            let offset = if mirror.is_promoted() {
                mirror.end_of(at.1)?.min(*offset)
            } else {
                *offset
            };
            let stored = own.and_then(|it| it.offsets.get(at));
            let is_known = stored.is_some_and(|(stored, stored_metadata)| {
                if group.is_share {
                    *stored >= offset
                } else {
                    *stored == offset && stored_metadata == metadata
                }
            });
            let copied = CopiedOffset {
                topic_id: topic.id,
                partition: at.1,
                offset,
                metadata: metadata.clone(),
            };
            (!is_known).then(|| (copied, stored.map(|it| it.0)))
        });
        let offsets: Vec<_> = offsets.collect();
        (!offsets.is_empty()).then(|| Difference {
            group: name.clone(),
            is_share: group.is_share,
            offsets,
        })
    });
    differing.collect()
}

/// The first partition that lacks committed records below `ends`, as its topic and a reason. A group may
/// have written them before it committed, so its offsets must wait.
pub fn first_behind<'a>(
    image: &MetadataImage,
    link: &'a DescribedLink,
    ends: &Ends,
    now_ms: TimestampMs,
) -> Option<(&'a str, String)> {
    link.topics
        .iter()
        .filter(|it| !it.is_promoted())
        .find_map(|mirror| {
            let began_ms = image.links().mirror(mirror.topic_id)?.began_ms;
            let is_excused = |it: &PartitionProgress| {
                it.is_stopped
                    || it.problem.as_deref().is_some_and(is_no_records)
                    || (mirror.is_in_first_copy(it)
                        && now_ms.saturating_sub(began_ms) > FIRST_COPY_MS)
            };
            let mut ends = (0..).zip(ends.get(&mirror.topic_id)?);
            let reason = ends.find_map(|(number, end)| {
                let progress = mirror.progress(number);
                let reason =
                    shortfall(progress, *end).filter(|_| !progress.is_some_and(is_excused));
                reason.map(|why| format!("{}-{number} {why}", mirror.name))
            });
            Some((&*mirror.name, reason?))
        })
}

/// Why a mirror does not have all committed records below the source's `end`, as the end of a sentence.
pub fn shortfall(progress: Option<&PartitionProgress>, end: Option<Offset>) -> Option<String> {
    let Some(progress) = progress else {
        return Some("has no leader here that answers".into());
    };
    let Some(end) = end else {
        return Some("has no leader at the source, or the link cannot see it".into());
    };
    if progress.stable_end >= end {
        None
    } else if let Some(problem) = &progress.problem {
        Some(format!("is not copied now: {problem}"))
    } else if progress.end >= end {
        Some(format!(
            "has a transaction that is open at the source since offset {}",
            progress.stable_end
        ))
    } else {
        Some(format!(
            "lacks {} offsets of the source",
            end - progress.end
        ))
    }
}

/// The offsets that can be committed now. `ends` has the topics that still are the originals of their
/// mirrors.
pub fn committable(
    difference: &Difference,
    mirrors: &HashMap<TopicId, &DescribedMirror>,
    ends: &Ends,
) -> Vec<CopiedOffset> {
    let limited = difference.offsets.iter().filter_map(|(copied, stored)| {
        let mirror = mirrors
            .get(&copied.topic_id)
            .filter(|_| ends.contains_key(&copied.topic_id))?;
        let limit = if mirror.is_promoted() {
            *mirror.ends.get(usize::try_from(copied.partition).ok()?)?
        } else {
            mirror
                .progress(copied.partition)
                .filter(|it| !it.is_stopped)?
                .end
        };
        let offset = copied.offset.min(limit);
        let is_useless = offset < copied.offset
            && stored.is_some_and(|stored| {
                stored >= offset && (stored == offset || difference.is_share)
            });
        (!is_useless).then(|| CopiedOffset {
            offset,
            ..copied.clone()
        })
    });
    limited.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use klamm_base::metadata::MetadataRecord;
    use klamm_base::metadata::links::{MirrorState, MirrorTopic};
    use klamm_base::metadata::testing::{partition, topic};

    const ID: TopicId = TopicId::from_u128(7);

    fn image(state: MirrorState, ends: Vec<Offset>) -> MetadataImage {
        let mirror = Arc::new(MirrorTopic {
            link: "old".into(),
            source_id: ID,
            began_ms: 0,
            state,
            ends,
            ..Default::default()
        });
        let mut image = MetadataImage::default();
        for record in [
            topic(7, "t"),
            partition(7, 0),
            MetadataRecord::MirrorTopic {
                topic_id: ID,
                mirror,
            },
        ] {
            image.replay(&record, &mut Default::default()).unwrap();
        }
        image
    }

    fn group(offset: Offset) -> GroupOffsets {
        let offsets = [
            (("t".into(), 0), (offset, "".into())),
            (("other".into(), 0), (1, "".into())),
        ];
        GroupOffsets {
            offsets: offsets.into(),
            ..GroupOffsets::default()
        }
    }

    fn differing(
        image: &MetadataImage,
        theirs: GroupOffsets,
        ours: GroupOffsets,
    ) -> Vec<Difference> {
        differences(
            image,
            "old",
            &[("g".into(), theirs)].into(),
            &[("g".into(), ours)].into(),
        )
    }

    fn offsets(differences: &[Difference]) -> Vec<Offset> {
        differences
            .iter()
            .flat_map(|it| &it.offsets)
            .map(|(copied, _)| copied.offset)
            .collect()
    }

    fn link(progress: PartitionProgress) -> DescribedLink {
        let mirror = DescribedMirror {
            name: "t".into(),
            topic_id: ID,
            ends: vec![5],
            partitions: vec![progress],
            ..Default::default()
        };
        DescribedLink {
            topics: vec![mirror],
            ..Default::default()
        }
    }

    #[test]
    fn offsets_follow_in_both_directions_until_the_group_has_members_here() {
        let mirroring = image(MirrorState::Mirroring, vec![]);
        assert_eq!(offsets(&differing(&mirroring, group(3), group(8))), [3]);
        assert_eq!(differing(&mirroring, group(3), group(3)), []);
        assert_eq!(
            differing(
                &mirroring,
                group(3),
                GroupOffsets {
                    has_members: true,
                    ..group(1)
                }
            ),
            []
        );
        let share = |offset| GroupOffsets {
            is_share: true,
            ..group(offset)
        };
        assert_eq!(differing(&mirroring, share(3), share(8)), []);
        assert_eq!(offsets(&differing(&mirroring, group(3), share(3))), [3]);
        assert_eq!(
            offsets(&differing(
                &image(MirrorState::Promoted, vec![6]),
                group(9),
                group(1)
            )),
            [6]
        );
        assert_eq!(
            differing(&image(MirrorState::Promoted, vec![]), group(9), group(1)),
            [],
            "forced"
        );
    }

    #[test]
    fn offsets_wait_for_committed_records_except_those_of_stopped_or_long_first_copies() {
        let (image, ends) = (
            image(MirrorState::Mirroring, vec![5]),
            Ends::from([(ID, vec![Some(10)])]),
        );
        let waits = |end, stable_end, is_stopped, now_ms| {
            let link = link(PartitionProgress {
                end,
                stable_end,
                is_stopped,
                ..Default::default()
            });
            first_behind(&image, &link, &ends, now_ms).map(|(_, why)| why)
        };
        assert_eq!(waits(12, 10, false, 0), None);
        assert!(waits(12, 9, false, 0).unwrap().contains("transaction"));
        assert!(waits(2, 2, false, 0).unwrap().contains("lacks 8"));
        assert_eq!(waits(2, 2, true, 0), None);
        assert_eq!(waits(2, 2, false, 2 * FIRST_COPY_MS), None);
        assert!(waits(6, 6, false, 2 * FIRST_COPY_MS).is_some());
    }

    #[test]
    fn an_offset_is_limited_to_the_mirror_and_needs_the_original_topic() {
        let difference =
            differing(&image(MirrorState::Mirroring, vec![]), group(9), group(1)).remove(0);
        let committed = |is_stopped, ends: &Ends| {
            let link = link(PartitionProgress {
                end: 4,
                is_stopped,
                ..Default::default()
            });
            let found = committable(&difference, &[(ID, &link.topics[0])].into(), ends);
            found.iter().map(|it| it.offset).collect::<Vec<_>>()
        };
        let ends = Ends::from([(ID, vec![])]);
        assert_eq!(committed(false, &ends), [4]);
        assert!(committed(true, &ends).is_empty() && committed(false, &Ends::new()).is_empty());
    }
}
