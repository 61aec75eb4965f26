//! The followers of a partition that a throttle may apply to, from the view of its leader.
//!
//! A follower that a reassignment adds gets credit for every byte that producers append. Reads within
//! its credit are not throttled. So its lag shrinks at the throttled rate, however fast producers write.

use crate::throttle::Marks;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::PartitionRegistration;

/// A follower that was away does not get everything that it has missed at full speed.
const MOST_CREDIT: i64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Marked {
    id: BrokerId,
    pub(super) marks: Marks,
    /// The topic lists the replica of the follower, whose own throttle then covers all records.
    is_listed_follower: bool,
    /// Negative after a batch that was larger.
    credit: i64,
    /// The offset and the size of the last read within the credit.
    spent: Option<(Offset, i64)>,
}

/// Exists only if a partition has such followers.
#[derive(Debug)]
pub(super) struct MarkedFollowers {
    followers: Vec<Marked>,
    /// The size of the log when credit was last given.
    log_size: u64,
}

impl MarkedFollowers {
    pub(super) fn of(
        number: i32,
        registration: &PartitionRegistration,
        config: &TopicConfig,
        log_size: u64,
    ) -> Option<Box<Self>> {
        let leader = registration.leader;
        let is_listed = config.leader_throttled_replicas.contains(number, leader);
        let behind = registration.replicas.iter();
        let behind = behind.filter(|id| !registration.isr.contains(id));
        let marked = behind.filter_map(|&id| {
            let is_added = registration.adding().contains(&id);
            let is_listed_follower = config.follower_throttled_replicas.contains(number, id);
            (is_listed || is_added || is_listed_follower).then_some(Marked {
                id,
                marks: Marks {
                    is_listed,
                    is_added,
                },
                is_listed_follower,
                credit: 0,
                spent: None,
            })
        });
        let followers: Vec<Marked> = marked.collect();
        (!followers.is_empty()).then(|| {
            Box::new(Self {
                followers,
                log_size,
            })
        })
    }

    /// Whether both have the same followers with the same marks.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let key = |it: &Marked| (it.id, it.marks, it.is_listed_follower);
        let others = other.followers.iter().map(key);
        self.followers.iter().map(key).eq(others)
    }

    pub(super) fn get(&mut self, id: BrokerId) -> Option<&mut Marked> {
        self.followers.iter_mut().find(|it| it.id == id)
    }

    /// Gives credit for the growth of the log.
    pub(super) fn follow_size(&mut self, log_size: u64) {
        let growth = log_size.saturating_sub(std::mem::replace(&mut self.log_size, log_size));
        for follower in &mut self.followers {
            if follower.marks.is_added && !follower.is_listed_follower {
                follower.credit = (follower.credit + growth as i64).min(MOST_CREDIT);
            }
        }
    }
}

impl Marked {
    /// The credit for a read at `offset`. Records that the follower has not stored do not count.
    pub(super) fn credit_at(&mut self, offset: Offset) -> usize {
        if let Some((_, bytes)) = self.spent.take().filter(|(at, _)| *at == offset) {
            self.credit += bytes;
        }
        self.credit.max(0) as usize
    }

    pub(super) fn spend(&mut self, offset: Offset, bytes: usize) {
        self.credit -= bytes as i64;
        self.spent = Some((offset, bytes as i64));
    }
}
