//! The metrics of a broker: counters that its parts update, gauges that are read in each scrape,
//! and their text format for Prometheus.
//!
//! There is no global registry. Each broker has its own [`Metrics`] and passes it to its parts.
//! Values that can be computed (sizes, numbers of partitions and groups, lag, memory) have no
//! counters; the sources of an [`Exporter`] compute them in each scrape.
//!
//! Each metric is declared once, in the file of its subject (see `def`). `docs/metrics.md` is
//! generated from the declarations.

mod areas;
pub mod audit;
pub mod authentication;
pub mod authorization;
pub mod bucket;
pub mod cleaner;
pub mod clients;
pub mod connections;
pub mod controller;
pub mod def;
#[cfg(test)]
mod docs;
mod encoding;
mod exporter;
pub mod groups;
mod histogram;
pub mod http;
pub mod links;
pub mod log;
mod logging;
pub mod partitions;
mod process;
pub mod quorum;
pub mod quota;
mod recent;
pub mod replication;
pub mod requests;
mod samples;
pub mod share;
pub mod topics;

use std::sync::Arc;

use parking_lot::Mutex;

pub use connections::{Ended, ListenerMetrics};
pub use encoding::Format;
pub use exporter::Exporter;
pub use requests::{ApiMetrics, Exchange};
pub use samples::{Label, Samples};
pub use topics::{TopicMetrics, Topics};

use self::audit::AuditMetrics;
use self::authentication::AuthenticationMetrics;
use self::authorization::AuthorizationMetrics;
use self::groups::GroupMetrics;
use self::replication::{IsrMetrics, ReplicationMetrics};

/// The counters of one broker.
#[derive(Debug)]
pub struct Metrics {
    /// One entry per API, in the order of the names passed to [`Metrics::new`].
    pub apis: Box<[ApiMetrics]>,
    pub topics: Topics,
    pub isr: IsrMetrics,
    pub replication: ReplicationMetrics,
    pub groups: GroupMetrics,
    pub share: share::ShareMetrics,
    pub authentication: AuthenticationMetrics,
    pub authorization: AuthorizationMetrics,
    pub audit: AuditMetrics,
    pub http: http::HttpMetrics,
    listeners: Mutex<Vec<Arc<ListenerMetrics>>>,
}

impl Metrics {
    /// `apis` are Kafka's names of the APIs, in the order of the table of APIs.
    pub fn new(apis: impl IntoIterator<Item = &'static str>) -> Arc<Self> {
        Arc::new(Metrics {
            apis: apis.into_iter().map(ApiMetrics::new).collect(),
            topics: Topics::default(),
            isr: IsrMetrics::default(),
            replication: ReplicationMetrics::default(),
            groups: GroupMetrics::default(),
            share: share::ShareMetrics::default(),
            authentication: AuthenticationMetrics::default(),
            authorization: AuthorizationMetrics::default(),
            audit: AuditMetrics::default(),
            http: http::HttpMetrics::default(),
            listeners: Mutex::default(),
        })
    }

    /// The counters of a listener. The first call creates them.
    pub fn listener(&self, name: &str) -> Arc<ListenerMetrics> {
        let mut listeners = self.listeners.lock();
        if let Some(known) = listeners.iter().find(|known| known.name() == name) {
            return known.clone();
        }
        let listener = Arc::new(ListenerMetrics::new(name));
        listeners.push(listener.clone());
        listener
    }

    fn collect(&self, out: &mut Samples) {
        for api in &self.apis {
            api.collect(out);
        }
        self.topics.collect(out);
        for listener in self.listeners.lock().iter() {
            listener.collect(out);
            self.authentication.collect(listener.name(), out);
        }
        self.authorization.collect(out);
        self.audit.collect(out);
        self.http.collect(out);
        self.isr.collect(out);
        self.replication.collect(out);
        self.groups.collect(out);
        self.share.collect(out);
    }
}
