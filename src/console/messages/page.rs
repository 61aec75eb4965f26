//! Merges the messages of several partitions into one page, in the order of their timestamps. Pure.
//!
//! Each partition is read in the order of its offsets, from either end. The rank of a record is the worst
//! timestamp that its partition has had so far, so ranks only grow even if timestamps are out of order.
//!
//! Invariants:
//! - a page holds at most as many messages as it may still release, and few if they are large
//! - the cursor covers every record that was neither released nor rejected by the filter

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Deserialize;

use klamm_base::ids::{Offset, TimestampMs};

/// The first fetch of a partition is small, because most pages need only a few of its records.
const FIRST_FETCH_BYTES: usize = 128 << 10;
const LARGEST_FETCH_BYTES: usize = 2 << 20;
/// A page ends early rather than hold more. It always has room for one message.
const HELD_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    #[default]
    Newest,
    Oldest,
}

/// A partition and a range of its offsets.
pub type Span = (i32, Offset, Offset);

/// The rank and the turned partition of a record. Smaller ones come first.
pub type Place = (i64, i64);

/// The state of reading one partition.
#[derive(Clone, Debug)]
pub struct Lane {
    pub partition: i32,
    pub unread: Range<Offset>,
    /// No unread record has a smaller rank.
    pub rank: i64,
    /// Kafka reads only forward. To read backward, a fetch begins this many offsets before the end.
    pub window: i64,
    pub fetch_bytes: usize,
}

pub struct Found {
    pub rank: i64,
    pub offset: Offset,
    pub json: String,
}

pub struct Page {
    order: Order,
    lanes: BTreeMap<i32, Lane>,
    /// Messages that wait, because another partition may still have one that comes before them. The last
    /// part of the key is the offset, converted by [`Order::turned`].
    held: BTreeMap<(Place, i64), String>,
    /// How many messages may still be released.
    room: usize,
}

impl Order {
    /// Turns a timestamp, a partition or an offset into a number that grows while reading, and back.
    pub fn turned(self, number: TimestampMs) -> i64 {
        match self {
            Self::Newest => !number,
            Self::Oldest => number,
        }
    }

    /// The part of `range` from `offset` on, in this order.
    pub fn rest(self, range: &Range<Offset>, offset: Offset) -> Range<Offset> {
        match self {
            Self::Newest => range.start..offset + 1,
            Self::Oldest => offset..range.end,
        }
    }
}

impl Lane {
    /// Equal timestamps are ordered as by `klamm consume --last`, so both choose the same newest messages.
    pub fn place(&self, order: Order) -> Place {
        (self.rank, order.turned(self.partition.into()))
    }

    pub fn fetch_offset(&self, order: Order) -> Offset {
        match order {
            Order::Newest => self.unread.start.max(self.unread.end - self.window),
            Order::Oldest => self.unread.start,
        }
    }

    /// Adapts the next fetch to one whose needed batches had so many offsets and bytes. The window is a
    /// little too small on purpose: a response that ends before the unread records do is useless.
    pub fn adapt(&mut self, offsets: i64, bytes: usize) {
        self.fetch_bytes = (self.fetch_bytes * 2).min(LARGEST_FETCH_BYTES);
        let fitting = offsets as f64 * 0.85 * self.fetch_bytes as f64 / bytes.max(1) as f64;
        self.window = (fitting as i64).clamp(1, offsets.clamp(1, 1 << 40) * 4);
    }
}

impl Page {
    pub fn new(order: Order, spans: &[Span], limit: usize) -> Self {
        let lane = |&(partition, start, end): &Span| {
            let lane = Lane {
                partition,
                unread: start..end,
                rank: i64::MIN,
                window: limit as i64,
                fetch_bytes: FIRST_FETCH_BYTES,
            };
            (partition, lane)
        };
        Self {
            order,
            lanes: spans.iter().map(lane).collect(),
            held: BTreeMap::new(),
            room: limit,
        }
    }

    pub fn room(&self) -> usize {
        self.room
    }

    /// Set when the page is full. Only records before this place can still get in.
    pub fn bar(&self) -> Option<Place> {
        let last = self
            .held
            .last_key_value()
            .map_or((i64::MIN, i64::MIN), |(key, _)| key.0);
        (self.held.len() == self.room).then_some(last)
    }

    fn open_lanes(&self) -> impl Iterator<Item = &Lane> {
        let bar = self.bar();
        let lanes = self.lanes.values().filter(|lane| !lane.unread.is_empty());
        lanes.filter(move |lane| bar.is_none_or(|bar| lane.place(self.order) < bar))
    }

    /// The lanes to read next. None if the page is complete.
    pub fn next_lanes(&self, most: usize) -> Vec<Lane> {
        let mut open: Vec<_> = self.open_lanes().collect();
        open.sort_by_key(|lane| lane.place(self.order));
        open.into_iter().take(most).cloned().collect()
    }

    /// Stores the new states of lanes, and what was found in them. All lanes of a step must come together:
    /// a message that is dropped moves its lane back, and a state that is stored later would undo that.
    pub fn add(&mut self, step: Vec<(Lane, Vec<Found>)>) {
        for (lane, found) in step {
            for it in found {
                let place = (it.rank, lane.place(self.order).1);
                let key = (place, self.order.turned(it.offset));
                self.held.insert(key, it.json);
            }
            self.lanes.insert(lane.partition, lane);
        }
        let mut bytes = 0;
        let too_much = self.held.values().position(|json| {
            bytes += json.len();
            bytes > HELD_BYTES_MAX
        });
        if let Some(fitting) = too_much {
            self.room = self.room.min(fitting.max(1));
        }
        while self.held.len() > self.room {
            let ((place, turned), _) = self.held.pop_last().expect("it is not empty");
            let partition = self.partition_at(place);
            let lane = self
                .lanes
                .get_mut(&partition)
                .expect("messages come from lanes");
            lane.unread = self.order.rest(&lane.unread, self.order.turned(turned));
        }
    }

    fn partition_at(&self, place: Place) -> i32 {
        self.order.turned(place.1) as i32
    }

    /// Removes the messages that no unread record can overtake.
    pub fn release(&mut self) -> Vec<String> {
        let front = self.open_lanes().map(|it| it.place(self.order)).min();
        let is_final =
            |key: &(Place, i64), _: &mut String| front.is_none_or(|front| key.0 <= front);
        let released: Vec<_> = self.held.extract_if(.., is_final).map(|it| it.1).collect();
        self.room -= released.len();
        released
    }

    /// Where the next page continues.
    pub fn cursor(&self) -> Vec<Span> {
        let mut rest: BTreeMap<_, _> = self
            .lanes
            .iter()
            .map(|(id, it)| (*id, it.unread.clone()))
            .collect();
        for (place, turned) in self.held.keys().rev() {
            let range = rest
                .get_mut(&self.partition_at(*place))
                .expect("messages come from lanes");
            *range = self.order.rest(range, self.order.turned(*turned));
        }
        let rest = rest.into_iter().filter(|(_, range)| !range.is_empty());
        rest.map(|(partition, range)| (partition, range.start, range.end))
            .collect()
    }

    /// The number of offsets that were not read.
    pub fn unread(&self) -> i64 {
        self.lanes
            .values()
            .map(|it| (it.unread.end - it.unread.start).max(0))
            .sum()
    }
}
