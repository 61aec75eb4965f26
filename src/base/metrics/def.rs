//! How a metric is declared: its name, kind, labels and description. The exported text and
//! `docs/metrics.md` are generated from the declarations, so every exported metric is documented. A
//! test checks that every documented metric is exported.
//!
//! The declaration is in the file of its subject:
//!
//! ```text
//! /// What it counts.
//! pub REQUESTS = counter "kafkas_name_in_lower_case" ["label", "label"];
//! ```
//!
//! Names are Kafka's JMX names as the rules of the Prometheus JMX exporter print them, or `klamm_…`
//! if Kafka has no such metric. The name of a counter is declared without `_total`, which its samples
//! have.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Never decreases while the process runs. Its samples have the suffix `_total`.
    Counter,
    Gauge,
    /// Cumulative buckets, in seconds.
    Histogram,
    /// Kafka's histograms as the JMX exporter prints them: a gauge with the label `quantile` for the
    /// last minutes, and a count with the suffix `_count`.
    Quantiles,
}

/// A declared metric. There is one `static` per metric.
#[derive(Debug)]
pub struct Metric {
    /// Without `_total`.
    pub name: &'static str,
    pub kind: Kind,
    /// A sample has all of these labels or the first few: the sum over the partitions of a topic has
    /// no label `partition`.
    pub labels: &'static [&'static str],
    pub(super) help: &'static str,
}

/// A group of metrics with a title.
pub struct Area {
    pub title: &'static str,
    pub(super) doc: &'static str,
    pub metrics: &'static [&'static Metric],
}

impl Area {
    pub fn doc(&self) -> &'static str {
        self.doc.trim()
    }
}

impl Metric {
    /// The description, in one or two sentences.
    pub fn help(&self) -> &'static str {
        self.help.trim()
    }

    /// The name of the samples: for a counter, with `_total`.
    pub fn sample_name(&self) -> String {
        match self.kind {
            Kind::Counter => format!("{}_total", self.name),
            Kind::Gauge | Kind::Histogram | Kind::Quantiles => self.name.to_owned(),
        }
    }
}

/// Declares the metrics of an area.
macro_rules! metrics {
    (
        $(#[doc = $area_doc:literal])+
        area $title:literal;
        $(
            $(#[doc = $doc:literal])+
            pub $static:ident = $kind:ident $name:literal [$($label:literal),*];
        )+
    ) => {
        $(
            $(#[doc = $doc])+
            pub static $static: $crate::metrics::def::Metric = $crate::metrics::def::Metric {
                name: $name,
                kind: $crate::metrics::def::metrics!(@kind $kind),
                labels: &[$($label),*],
                help: concat!($($doc),+),
            };
        )+

        pub(in $crate::metrics) static AREA: $crate::metrics::def::Area = $crate::metrics::def::Area {
            title: $title,
            doc: concat!($($area_doc),+),
            metrics: &[$(&$static),+],
        };
    };
    (@kind counter) => { $crate::metrics::def::Kind::Counter };
    (@kind gauge) => { $crate::metrics::def::Kind::Gauge };
    (@kind histogram) => { $crate::metrics::def::Kind::Histogram };
    (@kind quantiles) => { $crate::metrics::def::Kind::Quantiles };
}
pub(in crate::metrics) use metrics;
