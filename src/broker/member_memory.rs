//! The memory of the subscriptions that members of classic groups send with JoinGroup. A group keeps them for as
//! long as the member stays.
//!
//! Invariant: a group gets further memory only while it has at most [`GREED`] times what is still free. So one
//! group cannot lock out the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;

/// Usual subscriptions are smaller, and never rejected.
const UNCOUNTED: usize = 1024;

const GREED: usize = 3;

pub struct MemberMemory {
    limit: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    used: usize,
    groups: HashMap<Arc<str>, usize>,
    last_rejected: Option<(Instant, Arc<str>)>,
}

/// Returns its memory on drop.
struct Counted {
    bytes: Box<[u8]>,
    group: Arc<str>,
    memory: Arc<MemberMemory>,
}

impl MemberMemory {
    /// It takes a quarter of the memory that [no share](klamm_base::memory::Share) has.
    pub fn of_this_node() -> Arc<Self> {
        Self::new(klamm_base::memory::total() as usize / 32)
    }

    fn new(limit: usize) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { limit, state })
    }

    /// A copy that counts for the group until it is dropped. `None` if there is no room for it.
    pub(crate) fn copy(self: &Arc<Self>, group: &str, subscription: &[u8]) -> Option<Bytes> {
        let size = subscription.len();
        if size <= UNCOUNTED {
            return Some(Bytes::copy_from_slice(subscription));
        }
        let group: Arc<str> = group.into();
        let mut state = self.state.lock();
        let own = state.groups.get(&group).map_or(size, |own| own + size);
        if own > GREED * self.limit.saturating_sub(state.used + size) {
            state.last_rejected = Some((Instant::now(), group));
            return None;
        }
        state.used += size;
        state.groups.insert(group.clone(), own);
        drop(state);
        Some(Bytes::from_owner(Counted {
            bytes: subscription.into(),
            group,
            memory: self.clone(),
        }))
    }

    pub(crate) fn last_rejected(&self) -> Option<(Instant, Arc<str>)> {
        self.state.lock().last_rejected.clone()
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.used -= self.bytes.len();
        let own = state.groups.get_mut(&self.group).expect("it was counted");
        *own -= self.bytes.len();
        if *own == 0 {
            state.groups.remove(&self.group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_group_leaves_room_for_others_and_returns_its_memory() {
        let memory = MemberMemory::new(1_000_000);
        let fill = |group| Vec::from_iter(std::iter::from_fn(|| memory.copy(group, &[0; 10_000])));
        let (first, second) = (fill("first"), fill("second"));
        assert_eq!((first.len(), second.len()), (75, 18));
        assert_eq!(&*memory.last_rejected().unwrap().1, "second");
        assert!(memory.copy("first", &[0; 100]).is_some());

        drop((first, second));
        assert!(memory.state.lock().groups.is_empty());
        assert_eq!(fill("second").len(), 75);
    }
}
