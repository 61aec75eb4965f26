//! Generates `docs/metrics.md`, and tests that the committed file matches the declarations.
//!
//! After a change of the declarations, `KLAMM_REGENERATE=1 cargo test -p klamm-base metrics::docs`
//! updates the file.

use std::fmt::Write;

use super::areas::AREAS;
use super::def::{Kind, Metric};

const INTRODUCTION: &str = "\
# Metrics

This page is generated from the declarations in `src/base/metrics`. After a change, run
`KLAMM_REGENERATE=1 cargo test -p klamm-base metrics::docs`. Tests compare it with what a running broker exports.

`http.listener = \"127.0.0.1:8080\"` enables the path `/metrics`. It returns OpenMetrics or the
older Prometheus text, as the scraper requests. [`grafana/`](grafana) has a dashboard, alerts and a
scrape configuration.

Names are Kafka's JMX names as the Prometheus JMX exporter usually prints them, so dashboards for
Kafka also show klamm. Their panels stay empty for the JVM, and for the traffic and latency of the
metadata quorum. Names with `klamm_` have no equivalent in Kafka. Counters start at 0 with the process.

*Quantiles* are Kafka's histograms: gauges with the label `quantile` (0.50, 0.75, 0.95, 0.98, 0.99,
0.999) over the last two and a half to five minutes, and a counter `…_count`. Quantiles of several
brokers cannot be added; use the `klamm_…_seconds` histograms for that.

";

fn metrics_md() -> String {
    let mut text = INTRODUCTION.to_owned();
    for area in AREAS {
        let _ = writeln!(
            text,
            "## {}\n\n{}\n\n| Metric | Kind | Labels | Meaning |\n|---|---|---|---|",
            area.title,
            area.doc()
        );
        for metric in area.metrics {
            let labels = metric
                .labels
                .iter()
                .map(|label| format!("`{label}`"))
                .collect::<Vec<_>>()
                .join(", ");
            let _ = writeln!(
                text,
                "| `{}` | {} | {labels} | {} |",
                metric.sample_name(),
                kind(metric),
                metric.help()
            );
        }
        text.push('\n');
    }
    text.truncate(text.trim_end().len() + 1);
    text
}

fn kind(metric: &Metric) -> &'static str {
    match metric.kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
        Kind::Histogram => "histogram",
        Kind::Quantiles => "quantiles",
    }
}

#[test]
fn committed_page_is_up_to_date() {
    crate::generated_page::up_to_date(
        "docs/metrics.md",
        &metrics_md(),
        "-p klamm-base metrics::docs",
    );
}
