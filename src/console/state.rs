//! What the handlers of the console share.

use std::sync::Arc;
use std::thread::available_parallelism;

use klamm_base::ids::TimestampMs;
use klamm_registry::Registry;
pub use klamm_web::compute;
use klamm_web::{Caller, Error, Exceeded, Node, Pool, Request, Share, Threads};

/// Most reads of messages at the same time. Each holds up to 16 MiB of batches.
const READS: usize = 32;
/// Searches use at most one of this many cores, so that producers keep the others.
const CORES_PER_SEARCH: usize = 4;
/// Threads that decode pages without a filter. They do not wait for searches.
const PAGE_THREADS: usize = 2;

pub struct Console {
    pub node: Arc<Node>,
    pub registry: Option<Arc<Registry>>,
    reads: Arc<Pool>,
    pub search_threads: Threads,
    pub page_threads: Threads,
}

impl Console {
    pub fn new(node: Arc<Node>, registry: Option<Arc<Registry>>) -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self {
            node,
            registry,
            reads: Pool::new(READS),
            search_threads: Threads::new((cores / CORES_PER_SEARCH).max(1)),
            page_threads: Threads::new(PAGE_THREADS),
        }
    }

    /// The read counts until the result is dropped.
    pub fn begin_read(&self, caller: &Caller) -> Result<Share, Error> {
        self.reads.take(&caller.session, 1).map_err(|exceeded| {
            let reader = match exceeded {
                Exceeded::User => "this user",
                Exceeded::Node => "this node",
            };
            let busy =
                format!("{reader} is reading too many pages of messages; try again in a moment");
            Error::new(429, busy)
        })
    }

    pub fn now(&self) -> TimestampMs {
        self.node.broker().clock.wall_ms()
    }
}

/// A parameter of the query that must exist.
pub fn required(request: &Request, name: &str) -> Result<String, Error> {
    let missing = || Error::new(400, format!("the parameter {name} is missing"));
    Ok(request.query(name).ok_or_else(missing)?.into_owned())
}
