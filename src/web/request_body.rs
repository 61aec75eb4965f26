//! Reads the body of a request, within limits of size, memory and time.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::timeout;

use crate::caller::Caller;
use crate::error::Error;
use crate::parsing_cost;
use crate::pool::{Exceeded, Share};
use klamm_base::metadata::access::{AclOperation, AclResourceType};

/// Longest time for a whole body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// This much of a body does not count as memory in use, so large ones cannot keep small ones waiting.
const UNCOUNTED: usize = 64 << 10;
/// Largest body without records. It has room for the largest schema with its escapes, and for 10,000 ACLs.
const WITHOUT_RECORDS_BYTES: usize = 4 << 20;
/// Most memory for parsing such a body.
const TREE_BYTES: usize = 32 << 20;

pub struct RequestBody {
    incoming: Option<Incoming>,
    /// The body of a forwarded request.
    complete: Bytes,
    /// Set if the body has records, which are for this topic.
    pub(crate) topic: Option<String>,
    /// The memory that parsing takes, beside the bytes themselves.
    parsing: usize,
    memory: Option<Share>,
}

impl From<Incoming> for RequestBody {
    fn from(incoming: Incoming) -> Self {
        let incoming = Some(incoming);
        Self {
            incoming,
            ..Bytes::new().into()
        }
    }
}

impl From<Bytes> for RequestBody {
    fn from(complete: Bytes) -> Self {
        Self {
            incoming: None,
            complete,
            topic: None,
            parsing: 0,
            memory: None,
        }
    }
}

impl RequestBody {
    /// Lets a body be read again. Its memory still counts.
    pub fn put_back(&mut self, whole: Bytes) {
        (self.incoming, self.complete) = (None, whole);
    }

    pub(crate) async fn chunk(&mut self, caller: &Caller) -> Result<Option<Bytes>, Error> {
        let Some(incoming) = &mut self.incoming else {
            let all = std::mem::take(&mut self.complete);
            return Ok(Some(all).filter(|all| !all.is_empty()));
        };
        let limit = caller.node.idle_limit();
        let idle = |_| {
            let millis = limit.as_millis();
            let message = format!("nothing has arrived for {millis} ms (connections.max.idle.ms)");
            Error::new(408, message)
        };
        while let Some(frame) = timeout(limit, incoming.frame()).await.map_err(idle)? {
            let broken = |error| Error::new(400, format!("cannot read the body: {error}"));
            if let Ok(data) = frame.map_err(broken)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    pub(crate) async fn whole(&mut self, caller: &Caller) -> Result<Bytes, Error> {
        let seconds = BODY_TIMEOUT.as_secs();
        let late = |_| Error::new(408, format!("the body did not arrive within {seconds} s"));
        let read = timeout(BODY_TIMEOUT, self.read_all(caller)).await;
        let all = read.map_err(late)??;
        self.count_parsing(&all)?;
        self.hold(all.len(), caller)?;
        Ok(all)
    }

    async fn read_all(&mut self, caller: &Caller) -> Result<Bytes, Error> {
        let announced = self.incoming.as_ref().map(|it| it.size_hint().lower());
        let announced = announced.unwrap_or(0) as usize;
        self.check(announced, caller)?;
        let mut all = BytesMut::new();
        while let Some(chunk) = self.chunk(caller).await? {
            self.hold(all.len() + chunk.len(), caller)?;
            if all.is_empty() && chunk.len() == announced {
                return Ok(chunk);
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.freeze())
    }

    /// Takes effect with the next [`hold`](Self::hold).
    pub(crate) fn count_parsing(&mut self, json: &[u8]) -> Result<(), Error> {
        if self.topic.is_some() {
            self.parsing = parsing_cost::of_records(json);
            return Ok(());
        }
        self.parsing = parsing_cost::of_tree(json);
        if self.parsing > TREE_BYTES {
            let mebibytes = TREE_BYTES >> 20;
            let message = format!(
                "the body has too many JSON values: parsed, they would take more than {mebibytes} MiB; send fewer at a time"
            );
            return Err(Error::new(413, message));
        }
        Ok(())
    }

    /// Only bytes that have arrived count, so an announced length reserves nothing.
    pub(crate) fn hold(&mut self, bytes: usize, caller: &Caller) -> Result<(), Error> {
        self.check(bytes, caller)?;
        let pool = &caller.node.body_memory;
        // A request that is within the limits must fit into the memory of its user.
        let estimate = (bytes + self.parsing).min(pool.capacity() / 4);
        let needed = estimate.max(bytes).saturating_sub(UNCOUNTED);
        if needed == 0 {
            self.memory = None;
            return Ok(());
        }
        let empty = || pool.empty_share(&caller.session);
        let resized = self.memory.get_or_insert_with(empty).resize(needed);
        resized.map_err(|exceeded| {
            let busy = match exceeded {
                Exceeded::User => "this user is sending too many large requests at once",
                Exceeded::Node => "this node is handling too many large requests",
            };
            Error::new(503, format!("{busy}; try again in a moment"))
        })
    }

    fn check(&self, bytes: usize, caller: &Caller) -> Result<(), Error> {
        let (mut limit, mut name) = caller.node.body_limit();
        match &self.topic {
            // Clients expect a denial for each record. They get it if the body is small.
            Some(topic) if bytes.saturating_add(self.parsing) > UNCOUNTED => {
                caller.check(AclOperation::Write, AclResourceType::Topic, topic)?;
            }
            None if limit > WITHOUT_RECORDS_BYTES => {
                (limit, name) = (WITHOUT_RECORDS_BYTES, "the limit of calls without records");
            }
            _ => {}
        }
        if bytes > limit {
            let message = format!("the body has more than {limit} bytes ({name})");
            return Err(Error::new(413, message));
        }
        Ok(())
    }
}
