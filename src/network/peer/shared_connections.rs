//! The connections that the parts of a node share: one for each other node and purpose.
//!
//! Invariant: callers that need a new connection at the same time share one attempt. A second
//! connection would end the first at the other node (decision 56).

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::OnceCell;
use uuid::Uuid;

use crate::connection::{ClientError, Connection};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_protocol::peer::Purpose;

/// An attempt to connect. Its result includes the process that has answered.
type Attempt = OnceCell<Result<(Arc<Connection>, Uuid), ClientError>>;

#[derive(Default)]
pub(super) struct SharedConnections(HashMap<(BrokerId, Purpose), Arc<Attempt>>);

impl SharedConnections {
    /// The attempt that is running or has a usable connection to `process`, or else a new one.
    pub fn attempt(
        &mut self,
        to: BrokerId,
        purpose: Purpose,
        process: Option<Uuid>,
    ) -> Arc<Attempt> {
        let attempt = self.0.entry((to, purpose)).or_default();
        let is_kept = match attempt.get() {
            None => true,
            Some(Err(_)) => false,
            Some(Ok((connection, _)))
                if has_bug(Bug::DeadConnectionKept) && purpose == Purpose::Markers =>
            {
                connection.is_usable() || connection.is_stalled()
            }
            Some(Ok((connection, answered))) => {
                connection.is_usable() && process == Some(*answered)
            }
        };
        if !is_kept {
            *attempt = Arc::default();
        }
        attempt.clone()
    }

    pub fn is_usable(&self, to: BrokerId, purpose: Purpose) -> bool {
        let result = self.0.get(&(to, purpose)).and_then(|it| it.get());
        matches!(result, Some(Ok((connection, _))) if connection.is_usable())
    }

    pub fn forget(&mut self, node: BrokerId) {
        self.0.retain(|(to, _), _| *to != node);
    }
}
