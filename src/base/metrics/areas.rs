//! The list of all metrics, in the order in which they are exported and documented.

use super::def::{Area, Metric};
use super::{
    audit, authentication, authorization, bucket, cleaner, clients, connections, controller,
    groups, http, links, log, logging, partitions, process, quorum, quota, replication, requests,
    share, topics,
};

/// The areas of metrics.
pub static AREAS: &[&Area] = &[
    &requests::AREA,
    &topics::AREA,
    &connections::AREA,
    &authentication::AREA,
    &authorization::AREA,
    &audit::AREA,
    &http::AREA,
    &quota::AREA,
    &log::AREA,
    &cleaner::AREA,
    &partitions::AREA,
    &replication::AREA,
    &controller::AREA,
    &quorum::AREA,
    &groups::AREA,
    &share::AREA,
    &links::AREA,
    &bucket::AREA,
    &clients::AREA,
    &logging::AREA,
    &process::AREA,
];

/// All declared metrics.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    AREAS.iter().flat_map(|area| area.metrics.iter().copied())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn names_are_unique_and_well_formed() {
        let mut names = HashSet::new();
        for metric in all() {
            assert!(
                names.insert(metric.name),
                "{} is declared twice",
                metric.name
            );
            let letters = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            assert!(
                letters(metric.name) && metric.name.starts_with(|c: char| c.is_ascii_lowercase()),
                "{}",
                metric.name
            );
            assert!(
                metric.labels.iter().all(|label| letters(label)),
                "{}",
                metric.name
            );
            for suffix in ["_total", "_bucket", "_sum"] {
                assert!(
                    !metric.name.ends_with(suffix),
                    "{} has a suffix that is reserved for samples",
                    metric.name
                );
            }
        }
    }

    #[test]
    fn every_metric_has_a_description_in_one_line() {
        for metric in all() {
            let help = metric.help();
            assert!(
                help.len() > 12 && help.ends_with('.'),
                "{} needs a description",
                metric.name
            );
            assert!(
                !help.contains(['\n', '\\', '"', '|']),
                "{}: the description is exported without escaping",
                metric.name
            );
        }
    }
}
