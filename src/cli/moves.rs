//! What the commands that move replicas share: the option `--rate`, tables and messages. `client/moves/` plans
//! and starts the moves.

use std::collections::BTreeSet;

use super::error::{CliError, Result};
use super::outcome::tell_failures;
use super::output::{Format, Table, note, or_dash, report};
use super::tips;
use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, MinIsr, SAFE_REPLICAS};
use klamm_base::ids::TopicPartition;
use klamm_base::units;
use klamm_client::Client;
use klamm_client::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use klamm_client::moves::{MoveError, Planned, RackLoss, Started};
use klamm_client::words::{list, plural, size};

/// Partitions that the cluster has refused are reported at once, one on each line.
impl From<MoveError> for CliError {
    fn from(error: MoveError) -> Self {
        let message = error.to_string();
        match error {
            MoveError::Client(error) => error.into(),
            MoveError::Refused { tip, .. } => Self::failed_with_tip(message, tip),
            MoveError::HiddenTopics(_) => {
                Self::failed_with_tip(message, tips::describe_all_topics())
            }
            MoveError::Partitions { errors, all } => {
                let failed = errors.len();
                errors
                    .into_iter()
                    .for_each(|error| report(&Self::from(error)));
                let outcome = tell_failures(failed, all, "partitions");
                outcome.err().unwrap_or_else(|| Self::failed(message))
            }
        }
    }
}

/// Parses the option `--rate`.
pub fn rate(text: &str) -> Result<i64, String> {
    let bytes = units::size(text.strip_suffix("/s").unwrap_or(text))?;
    let rate = i64::try_from(bytes).ok().filter(|rate| *rate > 0);
    rate.ok_or_else(|| "expected a positive size per second, such as 50MiB".into())
}

pub fn table(moves: &[Planned]) -> String {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        "REPLICAS",
        "NEW-REPLICAS",
        ">TO-COPY",
        "LEADER",
    ]);
    for planned in moves {
        table.row([
            planned.topic.clone(),
            planned.partition.to_string(),
            list(&planned.replicas_before),
            list(&planned.replicas),
            size(planned.size_bytes * planned.added().count() as i64),
            match (planned.leader, planned.replicas.first().copied()) {
                (before, after) if before == after => or_dash(before),
                (before, after) => format!("{} -> {}", or_dash(before), or_dash(after)),
            },
        ]);
    }
    table.render()
}

pub fn warn_of(racks: &RackLoss) {
    if let Some(warning) = racks.warning() {
        note(format!("warning: {warning}"));
    }
}

/// Warns if moves lower the default of `min.insync.replicas`, which follows the number of replicas in klamm.
pub async fn warn_of_lower_min_isr(client: &Client, is_klamm: bool, moves: &[Planned]) -> Result {
    let is_lowered = |planned: &&Planned| {
        let [before, after] = [&planned.replicas_before, &planned.replicas].map(Vec::len);
        is_klamm && MinIsr::Derived.required(after) < MinIsr::Derived.required(before)
    };
    let lowered = moves.iter().filter(is_lowered);
    let mut topics: BTreeSet<&str> = lowered.map(|it| it.topic.as_str()).collect();
    if topics.is_empty() {
        return Ok(());
    }
    let values = client
        .describe_key(MIN_INSYNC_REPLICAS, topics.iter().copied())
        .await?;
    // A topic whose configuration the user may not read probably has the default.
    topics.retain(|topic| {
        values
            .get(*topic)
            .is_none_or(|it| it.source == ConfigSource::Default)
    });
    if !topics.is_empty() {
        note(format!(
            "warning: with fewer than {SAFE_REPLICAS} replicas, the default of {MIN_INSYNC_REPLICAS} falls from 2 to 1 for {}",
            list(topics)
        ));
    }
    Ok(())
}

/// Waits for moves, and shows their progress on standard error.
pub async fn follow(
    client: &Client,
    started: Started,
    moves: &[Planned],
    under_way: &[Planned],
) -> Result {
    let tell = |text: &str| note(text);
    Ok(client
        .wait_for_moves(started, moves, under_way, tell)
        .await?)
}

