//! The offsets of one dead-letter partition that a redrive still has to look at. Pure.
//!
//! They are stored as a committed offset, from which on all letters are open. Its metadata has the id of
//! the topic, and the earlier ranges with skipped letters: `ID 5-6 17-20`. While letters are being
//! sent, `sending:START:END:PRODUCER-ID:EPOCH` follows. The last word, `dropped:FROM:3:4:9:12`, has the ranges
//! from the offset FROM on whose letters were given up.
//!
//! More ranges than [`PLAIN_RANGES`] are written as one that covers them all. `runs:PACKED` then has the lengths of its open
//! and finished parts in turn. A reader that does not know this word sends some letters again, and loses none.

use std::ops::Range;

use serde::Serialize;

use super::runs;
use crate::bounds::Bounds;
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId, TopicId};

/// So many ranges fit into the default of `offset.metadata.max.bytes`.
const PLAIN_RANGES: usize = 150;
/// So many packed bits fit into it as well.
const PACKED_BITS: usize = 3800 * 6;
/// The most bits that splitting a range adds.
const SPLIT_BITS: usize = 256;

/// The open letters at these offsets may have been sent, with one batch for each partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Attempt {
    pub offsets: Range<Offset>,
    /// No other attempt has the same id and epoch.
    pub producer: (ProducerId, ProducerEpoch),
}

impl Attempt {
    fn parse(word: &str) -> Option<Self> {
        let mut numbers = word.strip_prefix("sending:")?.split(':');
        let mut next = || numbers.next()?.parse::<i64>().ok();
        Some(Self {
            offsets: next()?..next()?,
            producer: (next()?, next()?.try_into().ok()?),
        })
    }
}

/// The letters that were finished without being sent.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Dropped {
    /// It is unknown for the letters before this offset.
    from: Offset,
    /// Sorted, and none is empty.
    ranges: Vec<(Offset, Offset)>,
}

impl Dropped {
    fn parse(word: &str) -> Option<Self> {
        let words = word.strip_prefix("dropped:")?.split(':');
        let numbers: Vec<Offset> = words.map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let (from, bounds) = numbers.split_first()?;
        let ranges = bounds
            .as_chunks()
            .0
            .iter()
            .map(|&[start, end]| (start, end));
        Some(Self {
            from: *from,
            ranges: ranges.collect(),
        })
    }

    fn add(&mut self, offsets: &Range<Offset>) {
        let at = self.ranges.partition_point(|it| it.0 < offsets.start);
        match self.ranges[..at].last_mut() {
            Some((_, end)) if *end >= offsets.start => *end = offsets.end.max(*end),
            _ => self.ranges.insert(at, (offsets.start, offsets.end)),
        }
    }

