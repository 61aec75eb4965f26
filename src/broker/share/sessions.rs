//! Share sessions: the partitions that each member fetches from this broker. Pure.
//!
//! The requests of a session have consecutive epochs. A session ends with its connection.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::base::ErrorCode;
use crate::base::ids::TopicId;
use crate::replica::waiters::Signal;

pub const OPEN: i32 = 0;
pub const CLOSE: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberKey {
    pub group: StrBytes,
    pub id: StrBytes,
}

/// The right of a request to acquire records. It ends with the next request of the session, so that a
/// waiting fetch delays no acknowledgement, and takes nothing for a member that has gone.
#[derive(Default)]
pub struct Turn {
    pub is_over: Mutex<bool>,
    pub signal: Arc<Signal>,
}

impl Turn {
    fn end(&self) {
        *self.is_over.lock() = true;
        self.signal.raise();
    }
}

#[derive(Default)]
pub struct ShareSession {
    connection: Uuid,
    next_epoch: i32,
    pub partitions: BTreeSet<(TopicId, i32)>,
    pub turn: Arc<Turn>,
}

#[derive(Default)]
pub struct Sessions(HashMap<MemberKey, ShareSession>);

impl Sessions {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Accepts a request of a member. Returns its session, unless the request closes it.
    pub fn next(
        &mut self,
        member: &MemberKey,
        epoch: i32,
        connection: Uuid,
        max_sessions: usize,
    ) -> Result<Option<&mut ShareSession>, ErrorCode> {
        if epoch == CLOSE {
            self.0
                .remove(member)
                .ok_or(ErrorCode::ShareSessionNotFound)?
                .turn
                .end();
            return Ok(None);
        }
        if epoch == OPEN {
            if let Some(old) = self.0.remove(member) {
                old.turn.end();
            }
            if self.0.len() >= max_sessions {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            self.0.insert(
                member.clone(),
                ShareSession {
                    connection,
                    ..ShareSession::default()
                },
            );
        }
        let session = self
            .0
            .get_mut(member)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        std::mem::take(&mut session.turn).end();
        Ok(Some(session))
    }

    /// Ends the sessions of a connection and returns their members.
    pub fn disconnect(&mut self, connection: Uuid) -> Vec<MemberKey> {
        let ended = self
            .0
            .extract_if(|_, session| session.connection == connection);
        ended
            .map(|(member, session)| {
                session.turn.end();
                member
            })
            .collect()
    }
}