/// Fails if moves that have ended did not take place, and warns of leaders that have not changed.
pub async fn check(client: &Client, started: Started, moves: &[Planned]) -> Result {
    let unled = client.check_moves(started, moves).await?;
    if let Some(first) = unled.first() {
        note(format!(
            "warning: the first replica does not lead {}, for example {}: its node is down, drained, full or behind. When it is ready, run 'klamm cluster elect'",
            plural(unled.len() as i64, "partition"),
            first.name()
        ));
    }
    Ok(())
}

/// Cancels the moves of these partitions, and prints the result. Fails if there are none.
pub async fn cancel_and_tell(
    client: &Client,
    moving: Vec<TopicPartition>,
    format: Format,
) -> Result {
    if moving.is_empty() {
        return Err(CliError::failed(
            "no replicas of these topics are being copied",
        ));
    }
    client.cancel_moves(&moving).await?;
    let partitions: Vec<String> = moving.iter().map(ToString::to_string).collect();
    format.print(&serde_json::json!({ "cancelled": partitions }), || {
        let count = plural(partitions.len() as i64, "partition");
        format!("Restored the previous replicas of {count}.\n")
    })
}

/// The topics whose `min.insync.replicas` is 1 by default, before they get more replicas. In klamm,
/// that default follows their number.
pub struct DerivedMinIsr(Vec<String>);

impl DerivedMinIsr {
    pub async fn of(client: &Client, topics: impl Iterator<Item = &str>) -> Result<Self> {
        let mut values = client.describe_key(MIN_INSYNC_REPLICAS, topics).await?;
        values.retain(|_, entry| entry.source == ConfigSource::Default && is_one_by_default(entry));
        Ok(Self(values.into_keys().collect()))
    }

    /// The topics whose value has risen from 1 to 2 since.
    pub async fn raised(&self, client: &Client) -> Result<Vec<String>> {
        let mut values = client
            .describe_key(MIN_INSYNC_REPLICAS, self.0.iter().map(String::as_str))
            .await?;
        values.retain(|_, entry| entry.value.as_deref() == Some("2"));
        Ok(values.into_keys().collect())
    }
}

/// Sets `min.insync.replicas=2` for topics that have no value of their own, if the default is 1.
/// Kafka stores this default at its first start, so its source does not say whether a user has
/// chosen it. Returns the topics.
pub async fn require_two(client: &Client, names: &BTreeSet<&str>) -> Result<Vec<String>> {
    let values = client
        .describe_key(MIN_INSYNC_REPLICAS, names.iter().copied())
        .await?;
    for topic in names.iter().filter(|name| !values.contains_key(**name)) {
        note(format!(
            "warning: cannot read {MIN_INSYNC_REPLICAS} of topic {topic}, so it stays unchanged"
        ));
    }
    let mut set = Vec::new();
    for (topic, entry) in values {
        if !is_one_by_default(&entry) {
            continue;
        }
        let change = ConfigChange::Set {
            name: MIN_INSYNC_REPLICAS.into(),
            value: "2".into(),
        };
        let resource = ConfigResource::Topic(topic.clone());
        match client.alter_configs(&resource, &[change], false).await {
            Ok(()) => set.push(topic),
            Err(error) => note(format!("warning: {MIN_INSYNC_REPLICAS} stays 1: {error}")),
        }
    }
    Ok(set)
}

pub fn is_one_by_default(entry: &ConfigEntry) -> bool {
    entry.source != ConfigSource::Topic && entry.value.as_deref() == Some("1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_positive_sizes() {
        assert_eq!((rate("1MiB"), rate("1KiB/s")), (Ok(1 << 20), Ok(1024)));
        assert!(rate("0").is_err() && rate("fast").is_err());
    }

    #[test]
    fn table_shows_a_change_of_only_the_leader() {
        let planned = Planned {
            topic: "t".into(),
            partition: 0,
            replicas_before: vec![3, 1, 2],
            replicas: vec![3, 1, 2],
            size_bytes: 0,
            topic_id: klamm_base::ids::TopicId::nil(),
            leader: Some(1),
        };
        let text = table(&[planned]);
        assert!(text.contains("1 -> 3"), "{text}");
    }
}
