//! Share sessions: the partitions that each member fetches from this broker. Pure.
//!
//! The requests of a session have consecutive epochs. A session ends with its connection.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use uuid::Uuid;

use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::time::Mono;
use klamm_replica::waiters::Signal;

pub const OPEN: i32 = 0;
pub const CLOSE: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberKey {
    pub group: StrBytes,
    pub id: StrBytes,
}

/// The right of a request to acquire records. It ends with the next request of the session, so that a
/// waiting fetch delays no acknowledgement, and takes nothing for a member that has gone.
#[derive(Default)]
pub struct AcquirePermit {
    pub is_over: Mutex<bool>,
    pub signal: Arc<Signal>,
    is_waiting: AtomicBool,
}

impl AcquirePermit {
    pub(super) fn end_wait(&self) {
        self.is_waiting.store(false, Relaxed);
    }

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
    pub permit: Arc<AcquirePermit>,
    /// This many fetches do not wait, because records wait for the member on another node.
    passes: usize,
}

/// Member ids by their group.
pub type Members = HashMap<StrBytes, HashSet<StrBytes>>;

#[derive(Default)]
struct Connection {
    /// The members whose sessions it has opened.
    members: Members,
    /// It gets no records before this time, because its client has exceeded the fetch quota.
    paused_until: Mono,
}

#[derive(Default)]
pub struct Sessions {
    by_member: BTreeMap<MemberKey, ShareSession>,
    connections: HashMap<Uuid, Connection>,
}

impl Sessions {
    pub fn count(&self) -> usize {
        self.by_member.len()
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
            self.remove(member).ok_or(ErrorCode::ShareSessionNotFound)?;
            return Ok(None);
        }
        if epoch == OPEN {
            self.remove(member);
            if self.count() >= max_sessions {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            self.by_member.insert(
                member.clone(),
                ShareSession {
                    connection,
                    ..ShareSession::default()
                },
            );
            let members = &mut self.connections.entry(connection).or_default().members;
            let ids = members.entry(member.group.clone()).or_default();
            ids.insert(member.id.clone());
        }
        let session = self
            .by_member
            .get_mut(member)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        std::mem::take(&mut session.permit).end();
        Ok(Some(session))
    }

    /// Returns `None` if the member has no session.
    fn remove(&mut self, member: &MemberKey) -> Option<()> {
        let session = self.by_member.remove(member)?;
        session.permit.end();
        if let Some(Connection { members, .. }) = self.connections.get_mut(&session.connection)
            && let Some(ids) = members.get_mut(&member.group)
        {
            ids.remove(&member.id);
            if ids.is_empty() {
                members.remove(&member.group);
            }
        }
        Some(())
    }

    /// A fetch has found no records. Returns whether it may wait for some.
    pub(super) fn begin_wait(&mut self, member: &MemberKey) -> bool {
        let Some(session) = self.by_member.get_mut(member) else {
            return false;
        };
        if session.passes > 0 {
            session.passes -= 1;
            return false;
        }
        session.permit.is_waiting.store(true, Relaxed);
        true
    }

    /// Records wait for these members on another node. One of them stops waiting here, and none begins to.
    pub(crate) fn call_away(&mut self, group: &StrBytes, ids: Vec<StrBytes>) {
        let mut is_one_sent = false;
        for id in ids {
            let group = group.clone();
            let Some(session) = self.by_member.get_mut(&MemberKey { group, id }) else {
                continue;
            };
            // A client may come once for each of its partitions, before it goes to the next node.
            session.passes = session.partitions.len();
            if !is_one_sent && session.permit.is_waiting.swap(false, Relaxed) {
                session.permit.end();
                session.passes = session.passes.saturating_sub(1);
                is_one_sent = true;
            }
        }
    }

    /// The members that fetch any of these partitions.
    pub(super) fn readers(
        &self,
        group: &StrBytes,
        partitions: &BTreeSet<(TopicId, i32)>,
    ) -> Vec<StrBytes> {
        let first = MemberKey {
            group: group.clone(),
            id: StrBytes::default(),
        };
        let all = self.by_member.range(first..);
        all.take_while(|(member, _)| member.group == *group)
            .filter(|(_, session)| !session.partitions.is_disjoint(partitions))
            .map(|(member, _)| member.id.clone())
            .collect()
    }

    pub fn members_of(&self, connection: Uuid) -> Members {
        let connection = self.connections.get(&connection);
        connection.map(|it| it.members.clone()).unwrap_or_default()
    }

    pub fn pause(&mut self, connection: Uuid, until: Mono) {
        let connection = self.connections.entry(connection).or_default();
        connection.paused_until = connection.paused_until.max(until);
    }

    pub fn paused_until(&self, connection: Uuid) -> Mono {
        let connection = self.connections.get(&connection);
        connection.map_or(Mono::ZERO, |it| it.paused_until)
    }

    /// Ends the sessions of a connection and returns their members.
    pub fn disconnect(&mut self, connection: Uuid) -> Members {
        let Connection { members, .. } = self.connections.remove(&connection).unwrap_or_default();
        for (group, ids) in &members {
            for id in ids {
                let (group, id) = (group.clone(), id.clone());
                self.remove(&MemberKey { group, id });
            }
        }
        members
    }
}
