//! Reads the body of a request, within limits of size, memory and time.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::error::Error;
use crate::node::Node;

/// Longest time for a whole body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bodies up to this size do not count as memory in use, so large ones cannot keep them waiting.
const UNCOUNTED: usize = 64 << 10;

pub struct RequestBody {
    incoming: Option<Incoming>,
    /// The body of a forwarded request.
    complete: Bytes,
    memory: Option<OwnedSemaphorePermit>,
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
            memory: None,
        }
    }
}

impl RequestBody {
    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(incoming) = &mut self.incoming else {
            let all = std::mem::take(&mut self.complete);
            return Ok(Some(all).filter(|all| !all.is_empty()));
        };
        while let Some(frame) = incoming.frame().await {
            let broken = |error| Error::new(400, format!("cannot read the body: {error}"));
            if let Ok(data) = frame.map_err(broken)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    pub(crate) async fn whole(&mut self, node: &Arc<Node>) -> Result<Bytes, Error> {
        let seconds = BODY_TIMEOUT.as_secs();
        let late = || Error::new(408, format!("the body did not arrive within {seconds} s"));
        let read = timeout(BODY_TIMEOUT, self.read_all(node)).await;
        read.map_err(|_| late())?
    }

    async fn read_all(&mut self, node: &Node) -> Result<Bytes, Error> {
        let announced = self.incoming.as_ref().map(|it| it.size_hint().lower());
        let announced = announced.unwrap_or(0) as usize;
        check_size(announced, node)?;
        let mut all = BytesMut::new();
        while let Some(chunk) = self.chunk().await? {
            self.hold(all.len() + chunk.len(), node)?;
            if all.is_empty() && chunk.len() == announced {
                return Ok(chunk);
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.freeze())
    }

    /// Only bytes that have arrived count, so an announced length reserves nothing.
    pub(crate) fn hold(&mut self, bytes: usize, node: &Node) -> Result<(), Error> {
        check_size(bytes, node)?;
        let held = self.memory.as_ref().map_or(0, |it| it.num_permits());
        let needed = bytes.saturating_sub(UNCOUNTED);
        if needed <= held {
            drop(self.memory.as_mut().and_then(|it| it.split(held - needed)));
            return Ok(());
        }
        let memory = node.body_memory.clone();
        let more = memory.try_acquire_many_owned((needed - held) as u32);
        let busy = "this node is handling too many large requests; try again in a moment";
        let more = more.map_err(|_| Error::new(503, busy))?;
        match &mut self.memory {
            Some(memory) => memory.merge(more),
            None => self.memory = Some(more),
        }
        Ok(())
    }
}

fn check_size(bytes: usize, node: &Node) -> Result<(), Error> {
    let limit = node.body_limit;
    match bytes <= limit {
        true => Ok(()),
        false => Err(Error::new(
            413,
            format!("the body has more than {limit} bytes (http.request.max.bytes)"),
        )),
    }
}
