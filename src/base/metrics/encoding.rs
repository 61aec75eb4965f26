//! Renders the samples of a scrape as text. Each metric occurs once, in the order of the declarations.

use std::fmt::{self, Display, Write};

use super::areas;
use super::def::{Kind, Metric};
use super::samples::{Label, Labels, Samples, Value};

/// The exported quantiles of a [`Kind::Quantiles`] metric: those of Kafka's histograms.
const QUANTILES: [(f64, &str); 6] = [
    (0.5, "0.50"),
    (0.75, "0.75"),
    (0.95, "0.95"),
    (0.98, "0.98"),
    (0.99, "0.99"),
    (0.999, "0.999"),
];

/// A text format of Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// The older text format, version 0.0.4.
    Prometheus,
}

impl Format {
    /// Selects the format from the `Accept` header. The default is the older format, which all
    /// tools can read.
    pub fn of_accept(accept: &str) -> Format {
        if accept.contains("application/openmetrics-text") {
            Format::OpenMetrics
        } else {
            Format::Prometheus
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Format::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

impl Samples {
    pub fn render(&self, format: Format) -> String {
        let mut text = Text {
            format,
            out: String::new(),
        };
        for metric in areas::all() {
            if let Some(samples) = self.families.get(metric.name) {
                text.family(metric, samples)
                    .expect("writing to a string does not fail");
            }
        }
        if format == Format::OpenMetrics {
            text.out += "# EOF\n";
        }
        text.out
    }
}

struct Text {
    format: Format,
    out: String,
}

impl Text {
    fn family(&mut self, metric: &Metric, samples: &[(Labels, Value)]) -> fmt::Result {
        let (name, is_older) = (metric.name, self.format == Format::Prometheus);
        let (suffix, kind) = match metric.kind {
            Kind::Counter if is_older => ("_total", "counter"),
            Kind::Counter => ("", "counter"),
            Kind::Gauge | Kind::Quantiles => ("", "gauge"),
            Kind::Histogram => ("", "histogram"),
        };
        writeln!(self.out, "# HELP {name}{suffix} {}", metric.help())?;
        writeln!(self.out, "# TYPE {name}{suffix} {kind}")?;
        for (labels, value) in samples {
            self.sample(metric, labels, value)?;
        }
        if metric.kind == Kind::Quantiles {
            let kind = if is_older { "untyped" } else { "unknown" };
            writeln!(
                self.out,
                "# HELP {name}_count Number of values of {name} since the start."
            )?;
            writeln!(self.out, "# TYPE {name}_count {kind}")?;
            for (labels, value) in samples {
                if let Value::Quantiles(_, count) = value {
                    self.line(metric, "_count", labels, None, count)?;
                }
            }
        }
        Ok(())
    }

    fn sample(&mut self, metric: &Metric, labels: &[Label], value: &Value) -> fmt::Result {
        let is_counter = metric.kind == Kind::Counter;
        let suffix = if is_counter { "_total" } else { "" };
        match value {
            Value::Whole(n) if is_counter => self.line(metric, suffix, labels, None, n.max(&0)),
            Value::Whole(n) => self.line(metric, suffix, labels, None, n),
            Value::Real(x) => self.line(metric, suffix, labels, None, &Real(*x)),
            Value::Histogram(counts) => {
                self.line(metric, "_sum", labels, None, &Real(counts.sum_seconds()))?;
                self.line(metric, "_count", labels, None, &counts.count())?;
                let mut below = 0;
                counts
                    .exported_buckets()
                    .into_iter()
                    .try_for_each(|(bound, count)| {
                        below += count;
                        self.line(
                            metric,
                            "_bucket",
                            labels,
                            Some(("le", &Real(bound))),
                            &below,
                        )
                    })
            }
            Value::Quantiles(recent, _) => QUANTILES.into_iter().try_for_each(|(share, name)| {
                let value = Real(recent.quantile_ms(share));
                self.line(metric, "", labels, Some(("quantile", &name)), &value)
            }),
        }
    }

    /// `extra` is the label `le` or `quantile`.
    fn line(
        &mut self,
        metric: &Metric,
        suffix: &str,
        labels: &[Label],
        extra: Option<(&str, &dyn Display)>,
        value: &dyn Display,
    ) -> fmt::Result {
        let out = &mut self.out;
        out.extend([metric.name, suffix]);
        // Scripts may match whole lines, so the order of labels stays: `le` first, `quantile` last.
        let (first, last) = match extra {
            Some(("le", _)) => (extra, None),
            _ => (None, extra),
        };
        let mut separator = '{';
        let mut label = |name: &str, value: &dyn Display| {
            out.push(std::mem::replace(&mut separator, ','));
            out.push_str(name);
            write!(out, "=\"{value}\"")
        };
        first
            .into_iter()
            .try_for_each(|(name, value)| label(name, value))?;
        for (name, value) in metric.labels.iter().zip(labels) {
            label(name, &Escaped(&value.text()))?;
        }
        last.into_iter()
            .try_for_each(|(name, value)| label(name, value))?;
        let end = if separator == ',' { "}" } else { "" };
        writeln!(out, "{end} {value}")
    }
}

struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.bytes().any(|it| matches!(it, b'\\' | b'"' | b'\n')) {
            return f.write_str(self.0);
        }
        self.0.chars().try_for_each(|char| match char {
            '\\' | '"' => write!(f, "\\{char}"),
            '\n' => f.write_str("\\n"),
            other => f.write_char(other),
        })
    }
}

/// A number with a decimal point and without an exponent. The bounds of buckets name series, so their
/// spelling must not change.
struct Real(f64);

impl Display for Real {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            f64::INFINITY => f.write_str("+Inf"),
            f64::NEG_INFINITY => f.write_str("-Inf"),
            whole if whole.fract() == 0.0 => write!(f, "{whole}.0"),
            other => write!(f, "{other}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_of(kind: Kind) -> &'static Metric {
        areas::all()
            .find(|it| it.kind == kind && !it.labels.is_empty())
            .unwrap()
    }

    #[test]
    fn formats_differ_in_their_comments() {
        let counter = first_of(Kind::Counter);
        let mut samples = Samples::default();
        samples.add(counter, &[], 5);
        let (name, help) = (counter.name, counter.help());
        assert_eq!(
            samples.render(Format::OpenMetrics),
            format!("# HELP {name} {help}\n# TYPE {name} counter\n{name}_total 5\n# EOF\n")
        );
        assert_eq!(
            samples.render(Format::Prometheus),
            format!("# HELP {name}_total {help}\n# TYPE {name}_total counter\n{name}_total 5\n")
        );
    }

    #[test]
    fn label_values_cannot_end_their_line() {
        let gauge = first_of(Kind::Gauge);
        let mut samples = Samples::default();
        samples.add_real(gauge, &["a\"} 1\nforged \\ü".into()], 2.0);
        let line = format!(
            r#"{}{{{}="a\"}} 1\nforged \\ü"}} 2.0"#,
            gauge.name, gauge.labels[0]
        );
        assert_eq!(
            samples.render(Format::Prometheus).lines().last(),
            Some(&*line)
        );
    }

    #[test]
    fn bounds_of_buckets_keep_their_spelling() {
        let spelled = [16e-6, 0.001024, 67.108864, f64::INFINITY].map(|it| Real(it).to_string());
        assert_eq!(spelled, ["0.000016", "0.001024", "67.108864", "+Inf"]);
    }
}
