//! Finds the end of a leader epoch among records that are only in the bucket, whose epochs the log has
//! forgotten. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_base::ids::{LeaderEpoch, Offset, TopicId};

/// About 1 MiB for each of the two generations of [`EpochSearches`].
const SEARCHES_MAX: usize = 8192;

/// A binary search for the first record after an epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochSearch {
    epoch: LeaderEpoch,
    unknown: Range<Offset>,
    from: Offset,
    pub found: Option<(LeaderEpoch, Offset)>,
}

impl EpochSearch {
    /// `None` if no record within `offsets` can be later than `epoch`. `later` are the epochs of any records
    /// from the last one of them on; unknown ones are negative.
    pub fn new(
        epoch: LeaderEpoch,
        offsets: Range<Offset>,
        later: [LeaderEpoch; 2],
    ) -> Option<Self> {
        let is_needed = !later.iter().any(|it| (0..=epoch).contains(it));
        is_needed.then_some(Self {
            epoch,
            // If there is no such record, the last one shows that.
            from: offsets.end - 1,
            unknown: offsets,
            found: None,
        })
    }

    /// The offsets whose first record is needed next.
    pub fn question(&self) -> Option<Range<Offset>> {
        (!self.unknown.is_empty()).then_some(self.from..self.unknown.end)
    }

    pub fn answer(&mut self, first: Option<(LeaderEpoch, Offset)>) {
        match first {
            Some((epoch, offset)) if epoch <= self.epoch => {
                assert!(offset >= self.from, "the search advances");
                self.unknown.start = offset + 1;
            }
            _ => (self.unknown.end, self.found) = (self.from, first.or(self.found)),
        }
        self.from = self.unknown.start.midpoint(self.unknown.end);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SearchKey {
    pub topic_id: TopicId,
    pub partition: i32,
    /// Under another leader, the log may have other records.
    pub latest_epoch: LeaderEpoch,
    pub asked_epoch: LeaderEpoch,
}

/// The latest searches of clients. With a slow store, one search takes several requests.
#[derive(Default)]
pub struct EpochSearches {
    recent: BTreeMap<SearchKey, EpochSearch>,
    older: BTreeMap<SearchKey, EpochSearch>,
}

impl EpochSearches {
    pub fn get(&self, key: SearchKey) -> Option<EpochSearch> {
        self.recent.get(&key).or(self.older.get(&key)).cloned()
    }

    pub fn remember(&mut self, key: SearchKey, search: EpochSearch) {
        if self.recent.len() >= SEARCHES_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(key, search);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches offsets 10 to 99 for the end of epoch 4. Returns the found offset, and the number of reads.
    fn searched(
        next_epoch_from: i64,
        exists: fn(&i64) -> bool,
        later: [i32; 2],
    ) -> (Option<i64>, u32) {
        let Some(mut search) = EpochSearch::new(4, 10..100, later) else {
            return (None, 0);
        };
        let mut reads = 0;
        while let Some(mut offsets) = search.question() {
            let first = offsets.find(exists);
            search.answer(first.map(|at| (if at < next_epoch_from { 4 } else { 6 }, at)));
            reads += 1;
        }
        (search.found.map(|(_, offset)| offset), reads)
    }

    #[test]
    fn start_of_the_next_epoch_is_found_in_the_bucket() {
        let patterns: [fn(&i64) -> bool; 3] = [|_| true, |at| at % 7 == 0, |_| false];
        for exists in patterns {
            for from in 0..120 {
                let (found, reads) = searched(from, exists, [6, -1]);
                assert_eq!(found, (from.max(10)..100).find(exists), "{from}");
                assert!(reads <= 8, "{from}: {reads}");
            }
        }
    }

    #[test]
    fn epoch_that_lasts_to_the_end_needs_at_most_one_read_of_the_bucket() {
        assert_eq!(searched(100, |_| true, [6, 6]), (None, 1));
        assert_eq!(searched(200, |_| true, [6, 4]), (None, 0));
    }

    #[test]
    fn only_the_latest_searches_are_remembered() {
        let key = |partition: usize| SearchKey {
            topic_id: TopicId::default(),
            partition: partition as i32,
            latest_epoch: 6,
            asked_epoch: 4,
        };
        let search = EpochSearch::new(4, 10..100, [6, 6]);
        let mut searches = EpochSearches::default();
        for partition in 0..=2 * SEARCHES_MAX {
            searches.remember(key(partition), search.clone().unwrap());
        }
        assert_eq!(searches.get(key(SEARCHES_MAX - 1)), None);
        assert_eq!(searches.get(key(SEARCHES_MAX)), search);
    }
}
