//! Keeps one user from filling a queue that all users share.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::pool::User;
use klamm_broker::api::session::Session;

/// A request takes a turn before it joins the shared queue. The user's further requests wait here, so
/// those of other users pass them.
pub struct UserPermits {
    per_user: usize,
    by_user: Mutex<HashMap<User, Weak<Semaphore>>>,
}

impl UserPermits {
    pub fn new(per_user: usize) -> Self {
        let by_user = Mutex::default();
        Self { per_user, by_user }
    }

    pub async fn take(&self, session: &Session) -> OwnedSemaphorePermit {
        let permit = self.of(User::of(session)).acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }

    fn of(&self, user: User) -> Arc<Semaphore> {
        let mut by_user = self.by_user.lock();
        if let Some(permits) = by_user.get(&user).and_then(Weak::upgrade) {
            return permits;
        }
        if by_user.len() == by_user.capacity() {
            by_user.retain(|_, permits| permits.strong_count() > 0);
        }
        let permits = Arc::new(Semaphore::new(self.per_user));
        by_user.insert(user, Arc::downgrade(&permits));
        permits
    }
}
