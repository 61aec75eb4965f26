//! Reads the body of a request, within limits of size, memory and time.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::timeout;

use crate::body_memory::Share;
use crate::caller::Caller;
use crate::error::Error;

/// Longest time for a whole body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bodies up to this size do not count as memory in use, so large ones cannot keep them waiting.
const UNCOUNTED: usize = 64 << 10;

pub struct RequestBody {
    incoming: Option<Incoming>,
    /// The body of a forwarded request.
    complete: Bytes,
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

    pub(crate) async fn whole(&mut self, caller: &Caller) -> Result<Bytes, Error> {
        let seconds = BODY_TIMEOUT.as_secs();
        let late = || Error::new(408, format!("the body did not arrive within {seconds} s"));
        let read = timeout(BODY_TIMEOUT, self.read_all(caller)).await;
        read.map_err(|_| late())?
    }

    async fn read_all(&mut self, caller: &Caller) -> Result<Bytes, Error> {
        let announced = self.incoming.as_ref().map(|it| it.size_hint().lower());
        let announced = announced.unwrap_or(0) as usize;
        check_size(announced, caller)?;
        let mut all = BytesMut::new();
        while let Some(chunk) = self.chunk().await? {
            self.hold(all.len() + chunk.len(), caller)?;
            if all.is_empty() && chunk.len() == announced {
                return Ok(chunk);
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.freeze())
    }

    /// Only bytes that have arrived count, so an announced length reserves nothing.
    pub(crate) fn hold(&mut self, bytes: usize, caller: &Caller) -> Result<(), Error> {
        check_size(bytes, caller)?;
        let needed = bytes.saturating_sub(UNCOUNTED);
        if needed == 0 {
            self.memory = None;
            return Ok(());
        }
        let empty = || caller.node.body_memory.empty_share(&caller.session);
        self.memory.get_or_insert_with(empty).resize(needed)
    }
}

fn check_size(bytes: usize, caller: &Caller) -> Result<(), Error> {
    let limit = caller.node.body_memory.body_limit;
    match bytes <= limit {
        true => Ok(()),
        false => Err(Error::new(
            413,
            format!("the body has more than {limit} bytes (http.request.max.bytes)"),
        )),
    }
}
