//! What a forced promotion loses. Pure.

use serde::Serialize;

use super::requests::shortened;
use klamm_client::words::span;
use klamm_protocol::links::DescribedMirror;

#[derive(Serialize)]
pub struct Loss {
    topic: String,
    partition: i32,
    /// `None` if its leader has not answered.
    end: Option<i64>,
    /// The last one that the link has seen.
    source_end: Option<i64>,
    lag_seconds: Option<f64>,
    /// Why it was stopped.
    stop: Option<String>,
    aborted_transactions: Vec<Aborted>,
}

#[derive(Serialize)]
struct Aborted {
    producer_id: i64,
    first_offset: i64,
}

pub fn of_topic(topic: &DescribedMirror) -> impl Iterator<Item = Loss> {
    (0..topic.partition_count).map(|number| {
        let progress = topic.progress(number);
        let open = progress.iter().flat_map(|it| &it.open_transactions);
        Loss {
            topic: topic.name.clone(),
            partition: number,
            end: progress.map(|it| it.end),
            source_end: progress.map(|it| it.source_end).filter(|end| *end >= 0),
            lag_seconds: progress
                .filter(|it| it.source_end >= 0 || it.lag_ms > 0)
                .map(|it| it.lag_ms as f64 / 1000.0),
            stop: progress
                .filter(|it| it.is_stopped)
                .and_then(|it| it.problem.clone()),
            aborted_transactions: open
                .map(|it| Aborted {
                    producer_id: it.producer_id,
                    first_offset: it.first_offset,
                })
                .collect(),
        }
    })
}

pub fn describe(partitions: &[Loss], offsets_age_seconds: Option<f64>) -> Vec<String> {
    let missing = partitions.iter().filter_map(|it| {
        let name = format!("{}-{}", it.topic, it.partition);
        match (it.end, it.source_end) {
            (Some(end), Some(source_end)) if source_end > end => Some(format!(
                "Partition {name} lacks the offsets {end} to {}.",
                source_end - 1
            )),
            (Some(_), Some(_)) => None,
            (Some(end), None) => Some(format!(
                "Partition {name} lacks the offsets from {end} on, if the source has any."
            )),
            (None, _) => Some(format!(
                "Partition {name} has no leader that answers, so its state is unknown."
            )),
        }
    });
    let aborted = partitions.iter().flat_map(|loss| {
        loss.aborted_transactions.iter().map(|it| {
            format!(
                "In {}-{}, the transaction of producer {} from offset {} on is aborted.",
                loss.topic, loss.partition, it.producer_id, it.first_offset
            )
        })
    });
    let stopped = partitions.iter().filter_map(|loss| {
        Some(format!(
            "Partition {}-{} is stopped, and may differ from the source: {}.",
            loss.topic,
            loss.partition,
            loss.stop.as_ref()?
        ))
    });
    let mut lines = shortened(stopped.collect());
    lines.extend(shortened(missing.collect()));
    let oldest = partitions
        .iter()
        .try_fold(1.0, |oldest, it| Some(it.lag_seconds?.max(oldest)));
    lines.push(match oldest {
        Some(seconds) => format!(
            "Records that the source got in the last {} may be missing.",
            span(seconds)
        ),
        None => "It is unknown since when records may be missing.".into(),
    });
    lines.extend(shortened(aborted.collect()));
    lines.push(match offsets_age_seconds {
        Some(age) => format!(
            "Groups whose offsets the link copies will read the records of the last {} again.",
            span(age)
        ),
        None => "Groups continue at their last copied offsets, whose age is unknown.".into(),
    });
    lines
}
