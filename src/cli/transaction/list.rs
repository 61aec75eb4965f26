//! `klamm transaction list`.

use std::time::Duration;

use clap::Args;
use serde::Serialize;

use crate::error::Result;
use crate::outcome::ask_reachable;
use crate::output::{Format, Table, note};
use klamm_base::ids::ProducerId;
use klamm_base::units;
use klamm_client::Client;
use klamm_client::transactions::TransactionFilter;

/// Kafka's names of the states a transactional id can be in.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

/// The states with an open transaction.
const OPEN: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

#[derive(Args)]
#[command(after_help = "Examples:
  klamm transaction list
  klamm transaction list --state ongoing --longer-than 5m
  klamm transaction list --id-pattern 'payments-.*' --output json")]
pub struct List {
    /// Show only ids in these states, for example ongoing, empty, complete-commit
    #[arg(long, value_name = "STATES", value_delimiter = ',', value_parser = state)]
    state: Vec<String>,
    /// Show only transactional ids with these producer ids
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    producer_id: Vec<ProducerId>,
    /// Show only transactions that are open for longer than this
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    longer_than: Option<Duration>,
    /// Show only ids that match this regular expression completely
    #[arg(long, value_name = "REGEX")]
    id_pattern: Option<String>,
}

#[derive(Serialize)]
struct Row {
    transactional_id: String,
    coordinator: String,
    producer_id: ProducerId,
    state: String,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let all = self.state.is_empty()
            && self.producer_id.is_empty()
            && self.longer_than.is_none()
            && self.id_pattern.is_none();
        // For ids without a transaction, brokers assume the start time 0, so --longer-than would
        // match all of them.
        let states = match (self.state, self.longer_than) {
            (states, Some(_)) if states.is_empty() => OPEN.map(str::to_owned).to_vec(),
            (states, _) => states,
        };
        let filter = TransactionFilter {
            states,
            producer_ids: self.producer_id,
            longer_than_ms: self
                .longer_than
                .map(|time| i64::try_from(time.as_millis()).unwrap_or(i64::MAX)),
            id_pattern: self.id_pattern,
        };
        let (listed, completeness) = ask_reachable(client, async |brokers| {
            client.transactions_at(brokers, &filter).await
        })
        .await?;
        let rows = listed.into_iter().map(|it| Row {
            transactional_id: it.transactional_id,
            coordinator: it.coordinator,
            producer_id: it.producer_id,
            state: it.state,
        });
        let rows: Vec<Row> = rows.collect();
        if rows.is_empty() && completeness.is_ok() && !format.is_json() {
            note(if all {
                "There are no transactional ids."
            } else {
                "No matching transactional ids."
            });
        }
        format.print(&rows, || table(&rows))?;
        completeness
    }
}

fn table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&["TRANSACTIONAL-ID", "COORDINATOR", ">PRODUCER-ID", "STATE"]);
    for Row {
        transactional_id,
        coordinator,
        producer_id,
        state,
    } in rows
    {
        table.row([
            transactional_id,
            coordinator,
            &producer_id.to_string(),
            state,
        ]);
    }
    table.render()
}

/// Parses a state in upper or lower case, with or without dashes.
fn state(text: &str) -> Result<String, String> {
    let plain = |text: &str| text.to_ascii_lowercase().replace(['-', '_', ' '], "");
    match STATES.iter().find(|state| plain(state) == plain(text)) {
        Some(state) => Ok((*state).to_owned()),
        None => Err(format!("expected one of {}", STATES.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_case_insensitive() {
        for text in ["Ongoing", "ongoing"] {
            assert_eq!(state(text).as_deref(), Ok("Ongoing"));
        }
        assert_eq!(state("complete-commit").as_deref(), Ok("CompleteCommit"));
        assert!(state("gone").is_err_and(|why| why.contains("PrepareCommit")));
    }
}
