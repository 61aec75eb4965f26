//! Handles a scrape: collects the counters of the broker and the gauges of all sources, and renders
//! them as text.

use std::fmt;
use std::sync::Arc;

use tokio::runtime::RuntimeMetrics;

use super::Metrics;
use super::encoding::Format;
use super::process::Process;
use super::samples::Samples;
use crate::time::Mono;

type Source = Box<dyn Fn(&mut Samples) + Send + Sync>;

/// Renders the metrics of one broker.
pub struct Exporter {
    metrics: Arc<Metrics>,
    process: Process,
    sources: Vec<Source>,
    per_partition: bool,
}

impl Exporter {
    /// `per_partition` is the value of `http.metrics.per.partition`.
    pub fn new(metrics: Arc<Metrics>, runtime: RuntimeMetrics, per_partition: bool) -> Self {
        Exporter {
            metrics,
            process: Process::new(runtime),
            sources: Vec::new(),
            per_partition,
        }
    }

    /// Adds a source, which is called in each scrape.
    pub fn source(mut self, source: impl Fn(&mut Samples) + Send + Sync + 'static) -> Self {
        self.sources.push(Box::new(source));
        self
    }

    /// Renders the metrics at the time `now`.
    pub fn render(&self, now: Mono, format: Format) -> String {
        let mut samples = Samples::new(now, self.per_partition);
        self.metrics.collect(&mut samples);
        self.process.collect(&mut samples);
        for source in &self.sources {
            source(&mut samples);
        }
        samples.render(format)
    }
}

impl fmt::Debug for Exporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Exporter({} sources)", self.sources.len())
    }
}
