//! The memory of a request while its response waits. Waiting requests must not keep the memory that others need
//! to be read, because they may be waiting for those (decision 60).

use std::sync::Arc;

use super::reply::Reply;
use super::session::Session;
use crate::request_memory::{RequestMemory, Reserved, UNCOUNTED};

const NO_ROOM: &str =
    "too many large requests are already waiting for request memory (queued.max.request.bytes)";

/// Empty for small requests, and for those of nodes.
pub(super) struct WaitingMemory(Option<Box<Counted>>);

struct Counted {
    memory: Arc<RequestMemory>,
    bytes: usize,
    /// The request waits only for nodes and disks, so it may keep the memory in which it was read.
    is_produce: bool,
    held: Option<Reserved>,
    has_moved: bool,
}

impl WaitingMemory {
    /// `reserved` is the memory in which the request of `bytes` was read.
    pub fn new<T>(
        session: &Session,
        reserved: Option<Reserved>,
        bytes: usize,
        is_produce: bool,
        reply: &Reply<T>,
    ) -> Self {
        match reply {
            Reply::Detached(_) => Self(None),
            _ => Self::of_bytes(session, reserved, bytes, is_produce),
        }
    }

    pub fn of_bytes(
        session: &Session,
        reserved: Option<Reserved>,
        bytes: usize,
        is_produce: bool,
    ) -> Self {
        if bytes <= UNCOUNTED || session.node().is_some() {
            return Self(None);
        }
        Self(Some(Box::new(Counted {
            memory: session.broker.request_memory.clone(),
            bytes,
            is_produce,
            held: reserved,
            has_moved: false,
        })))
    }

    /// Call it with each phase of the reply. An error closes the connection.
    pub fn follow<T>(&mut self, reply: &Reply<T>) -> Result<(), &'static str> {
        if matches!(reply, Reply::Detached(_)) {
            self.0 = None;
        }
        self.leave_lane()
    }

    /// Moves the request to the memory for waiting ones. An error closes the connection.
    pub fn leave_lane(&mut self) -> Result<(), &'static str> {
        let Some(counted) = self.0.as_mut().filter(|it| !it.has_moved) else {
            return Ok(());
        };
        match counted.memory.keep_waiting(counted.bytes) {
            Some(moved) => (counted.held, counted.has_moved) = (Some(moved), true),
            None if counted.is_produce => {}
            None => {
                counted.memory.note_refusal();
                return Err(NO_ROOM);
            }
        }
        Ok(())
    }
}
