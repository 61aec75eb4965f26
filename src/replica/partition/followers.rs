//! What a leader knows about its followers: their progress, and the streams to tell about new records.

use std::sync::Arc;

use smallvec::SmallVec;

use super::durability::keeps_last_copy;
use super::marked::MarkedFollowers;
use crate::fetch_subscription::{Place, Subscription};
use crate::isr_tracker::IsrTracker;
use crate::leadership_transfer::LeadershipTransfer;
use crate::waiters::Signals;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::PartitionRegistration;
use klamm_storage::Log;

/// What a leader knows about its followers.
#[derive(Debug, Default)]
pub(super) struct Followers {
    pub(super) tracker: IsrTracker,
    pub(super) marked: Option<Box<MarkedFollowers>>,
    pub(super) transfer: Option<Box<LeadershipTransfer>>,
    subscribers: SmallVec<Subscriber, 2>,
}

/// A follower's stream that has read this partition.
#[derive(Debug)]
pub(super) struct Subscriber {
    pub(super) id: BrokerId,
    pub(super) subscription: Arc<Subscription>,
    pub(super) place: Place,
    /// The offsets at its last read.
    pub(super) seen: Offsets,
    pub(super) knows_of_offsets: bool,
    /// Consumers read from the follower, so a new high watermark is as urgent as new records.
    pub(super) has_readers: bool,
}

/// Most subscriptions of one follower. A partition can be in two streams while it changes between them; those of lost
/// connections are older.
const SUBSCRIPTIONS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offsets {
    log_start: Offset,
    high_watermark: Offset,
    log_end: Offset,
}

impl Offsets {
    pub(super) fn of(log: &Log) -> Self {
        Self {
            log_start: log.followers_start(),
            high_watermark: log.high_watermark(),
            log_end: log.log_end_offset(),
        }
    }
}

impl Followers {
    /// Applies newer metadata.
    pub(super) fn committed(&mut self, leader: BrokerId, registration: &PartitionRegistration) {
        self.tracker.committed(
            leader,
            &registration.replicas,
            &registration.isr,
            registration.recovering,
        );
        self.transfer = LeadershipTransfer::follow(self.transfer.take(), registration.successors());
        if keeps_last_copy(leader, registration) {
            self.tracker.confirm_flush();
        }
        self.subscribers
            .retain(|subscriber| registration.replicas.contains(&subscriber.id));
    }

    pub(super) fn is_transfer_due(&self) -> bool {
        self.transfer
            .as_ref()
            .is_some_and(|it| it.is_due(&self.tracker))
    }

    /// Sets the followers that a throttle may apply to. After a change, their streams read again.
    pub(super) fn mark(&mut self, marked: Option<Box<MarkedFollowers>>, signals: &mut Signals) {
        match (&self.marked, &marked) {
            (None, None) => {}
            (Some(old), Some(new)) if old.is_like(new) => {}
            _ => {
                self.marked = marked;
                self.wake(signals);
            }
        }
    }

    /// Tells the followers' streams about records and offsets that they have not seen. A stream that
    /// was told about records reads the partition, and then subscribes again.
    pub(super) fn notify(&mut self, log: &Log, signals: &mut Signals) {
        if let Some(marked) = &mut self.marked {
            marked.follow_size(log.size());
        }
        if self.subscribers.is_empty() {
            return;
        }
        let now = Offsets::of(log);
        self.subscribers.retain_mut(|subscriber| {
            let seen = subscriber.seen;
            let is_due = now.log_end > seen.log_end
                || now.log_start > seen.log_start
                || (subscriber.has_readers && now.high_watermark > seen.high_watermark);
            if is_due {
                signals.extend(subscriber.subscription.add_records(subscriber.place));
            } else if now != seen && !subscriber.knows_of_offsets {
                subscriber.knows_of_offsets = true;
                signals.extend(subscriber.subscription.add_offsets(subscriber.place));
            }
            !is_due
        });
    }

    /// Lets the followers' streams read again, for example because this broker's role has changed.
    pub(super) fn wake(&mut self, signals: &mut Signals) {
        for subscriber in self.subscribers.drain(..) {
            signals.extend(subscriber.subscription.add_records(subscriber.place));
        }
    }

    pub(super) fn subscribe(&mut self, subscriber: Subscriber) {
        let mut of_follower = self.subscribers.iter().filter(|s| s.id == subscriber.id);
        if of_follower.clone().count() >= SUBSCRIPTIONS {
            let oldest = of_follower.next().map(|s| s.subscription.clone());
            oldest.iter().for_each(|oldest| self.unsubscribe(oldest));
        }
        self.subscribers.push(subscriber);
    }

    pub(super) fn unsubscribe(&mut self, subscription: &Arc<Subscription>) {
        self.subscribers
            .retain(|subscriber| !Arc::ptr_eq(&subscriber.subscription, subscription));
    }
}
