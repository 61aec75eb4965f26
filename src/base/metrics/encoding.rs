//! Renders the samples of a scrape as OpenMetrics text. The format requires each metric to occur
//! once; the order is that of the declarations.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeLabel, EncodeLabelSet, LabelSetEncoder, MetricEncoder, NoLabelSet,
    text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::areas;
use super::def::Kind;
use super::samples::{Label, Samples, Value};

/// The exported quantiles of a [`Kind::Quantiles`] metric: those of Kafka's histograms.
const QUANTILES: [(f64, &str); 6] = [
    (0.5, "0.50"),
    (0.75, "0.75"),
    (0.95, "0.95"),
    (0.98, "0.98"),
    (0.99, "0.99"),
    (0.999, "0.999"),
];

impl Samples {
    /// Renders the samples as OpenMetrics text.
    pub fn into_open_metrics(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        text::encode(&mut text, &registry).expect("writing to a string does not fail");
        text
    }
}

impl Collector for Samples {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in areas::all() {
            let Some(samples) = self.families.get(metric.name) else {
                continue;
            };
            let mut family = encoder.encode_descriptor(
                metric.name,
                metric.help(),
                None,
                metric_type(metric.kind),
            )?;
            for (labels, value) in samples {
                let labels = LabelSet {
                    names: metric.labels,
                    values: labels,
                    quantile: None,
                };
                encode_sample(&mut family, labels, metric.kind, value)?;
            }
            if metric.kind == Kind::Quantiles {
                let name = format!("{}_count", metric.name);
                let help = format!("Number of values of {} since the start.", metric.name);
                let mut family =
                    encoder.encode_descriptor(&name, &help, None, MetricType::Unknown)?;
                for (labels, value) in samples {
                    let Value::Quantiles(_, count) = value else {
                        continue;
                    };
                    let labels = LabelSet {
                        names: metric.labels,
                        values: labels,
                        quantile: None,
                    };
                    labels.encode_on(&mut family, |e| e.encode_gauge(count))?;
                }
            }
        }
        Ok(())
    }
}

fn metric_type(kind: Kind) -> MetricType {
    match kind {
        Kind::Counter => MetricType::Counter,
        Kind::Gauge | Kind::Quantiles => MetricType::Gauge,
        Kind::Histogram => MetricType::Histogram,
    }
}

fn encode_sample(
    family: &mut MetricEncoder<'_>,
    labels: LabelSet<'_>,
    kind: Kind,
    value: &Value,
) -> fmt::Result {
    match value {
        Value::Whole(n) if kind == Kind::Counter => {
            let n = (*n).max(0).cast_unsigned();
            labels.encode_on(family, |e| {
                e.encode_counter::<NoLabelSet, u64, f64>(&n, None)
            })
        }
        Value::Real(x) if kind == Kind::Counter => labels.encode_on(family, |e| {
            e.encode_counter::<NoLabelSet, f64, f64>(x, None)
        }),
        Value::Whole(n) => labels.encode_on(family, |e| e.encode_gauge(n)),
        Value::Real(x) => labels.encode_on(family, |e| e.encode_gauge(x)),
        Value::Histogram(counts) => labels.encode_on(family, |e| {
            e.encode_histogram::<NoLabelSet>(
                counts.sum_seconds(),
                counts.count(),
                &counts.exported_buckets(),
                None,
            )
        }),
        Value::Quantiles(recent, _) => QUANTILES.into_iter().try_for_each(|(share, name)| {
            let labels = LabelSet {
                quantile: Some(name),
                ..labels
            };
            labels.encode_on(family, |e| e.encode_gauge(&recent.quantile_ms(share)))
        }),
    }
}

#[derive(Clone, Copy)]
struct LabelSet<'a> {
    names: &'static [&'static str],
    values: &'a [Label],
    quantile: Option<&'static str>,
}

impl LabelSet<'_> {
    /// Encodes a sample with these labels, or without braces if there are none.
    fn encode_on(
        &self,
        family: &mut MetricEncoder<'_>,
        sample: impl FnOnce(&mut MetricEncoder<'_>) -> fmt::Result,
    ) -> fmt::Result {
        if self.values.is_empty() && self.quantile.is_none() {
            sample(family)
        } else {
            sample(&mut family.encode_family(self)?)
        }
    }
}

impl EncodeLabelSet for LabelSet<'_> {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
        for (name, value) in self.names.iter().zip(self.values) {
            (*name, value.text()).encode(encoder.encode_label())?;
        }
        match self.quantile {
            Some(quantile) => ("quantile", quantile).encode(encoder.encode_label()),
            None => Ok(()),
        }
    }
}
