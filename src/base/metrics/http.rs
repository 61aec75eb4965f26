//! Requests to the schema registry, the REST proxy and the console.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// The schema registry, the REST proxy and the console. The requests that they make for their
    /// callers also appear in the metrics of requests and topics.
    area "HTTP";

    /// Answered HTTP requests, by `part` (`schema_registry`, `rest_proxy`, `console`, or `none` for an
    /// unknown path) and class of `status` (`2xx` to `5xx`).
    pub REQUESTS = counter "klamm_http_requests" ["part", "status"];
}

/// What a node offers over HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Registry,
    Rest,
    Console,
}

const PARTS: [&str; 4] = ["schema_registry", "rest_proxy", "console", "none"];
const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

#[derive(Debug, Default)]
pub struct HttpMetrics {
    requests: [[AtomicU64; CLASSES.len()]; PARTS.len()],
}

impl HttpMetrics {
    pub fn answered(&self, part: Option<Part>, status: u16) {
        let part = part.map_or(PARTS.len() - 1, |part| part as usize);
        let class = usize::from(status / 100).clamp(2, 5) - 2;
        self.requests[part][class].fetch_add(1, Relaxed);
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        for (part, classes) in PARTS.into_iter().zip(&self.requests) {
            for (class, count) in CLASSES.into_iter().zip(classes) {
                out.add(&REQUESTS, &[part.into(), class.into()], count.load(Relaxed));
            }
        }
    }
}
