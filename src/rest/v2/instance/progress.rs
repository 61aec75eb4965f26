//! What a consumer instance reads, and how far it is. Pure.
//!
//! Invariant: a position changes only by a seek, or by a [`Step`] that begins at it. So a call that is
//! dropped, or overtaken by another call or a rebalance, skips nothing. A position ends with its topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::bytes::Regex;
use serde::{Deserialize, Serialize};

use crate::v2::common::illegal_state;
use klamm_base::ids::{Offset, TopicId, TopicPartition};
use klamm_client::group::offsets::Membership;
use klamm_web::Error;

type Offsets = BTreeMap<TopicPartition, Offset>;

pub enum Subscription {
    /// Sorted.
    Topics(Vec<String>),
    Pattern(Regex),
}

/// The relation of an instance to its group.
#[derive(Clone, Default, PartialEq)]
pub enum Standing {
    /// It has no subscription, but may have assigned partitions to itself.
    #[default]
    Outside,
    /// It waits for the first assignment of its subscription.
    Subscribing,
    Assigned(Membership),
    Rebalancing,
    /// The last attempt to join has failed.
    Failed(Error),
    Leaving,
}

#[derive(Default)]
pub struct Progress {
    subscription: Option<Arc<Subscription>>,
    standing: Standing,
    places: BTreeMap<TopicPartition, Place>,
}

#[derive(Clone, Copy, Default)]
struct Place {
    /// The topic to which the offsets belong. `None` until this node has seen it.
    topic_id: Option<TopicId>,
    /// `None` until the first read or seek.
    position: Option<Offset>,
    /// The position when the client last asked for more records.
    processed: Option<Offset>,
    /// The offset that this instance has last committed for the partition.
    committed: Option<Offset>,
}

/// Which records a commit includes.
#[derive(Clone, Copy)]
pub enum Upto {
    /// Those after which the client has asked for more. It may still be working on later ones.
    Processed,
    Returned,
}

/// The records of one partition in a response.
#[derive(Serialize, Deserialize)]
pub struct Step {
    topic: String,
    partition: i32,
    from: Offset,
    to: Offset,
}

pub fn steps(from: &Offsets, to: &Offsets) -> Vec<Step> {
    let moved = to.iter().filter(|(at, to)| from[*at] != **to);
    let step = |(at, to): (&TopicPartition, &Offset)| Step {
        topic: at.topic.to_string(),
        partition: at.partition,
        from: from[at],
        to: *to,
    };
    moved.map(step).collect()
}

fn exclusive() -> Error {
    illegal_state(
        "Subscription to topics, partitions and pattern are mutually exclusive; DELETE the subscription first",
    )
}

impl Progress {
    pub fn subscription(&self) -> Option<&Arc<Subscription>> {
        self.subscription.as_ref()
    }

    pub fn is_subscribed_to(&self, subscription: &Arc<Subscription>) -> bool {
        (self.subscription.as_ref()).is_some_and(|it| Arc::ptr_eq(it, subscription))
    }

    pub fn standing(&self) -> &Standing {
        &self.standing
    }

