//! The expired records of a partition, and which of them stay for their readers. Pure.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;

use klamm_base::ids::{Offset, TimestampMs};
use klamm_replica::fetcher::PartitionId;
use klamm_storage::{Clearance, ExpiredSegment};

/// A partition names this many of the groups that are furthest behind.
pub(super) const READERS_MAX: usize = 5;

#[derive(Clone, Debug)]
pub(super) struct Hold {
    /// When the segments had expired.
    time: TimestampMs,
    start: Offset,
    /// Not empty.
    segments: Vec<ExpiredSegment>,
    /// The furthest behind first. Without a name, the groups are unknown.
    readers: Vec<(Offset, Option<StrBytes>)>,
    /// The records below this offset go for lack of space.
    given_up_to: Offset,
}

impl Hold {
    pub fn new(time: TimestampMs, start: Offset, segments: Vec<ExpiredSegment>) -> Self {
        assert!(!segments.is_empty(), "only expired records are held");
        Self {
            time,
            start,
            segments,
            readers: Vec::new(),
            given_up_to: 0,
        }
    }

    pub fn add_reader(&mut self, group: Option<StrBytes>, offset: Offset) {
        let offset = offset.max(self.start);
        match self.readers.iter_mut().find(|(_, name)| *name == group) {
            Some((known, _)) => *known = offset.min(*known),
            None => self.readers.push((offset, group)),
        }
        self.readers.sort();
        self.readers.truncate(READERS_MAX);
    }

    /// A group that has only transaction markers and aborted records left needs none of them. `first_record`
    /// returns the offset of the first other record from an offset on.
    pub fn pass_markers(&mut self, first_record: impl Fn(Offset) -> Offset) {
        let limit = self.segments[self.segments.len() - 1].end;
        for (offset, _) in self
            .readers
            .iter_mut()
            .filter(|(offset, _)| *offset < limit)
        {
            *offset = first_record(*offset);
        }
        self.readers.sort();
    }

    pub fn clearance(&self) -> Clearance {
        let needed = self.readers.first().map_or(Offset::MAX, |it| it.0);
        Clearance {
            time: self.time,
            below: needed.max(self.given_up_to),
        }
    }

    fn kept(&self) -> impl Iterator<Item = &ExpiredSegment> + Clone {
        let below = self.clearance().below;
        self.segments.iter().filter(move |it| it.end > below)
    }

    pub fn keeps_records(&self) -> bool {
        self.kept().next().is_some()
    }

    /// Each reader with the expired offsets that it needs, and the bytes of their segments.
    pub fn shares(&self) -> impl Iterator<Item = (Option<&StrBytes>, i64, u64)> {
        self.readers.iter().filter_map(|(offset, group)| {
            let needed = self.kept().filter(|it| it.end > *offset);
            let offsets = needed.clone().last()?.end - self.given_up_to.max(*offset);
            Some((group.as_ref(), offsets, needed.map(|it| it.bytes).sum()))
        })
    }
}

/// Gives up the oldest segments of these partitions until they free `missing` bytes on each of their disks.
/// Returns the partitions that have changed.
pub(super) fn give_up(
    holds: &mut BTreeMap<PartitionId, Hold>,
    shortages: &[(u64, Vec<PartitionId>)],
) -> Vec<PartitionId> {
    let mut raised = BTreeMap::<PartitionId, Offset>::new();
    for (missing, partitions) in shortages {
        let mut segments = Vec::new();
        for (id, hold) in partitions.iter().filter_map(|id| holds.get_key_value(id)) {
            // A segment goes only after the ones before it.
            let mut arrival = TimestampMs::MIN;
            segments.extend(hold.kept().filter(|it| it.bytes > 0).map(|it| {
                arrival = arrival.max(it.arrival);
                let counts_already = raised.get(id).is_some_and(|end| it.end <= *end);
                (!counts_already, arrival, it.end, *id, it.bytes)
            }));
        }
        segments.sort_unstable();
        let mut freed = 0;
        for (_, _, end, id, bytes) in segments {
            if freed >= *missing {
                break;
            }
            freed += bytes;
            let known = raised.entry(id).or_insert(end);
            *known = end.max(*known);
        }
    }
    for (id, hold) in holds.iter_mut() {
        hold.given_up_to = raised.get(id).copied().unwrap_or(hold.given_up_to);
    }
    raised.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use klamm_base::ids::TopicId;

    use super::*;

    /// Segments of 10 offsets and 100 bytes with these arrival times.
    fn hold(arrivals: &[TimestampMs], readers: &[(&'static str, Offset)]) -> Hold {
        let segments = (1..).zip(arrivals).map(|(n, &arrival)| ExpiredSegment {
            end: 10 * n,
            bytes: 100,
            arrival,
        });
        let mut hold = Hold::new(1000, 0, segments.collect());
        for (group, offset) in readers {
            hold.add_reader(Some((*group).into()), *offset);
        }
        hold
    }

    #[test]
    fn slowest_group_decides_and_each_is_shown_with_its_share() {
        let held = hold(&[1, 2, 3], &[("a", 25), ("b", 12), ("c", 30), ("a", 27)]);
        assert_eq!(held.clearance().below, 12);
        let shares = held
            .shares()
            .map(|(group, n, bytes)| (&**group.unwrap(), n, bytes));
        assert_eq!(Vec::from_iter(shares), [("b", 18, 200), ("a", 5, 100)]);
        assert!(!hold(&[1, 2, 3], &[("c", 30)]).keeps_records());
        assert_eq!(hold(&[1], &[]).clearance(), Clearance::all(1000));
    }

    #[test]
    fn last_marker_keeps_no_segment() {
        let mut held = hold(&[1], &[("a", 9)]);
        held.pass_markers(|offset| offset + 1);
        assert!(!held.keeps_records());
    }

    #[test]
    fn full_disks_take_the_oldest_segments_and_no_more_than_they_need() {
        let [a, b, c] = [0, 1, 2].map(|n| (TopicId::nil(), n));
        let mut holds = BTreeMap::from([
            (a, hold(&[1, 4, 6], &[("g", 0)])),
            (b, hold(&[2, 3, 5], &[("g", 15)])),
            (c, hold(&[0], &[("g", 0)])),
        ]);
        // The second disk profits from what the first one needs.
        let changed = give_up(&mut holds, &[(250, vec![a, b]), (200, vec![a, b])]);
        assert_eq!(changed, [a, b]);
        assert_eq!(
            [a, b, c].map(|id| holds[&id].clearance().below),
            [20, 20, 0]
        );
    }
}
