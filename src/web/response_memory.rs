//! Counts large responses until their clients have received them. A short request can have a large
//! response, which stays in memory while its client does not read.

use bytes::Bytes;

use crate::caller::Caller;
use crate::error::Error;
use crate::pool::{Exceeded, Share};

/// Responses up to this size are not counted, so large ones cannot keep them waiting.
const UNCOUNTED: usize = 64 << 10;

/// The memory of one response.
pub struct ResponseMemory(Share);

impl ResponseMemory {
    pub fn resize(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.0.resize_to_fit(bytes.saturating_sub(UNCOUNTED))
    }

    /// The memory is returned when the response has been sent.
    pub fn attach_to(self, response: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        self.0.attach_to(response)
    }
}

impl Caller {
    /// For a response, or a part of one, that the client can ask for again.
    pub fn admit_response(&self, bytes: Bytes) -> Result<Bytes, Error> {
        if bytes.len() <= UNCOUNTED {
            return Ok(bytes);
        }
        let mut memory = self.begin_response();
        memory.resize(bytes.len()).map_err(|_| busy())?;
        Ok(memory.attach_to(bytes))
    }

    /// For such a response while it is built.
    pub fn begin_response(&self) -> ResponseMemory {
        ResponseMemory(self.node.response_memory.empty_share(&self.session))
    }

    /// For the response to a change, which must be sent because the change was made. If it exceeds the share
    /// of the user, [`check_responses`](Self::check_responses) refuses the next change.
    pub fn charge_response(&self, bytes: Bytes) -> Bytes {
        if bytes.len() <= UNCOUNTED {
            return bytes;
        }
        let pool = &self.node.response_memory;
        pool.overdraw(&self.session, bytes.len()).attach_to(bytes)
    }

    pub fn check_responses(&self) -> Result<(), Error> {
        match self.node.response_memory.is_overdrawn(&self.session) {
            true => Err(busy()),
            false => Ok(()),
        }
    }
}

fn busy() -> Error {
    Error::new(
        503,
        "too many large responses are still being sent; try again in a moment",
    )
}
