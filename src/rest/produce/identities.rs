//! Producer ids with their sequence numbers, which let leaders recognize a repeated batch. A request
//! borrows an id, so a node needs only as many as it has concurrent requests. Pure.
//!
//! Invariant: an epoch and a sequence number are never used for other records while the first ones may
//! be in the log. The leader would acknowledge the new records without writing them.

use std::collections::HashMap;

use parking_lot::Mutex;

use klamm_base::ids::{ProducerEpoch, ProducerId, TopicId};
use klamm_protocol::record::builder::Producer;

/// Most sequence numbers that all idle identities remember together.
const REMEMBERED_MAX: usize = 200_000;
/// Leaves room for the epochs that the retries of one request can use.
const EPOCH_MAX: ProducerEpoch = 30_000;

pub type Place = (TopicId, i32);

/// Leaders keep the epoch of a producer for each partition, and accept a higher one at sequence 0.
#[derive(Default)]
pub struct Identity {
    id: ProducerId,
    /// The epoch and the sequence number of the next batch.
    next: HashMap<Place, (ProducerEpoch, i32)>,
    /// For partitions that are not in `next`.
    first_epoch: ProducerEpoch,
    /// Above every epoch that was used.
    unused_epoch: ProducerEpoch,
}

#[derive(Default)]
pub struct Pool(Mutex<Idle>);

#[derive(Default)]
struct Idle {
    identities: Vec<Identity>,
    remembered: usize,
}

/// Returns its identity to the pool, also if the request is cancelled.
pub struct Lease<'a> {
    pool: &'a Pool,
    pub identity: Identity,
}

impl Identity {
    /// The numbers for a new batch. Unless [`Self::settle`] follows, the next batch gets a new epoch.
    pub fn begin(&mut self, place: Place) -> Producer {
        let next = self.next.entry(place).or_insert((self.first_epoch, 0));
        let (epoch, base_sequence) = *next;
        *next = (epoch + 1, 0);
        self.unused_epoch = self.unused_epoch.max(epoch + 1);
        Producer {
            id: self.id,
            epoch,
            base_sequence,
        }
    }

    /// Notes that the log has exactly `written` records of a batch.
    pub fn settle(&mut self, place: Place, batch: Producer, written: usize) {
        let sequence = batch.base_sequence.wrapping_add(written as i32) & i32::MAX;
        self.next.insert(place, (batch.epoch, sequence));
    }

    /// No later request gets this identity.
    pub fn retire(&mut self) {
        self.unused_epoch = EPOCH_MAX;
    }
}

impl Pool {
    /// The identity that was used last, so that leaders can forget the others.
    pub fn idle(&self) -> Option<Lease<'_>> {
        let mut idle = self.0.lock();
        let identity = idle.identities.pop()?;
        idle.remembered -= identity.next.len();
        Some(self.lend(identity))
    }

    pub fn adopt(&self, id: ProducerId) -> Lease<'_> {
        self.lend(Identity {
            id,
            ..Identity::default()
        })
    }

    fn lend(&self, identity: Identity) -> Lease<'_> {
        let pool = self;
        Lease { pool, identity }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let mut identity = std::mem::take(&mut self.identity);
        if identity.unused_epoch >= EPOCH_MAX {
            return;
        }
        let mut idle = self.pool.0.lock();
        if idle.remembered + identity.next.len() > REMEMBERED_MAX {
            identity.next = HashMap::new();
            identity.first_epoch = identity.unused_epoch;
        }
        idle.remembered += identity.next.len();
        idle.identities.push(identity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: Place = (TopicId::nil(), 0);

    fn next(pool: &Pool, written: Option<usize>) -> (ProducerEpoch, i32) {
        let mut lease = pool.idle().unwrap();
        let batch = lease.identity.begin(PLACE);
        if let Some(written) = written {
            lease.identity.settle(PLACE, batch, written);
        }
        (batch.epoch, batch.base_sequence)
    }

    #[test]
    fn numbers_of_an_unanswered_batch_are_not_used_again() {
        let pool = Pool::default();
        drop(pool.adopt(7));
        let numbers = [Some(3), Some(0), None, Some(1), None].map(|it| next(&pool, it));
        assert_eq!(numbers, [(0, 0), (0, 3), (0, 3), (1, 0), (1, 1)]);
        for _ in 2..EPOCH_MAX {
            next(&pool, None);
        }
        assert!(pool.idle().is_none());
    }

    #[test]
    fn forgotten_partitions_get_a_new_epoch() {
        let pool = Pool::default();
        drop(pool.adopt(7));
        next(&pool, Some(3));
        pool.0.lock().remembered += REMEMBERED_MAX;
        assert_eq!(next(&pool, Some(3)), (0, 3));
        assert_eq!(next(&pool, Some(3)), (1, 0));
    }
}
