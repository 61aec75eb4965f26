//! Divides what a node has a limited amount of, such as memory, among its users.
//!
//! Invariant: a user can take half of what the other users leave, so the next user still gets some.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use klamm_broker::api::session::Session;
use klamm_network::security::Principal;

/// Anonymous callers share a principal, so they also have their address here.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct User(Principal, Option<IpAddr>);

pub struct Pool {
    capacity: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// Has no zeros.
    by_user: HashMap<User, usize>,
}

/// A part of a pool; returned on drop.
pub struct Share {
    pool: Arc<Pool>,
    user: User,
    amount: usize,
    may_take_all: bool,
}

/// Which limit an amount would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    User,
    Node,
}

impl User {
    pub fn of(session: &Session) -> Self {
        let address = (!session.is_authenticated()).then(|| session.peer.ip());
        Self(session.principal().clone(), address)
    }
}

impl Pool {
    pub fn new(capacity: usize) -> Arc<Self> {
        let used = Mutex::default();
        Arc::new(Self { capacity, used })
    }

    pub fn capacity(&self) -> usize {
        self.capacity
    }

    pub fn empty_share(self: &Arc<Self>, session: &Session) -> Share {
        self.empty_share_of(User::of(session))
    }

    pub fn take(self: &Arc<Self>, session: &Session, amount: usize) -> Result<Share, Exceeded> {
        let mut share = self.empty_share(session);
        share.resize(amount).map(|()| share)
    }

    /// Takes an amount that is in use already, even beyond the limits.
    pub(crate) fn overdraw(self: &Arc<Self>, session: &Session, amount: usize) -> Share {
        let mut share = self.empty_share(session);
        let mut used = self.used.lock();
        *used.by_user.entry(share.user.clone()).or_default() += amount;
        (used.total, share.amount) = (used.total + amount, amount);
        share
    }

    /// Whether a user has more than half of what the others leave.
    pub(crate) fn is_overdrawn(&self, session: &Session) -> bool {
        let used = self.used.lock();
        let own = (used.total > 0).then(|| used.by_user.get(&User::of(session)));
        own.flatten()
            .is_some_and(|own| *own > self.capacity.saturating_sub(used.total - own).div_ceil(2))
    }

    fn empty_share_of(self: &Arc<Self>, user: User) -> Share {
        Share {
            pool: self.clone(),
            user,
            amount: 0,
            may_take_all: false,
        }
    }
}

impl Share {
    /// Lifts the limit of the user.
    pub fn allow_all(&mut self) {
        self.may_take_all = true;
    }

    /// The share is returned when the last copy of the result is dropped, for example after it was sent.
    pub fn attach_to(self, bytes: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        klamm_base::memory::attach(bytes, self)
    }

    /// For what must fit however large it is. It counts for at most the share of a single user.
    pub(crate) fn resize_to_fit(&mut self, amount: usize) -> Result<(), Exceeded> {
        self.resize(amount.min(self.pool.capacity / 2))
    }

    /// Shrinking never fails.
    pub fn resize(&mut self, amount: usize) -> Result<(), Exceeded> {
        if amount == self.amount {
            return Ok(());
        }
        let mut used = self.pool.used.lock();
        let before = used.by_user.get(&self.user).copied().unwrap_or(0);
        let (own, others) = (before - self.amount + amount, used.total - before);
        let left = self.pool.capacity.saturating_sub(others);
        if own > before && own > left {
            return Err(Exceeded::Node);
        }
        if own > before && own > left.div_ceil(2) && !self.may_take_all {
            return Err(Exceeded::User);
        }
        match own {
            0 => used.by_user.remove(&self.user),
            _ => used.by_user.insert(self.user.clone(), own),
        };
        (used.total, self.amount) = (others + own, amount);
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let freed = self.resize(0);
        debug_assert!(freed.is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anything_fits_into_an_unused_pool_once() {
        let pool = Pool::new(16);
        let share = || pool.empty_share_of(User(Principal::user("a"), None));
        let mut first = share();
        assert_eq!(first.resize_to_fit(99), Ok(()));
        assert_eq!(share().resize_to_fit(1), Err(Exceeded::User));
    }

    #[test]
    fn each_user_gets_half_of_what_the_others_leave() {
        let pool = Pool::new(16);
        let share = |name| pool.empty_share_of(User(Principal::user(name), None));
        let mut shares = ["a", "b", "c", "d", "e", "f"].map(share);
        let taken = shares.each_mut().map(|share| {
            let granted = (1..).take_while(|amount| share.resize(*amount).is_ok());
            granted.count()
        });
        assert_eq!(taken, [8, 4, 2, 1, 1, 0]);
        assert_eq!(shares[5].resize(1), Err(Exceeded::Node));
        assert_eq!(shares[0].resize(7), Ok(()));
        assert_eq!(share("a").resize(1), Err(Exceeded::User));
        drop(shares);
        let used = pool.used.lock();
        assert!(used.total == 0 && used.by_user.is_empty());
    }
}
