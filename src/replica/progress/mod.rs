//! Finds the partitions that make no progress, and decides who must give way (decision 58). Pure.
//!
//! Invariants:
//! - an idle partition has no state here, and is never stalled
//! - a follower that copies other partitions on the same stream is busy, and not stuck
//! - only a follower that got stuck as a member of the ISR is a reason to hand over. Others may have been
//!   away for long, and lack many records that were written with `acks=1`

mod delays;
mod observation;
#[cfg(test)]
mod tests;
mod watch;

pub use self::delays::{FollowerDelay, SlowFollowers, StreamDelay};
pub(crate) use self::observation::{Appends, Lead, Observation};
pub(crate) use self::watch::Facts;
pub use self::watch::{Cause, Finding, Limits, Watch};