    /// Leaves out the oldest ranges if there are more than `most`.
    fn word(&self, most: usize) -> String {
        let (omitted, kept) = self.ranges.split_at(self.ranges.len().saturating_sub(most));
        let from = omitted.iter().map(|it| it.1).fold(self.from, Offset::max);
        let ranges = kept.iter().map(|(start, end)| format!(":{start}:{end}"));
        format!("dropped:{from}{}", ranges.collect::<String>())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Progress {
    topic_id: TopicId,
    /// Sorted, and none is empty. The last one has no end.
    open: Vec<Range<Offset>>,
    /// The size of `open` if it is packed.
    bits: usize,
    /// Set while its result is unknown.
    pub attempt: Option<Attempt>,
    dropped: Dropped,
}

impl Progress {
    /// An offset without metadata comes from an older version, or from `group reset-offsets`.
    pub fn load(stored: Option<(Offset, &str)>, topic_id: TopicId, bounds: Bounds) -> Self {
        let is_of_this_topic = |(_, metadata): &(Offset, &str)| {
            let id = metadata.split(' ').next().map(str::parse::<TopicId>);
            id.and_then(Result::ok).is_none_or(|id| id == topic_id)
        };
        let (offset, metadata) = stored.filter(is_of_this_topic).unwrap_or((0, ""));
        // New letters take the offsets that a truncated log has lost.
        let offset = offset.min(bounds.latest);
        let ranges = metadata.split(' ').skip(1).filter_map(|word| {
            let (start, end) = word.split_once('-')?;
            Some(start.parse::<Offset>().ok()?..end.parse().ok()?)
        });
        let mut ranges = Vec::from_iter(ranges);
        let packed = metadata
            .split(' ')
            .find_map(|it| runs::unpack(it.strip_prefix("runs:")?));
        if let (Some(lengths), [covering]) = (packed, &ranges[..]) {
            let mut end = covering.start;
            let parts = lengths.into_iter().map(|length| {
                let start = end;
                end = end.saturating_add(length);
                start..end
            });
            ranges = Vec::from_iter(parts).into_iter().step_by(2).collect();
        }
        let mut open: Vec<Range<Offset>> = Vec::new();
        for Range { start, end } in ranges {
            let range = start.max(open.last().map_or(0, |it| it.end))..end.min(offset);
            open.extend(Some(range).filter(|it| !it.is_empty()));
        }
        open.push(offset..Offset::MAX);
        let attempt = metadata.split(' ').find_map(Attempt::parse);
        let dropped = metadata.split(' ').find_map(Dropped::parse);
        let mut dropped = dropped.unwrap_or(Dropped {
            from: offset,
            ranges: Vec::new(),
        });
        (dropped.ranges).retain(|(_, end)| bounds.earliest < *end && *end <= offset);
        let mut progress = Self {
            topic_id,
            open,
            bits: 0,
            dropped,
            attempt: attempt.filter(|it| it.offsets.end <= bounds.latest),
        };
        progress.finish(0..bounds.earliest);
        progress.tidy();
        progress
    }

    /// The offset and the metadata to commit.
    pub fn stored(&self) -> (Offset, String) {
        let (last, earlier) = self.open.split_last().expect("the last range has no end");
        let mut metadata = self.topic_id.to_string();
        match earlier {
            [first, .., final_one] if self.open.len() > PLAIN_RANGES => {
                metadata += &format!(
                    " {}-{} runs:{}",
                    first.start,
                    final_one.end,
                    runs::pack(self.lengths())
                );
            }
            _ => metadata.extend(earlier.iter().map(|it| format!(" {}-{}", it.start, it.end))),
        }
        if let Some(Attempt { offsets, producer }) = &self.attempt {
            let (Range { start, end }, (id, epoch)) = (offsets, producer);
            metadata += &format!(" sending:{start}:{end}:{id}:{epoch}");
        }
        (
            last.start,
            format!(
                "{metadata} {}",
                self.dropped
                    .word(PLAIN_RANGES.saturating_sub(self.open.len()))
            ),
        )
    }

    /// The offsets that a run still has to look at. The last range ends at `Offset::MAX`.
    pub fn open(&self) -> &[Range<Offset>] {
        &self.open
    }

    pub fn dropped(&self) -> &Dropped {
        &self.dropped
    }

    /// The first open offset that is not below `from`.
    pub fn next_open(&self, from: Offset) -> Offset {
        let at = self.open.partition_point(|it| it.end <= from);
        self.open.get(at).map_or(from, |it| it.start.max(from))
    }

    /// How many further ranges can be stored. Each call of `finish` adds at most one.
    pub fn room(&self) -> usize {
        let packed = PACKED_BITS.saturating_sub(self.bits) / SPLIT_BITS;
        PLAIN_RANGES.saturating_sub(self.open.len()).max(packed)
    }

    /// Of the open and the finished ranges in turn, up to the last open one.
    fn lengths(&self) -> impl Iterator<Item = i64> {
        self.open
            .array_windows()
            .flat_map(|[one, next]| [one.end - one.start, next.start - one.end])
    }

    /// Joins ranges that touch, so that all lengths are positive.
    fn tidy(&mut self) {
        self.open.dedup_by(|next, one| {
            let touches = one.end == next.start;
            if touches {
                one.end = next.end;
            }
            touches
        });
        self.bits = self.lengths().map(runs::bits).sum();
    }

    /// Whether the result of finishing these offsets can be stored.
    pub fn can_finish(&self, offsets: &Range<Offset>) -> bool {
        let splits = |it: &Range<Offset>| it.start < offsets.start && offsets.end < it.end;
        self.room() > 0 || !self.open.iter().any(splits)
    }

    /// Finishes offsets whose letter was not sent.
    pub fn give_up(&mut self, offsets: Range<Offset>) {
        self.dropped.add(&offsets);
        self.finish(offsets);
    }

    /// No later run must look at these offsets.
    pub fn finish(&mut self, offsets: Range<Offset>) {
        if offsets.is_empty() {
            return;
        }
        let rests = self.open.iter().flat_map(|it| {
            [
                it.start..it.end.min(offsets.start),
                it.start.max(offsets.end)..it.end,
            ]
        });
        self.open = rests.filter(|it| !it.is_empty()).collect();
        self.tidy();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: TopicId = TopicId::from_u128(7);

    fn load(offset: Offset, metadata: &str, earliest: Offset) -> Progress {
        Progress::load(
            Some((offset, metadata)),
            ID,
            Bounds {
                earliest,
                latest: 50,
            },
        )
    }

    #[test]
    fn skipped_letters_stay_open_until_they_are_finished_or_deleted() {
        let mut progress = load(0, "", 0);
        for offsets in [0..5, 6..17, 20..30] {
            progress.finish(offsets);
        }
        let (offset, metadata) = progress.stored();
        assert_eq!(
            (offset, &*metadata),
            (30, &*format!("{ID} 5-6 17-20 dropped:0"))
        );
        assert_eq!(load(offset, &metadata, 0), progress);
        assert_eq!(
            [0, 6, 18, 20, 40].map(|it| progress.next_open(it)),
            [5, 17, 18, 30, 40]
        );
        assert_eq!(
            load(offset, &metadata, 18).stored().1,
            format!("{ID} 18-20 dropped:0")
        );
    }

    #[test]
    fn letters_that_were_given_up_are_known_while_there_is_room() {
        let mut progress = load(3, "", 0);
        progress.finish(5..7);
        for offsets in [7..8, 8..10, 3..5] {
            progress.give_up(offsets);
        }
        let (offset, metadata) = progress.stored();
        assert_eq!(metadata, format!("{ID} dropped:3:3:5:7:10"));
        assert_eq!(load(offset, &metadata, 0), progress);
        assert_eq!(progress.dropped.word(1), "dropped:5:7:10");
    }

    #[test]
    fn progress_applies_only_to_the_letters_that_it_was_stored_for() {
        assert_eq!(load(30, "", 0).next_open(0), 30);
        assert_eq!(
            load(30, &TopicId::from_u128(8).to_string(), 0).next_open(0),
            0
        );
        assert_eq!(load(70, &ID.to_string(), 0).next_open(0), 50);
    }

    #[test]
    fn attempt_is_stored_and_applies_only_while_its_letters_exist() {
        let mut progress = load(10, &format!("{ID} 5-6"), 0);
        for (end, is_kept) in [(50, true), (51, false)] {
            progress.attempt = Some(Attempt {
                offsets: 10..end,
                producer: (1000, 3),
            });
            let (offset, metadata) = progress.stored();
            let loaded = load(offset, &metadata, 0);
            assert_eq!(loaded.open, progress.open);
            assert_eq!(loaded.attempt, progress.attempt.clone().filter(|_| is_kept));
        }
    }

    #[test]
    fn thousands_of_scattered_letters_fit() {
        let bounds = Bounds {
            earliest: 0,
            latest: 9000,
        };
        let mut progress = Progress::load(None, ID, bounds);
        for offset in (0..9000).step_by(3) {
            assert!(progress.can_finish(&(offset..offset + 1)));
            progress.finish(offset..offset + 1);
        }
        let (offset, metadata) = progress.stored();
        assert!(metadata.starts_with(&format!("{ID} 1-8997 runs:")));
        assert_eq!(
            Progress::load(Some((offset, &metadata)), ID, bounds).open,
            progress.open
        );
    }

    #[test]
    fn a_full_progress_fits_into_the_metadata_and_can_only_shrink() {
        let (mut progress, mut offset) = (load(0, "", 0), 100_000_000_000);
        while progress.can_finish(&(offset..offset + 1)) {
            progress.give_up(offset..offset + 1);
            offset += 3;
        }
        progress.attempt = Some(Attempt {
            offsets: offset..offset + 1,
            producer: (ProducerId::MAX, ProducerEpoch::MAX),
        });
        assert!(progress.stored().1.len() <= 4096);
        assert!(progress.can_finish(&(0..1)));
    }
}