    /// The member id and generation for commits. `None` while the instance may neither read nor commit.
    pub fn membership(&self) -> Option<Membership> {
        match &self.standing {
            Standing::Outside => Some(Membership::default()),
            Standing::Assigned(membership) => Some(membership.clone()),
            _ => None,
        }
    }

    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.places.keys()
    }

    pub fn subscribe(&mut self, new: Subscription) -> Result<(), Error> {
        use Subscription::*;
        let is_same = match (self.subscription.as_deref(), &new) {
            (None, _) if self.places.is_empty() => false,
            (Some(Topics(old)), Topics(new)) => old == new,
            (Some(Pattern(old)), Pattern(new)) => old.as_str() == new.as_str(),
            _ => return Err(exclusive()),
        };
        if !is_same {
            (self.subscription, self.standing) = (Some(Arc::new(new)), Standing::Subscribing);
        }
        Ok(())
    }

    /// Also ends a manual assignment.
    pub fn unsubscribe(&mut self) {
        self.places.clear();
        if self.subscription.take().is_some() {
            self.standing = Standing::Leaving;
        }
    }

    pub fn assign_manually(&mut self, partitions: Vec<TopicPartition>) -> Result<(), Error> {
        if self.subscription.is_some() {
            return Err(exclusive());
        }
        self.assign(partitions);
        Ok(())
    }

    /// Partitions that stay keep their positions.
    fn assign(&mut self, partitions: Vec<TopicPartition>) {
        let place = |at| self.places.get(at).copied().unwrap_or_default();
        let places = partitions.iter().map(|at| (at.clone(), place(at)));
        self.places = places.collect();
    }

    /// Forgets the offsets in topics that were deleted and created again. Returns whether there were any.
    pub fn forget_replaced(&mut self, id_of: &dyn Fn(&str) -> Option<TopicId>) -> bool {
        let mut has_forgotten = false;
        for (at, place) in &mut self.places {
            let Some(id) = id_of(&at.topic) else { continue };
            if place.topic_id.is_some_and(|old| old != id) {
                (*place, has_forgotten) = (Place::default(), true);
            }
            place.topic_id = Some(id);
        }
        has_forgotten
    }

    /// Ignored if the subscription has changed during the join.
    pub fn joined(
        &mut self,
        subscription: &Arc<Subscription>,
        result: Result<(Membership, Vec<TopicPartition>), Error>,
    ) {
        match result {
            _ if !self.is_subscribed_to(subscription) => {}
            Ok((membership, partitions)) => {
                self.standing = Standing::Assigned(membership);
                self.assign(partitions);
            }
            Err(error) => self.standing = Standing::Failed(error),
        }
    }

    pub fn begin_rebalance(&mut self) {
        if let Standing::Assigned(_) = self.standing {
            self.standing = Standing::Rebalancing;
        }
    }

    pub fn left(&mut self) {
        if self.standing == Standing::Leaving {
            self.standing = Standing::Outside;
        }
    }

    /// The error has the partitions that have no position yet.
    pub fn positions(&self) -> Result<Offsets, Vec<TopicPartition>> {
        let known = |(at, place): (&TopicPartition, &Place)| Some((at.clone(), place.position?));
        let all: Option<_> = self.places.iter().map(known).collect();
        all.ok_or_else(|| {
            let new = self.places.iter().filter(|(_, it)| it.position.is_none());
            new.map(|(at, _)| at.clone()).collect()
        })
    }

    /// Whether reading from these positions is still right.
    pub fn is_at(&self, positions: &Offsets) -> bool {
        let own = self.places.iter().map(|(at, it)| (at, it.position));
        self.membership().is_some() && own.eq(positions.iter().map(|(at, it)| (at, Some(*it))))
    }

    /// Sets the positions of partitions that have none.
    pub fn begin_at(&mut self, starts: &Offsets) {
        for (at, place) in &mut self.places {
            place.position = place.position.or(starts.get(at).copied());
            place.processed = place.processed.or(place.position);
        }
    }

    pub fn check_assigned(&self, at: &TopicPartition) -> Result<(), Error> {
        let unassigned = || illegal_state(&format!("No current assignment for partition {at}"));
        self.places.get(at).map(drop).ok_or_else(unassigned)
    }

    /// Changes all positions or none.
    pub fn seek(&mut self, offsets: &Offsets) -> Result<(), Error> {
        offsets.keys().try_for_each(|at| self.check_assigned(at))?;
        for (at, place) in &mut self.places {
            if let Some(offset) = offsets.get(at) {
                (place.position, place.processed) = (Some(*offset), Some(*offset));
            }
        }
        Ok(())
    }

    /// Takes all steps or none. The records of a response may be returned only after `true`.
    pub fn advance(&mut self, steps: &[Step]) -> bool {
        let at = |step: &Step| TopicPartition::new(&*step.topic, step.partition);
        let is_current = |step: &Step| {
            let place = self.places.get(&at(step));
            place.is_some_and(|it| it.position == Some(step.from))
        };
        let is_possible = self.membership().is_some() && steps.iter().all(is_current);
        for step in steps.iter().filter(|_| is_possible) {
            self.places.entry(at(step)).or_default().position = Some(step.to);
        }
        is_possible
    }

    pub fn mark_processed(&mut self) {
        for place in self.places.values_mut() {
            place.processed = place.position;
        }
    }

    /// The offsets for a commit that the client has asked for.
    pub fn returned(&self) -> Offsets {
        let known = |(at, place): (&TopicPartition, &Place)| Some((at.clone(), place.position?));
        self.places.iter().filter_map(known).collect()
    }

    /// The offsets for an automatic commit.
    pub fn uncommitted(&self, upto: Upto) -> Offsets {
        let new = |(at, place): (&TopicPartition, &Place)| {
            let offset = match upto {
                // A commit of the returned records must not be undone.
                _ if place.committed == place.position => None,
                Upto::Processed => place.processed.filter(|it| Some(*it) != place.committed),
                Upto::Returned => place.position,
            };
            Some((at.clone(), offset?))
        };
        self.places.iter().filter_map(new).collect()
    }

    pub fn mark_committed(&mut self, at: &TopicPartition, offset: Offset) {
        if let Some(place) = self.places.get_mut(at) {
            place.committed = Some(offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: Offset) -> Offsets {
        [(TopicPartition::new("t", 0), offset)].into()
    }

    fn member() -> Progress {
        let mut progress = Progress::default();
        let topics = Subscription::Topics(vec!["t".into()]);
        progress.subscribe(topics).unwrap();
        let subscription = progress.subscription().unwrap().clone();
        let assigned = (Membership::default(), at(0).into_keys().collect());
        progress.joined(&subscription, Ok(assigned));
        progress.begin_at(&at(0));
        progress
    }

    #[test]
    fn overtaken_responses_do_not_move_the_position() {
        let mut progress = member();
        assert!(progress.advance(&steps(&at(0), &at(5))));
        assert!(!progress.advance(&steps(&at(0), &at(7))));
        progress.begin_rebalance();
        assert!(!progress.advance(&steps(&at(5), &at(7))));
        assert_eq!(progress.returned(), at(5));
    }

    #[test]
    fn automatic_commits_wait_for_the_next_call_and_undo_no_commit() {
        let mut progress = member();
        progress.advance(&steps(&at(0), &at(5)));
        assert_eq!(progress.uncommitted(Upto::Processed), at(0));
        assert_eq!(progress.uncommitted(Upto::Returned), at(5));
        progress.mark_processed();
        progress.advance(&steps(&at(5), &at(9)));
        assert_eq!(progress.uncommitted(Upto::Processed), at(5));
        progress.mark_committed(&TopicPartition::new("t", 0), 9);
        assert!(progress.uncommitted(Upto::Processed).is_empty());
    }
}
