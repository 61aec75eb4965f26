//! `klamm group list`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;

use crate::connect::existing_topic;
use crate::error::Result;
use crate::outcome::ask_reachable;
use crate::output::{Format, Table, lines, note, or_dash};
use klamm_base::ErrorCode;
use klamm_client::Client;
use klamm_client::bounds::known_bounds;
use klamm_client::group::admin::ListedGroup;
use klamm_client::group::lag::{progress, total, unknown};
use klamm_client::name::NameOrPattern;
use klamm_client::words::plural;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm group list
  klamm group list 'billing-*'
  klamm group list --state empty
  klamm group list --topic orders
  klamm group list --names | xargs -n1 klamm group describe")]
pub struct List {
    /// Show only these groups, names or patterns
    #[arg(value_name = "GROUP")]
    groups: Vec<NameOrPattern>,
    /// Show only groups in these states, for example stable, empty, preparing-rebalance
    #[arg(long, value_name = "STATES", value_delimiter = ',')]
    state: Vec<String>,
    /// Show only groups of these types: classic, consumer, share, streams
    #[arg(long = "type", value_name = "TYPES", value_delimiter = ',')]
    types: Vec<String>,
    /// Show only groups that read this topic, with their lag in it
    #[arg(long, short, value_name = "TOPIC")]
    topic: Option<String>,
    /// Print only names, one per line
    #[arg(long, short)]
    names: bool,
}

#[derive(Serialize)]
struct Row {
    group: String,
    state: String,
    #[serde(rename = "type")]
    group_type: String,
    protocol_type: String,
    /// Records that the group can still read; null if it has no committed offsets.
    lag: Option<i64>,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let (groups, completeness) =
            ask_reachable(client, async |brokers| client.groups_at(brokers).await).await?;
        if groups.is_empty() && completeness.is_err() {
            return completeness;
        }
        self.show(client, format, groups).await?;
        completeness
    }

    async fn show(&self, client: &Client, format: Format, groups: Vec<ListedGroup>) -> Result {
        let none_at_all = groups.is_empty();
        let mut rows: Vec<Row> = groups
            .into_iter()
            .filter(|group| self.shows(group))
            .map(row)
            .collect();
        if let Some(topic) = &self.topic {
            rows = readers_of(client, topic, rows).await?;
        }
        if rows.is_empty() && !format.is_json() {
            note(if none_at_all {
                "There are no groups."
            } else {
                "No matching groups."
            });
        }
        if self.names {
            let names: Vec<&str> = rows.iter().map(|row| &*row.group).collect();
            return format.print(&names, || lines(&names));
        }
        if self.topic.is_some() {
            return format.print(&rows, || table(&rows));
        }
        let lags = lags(client, &rows).await?;
        for (row, lag) in rows.iter_mut().zip(lags) {
            row.lag = lag;
        }
        format.print(&rows, || table(&rows))
    }

    fn shows(&self, group: &ListedGroup) -> bool {
        let plain = |text: &str| text.to_ascii_lowercase().replace(['-', '_', ' '], "");
        let one_of = |wanted: &[String], text: &str| {
            wanted.is_empty() || wanted.iter().any(|w| plain(w) == plain(text))
        };
        let is_named = self.groups.is_empty()
            || self
                .groups
                .iter()
                .any(|wanted| wanted.text() == group.group || wanted.matches(&group.group));
        is_named && one_of(&self.state, &group.state) && one_of(&self.types, &group.group_type)
    }
}

fn row(listed: ListedGroup) -> Row {
    let ListedGroup {
        group,
        protocol_type,
        state,
        group_type,
    } = listed;
    Row {
        group,
        state,
        group_type,
        protocol_type,
        lag: None,
    }
}

/// The groups with an offset or an assigned partition in a topic. Groups that the user may not describe,
/// or that were just deleted, are left out.
async fn readers_of(client: &Client, topic: &str, rows: Vec<Row>) -> Result<Vec<Row>> {
    existing_topic(client, topic).await?;
    let names = Vec::from_iter(rows.iter().map(|row| &*row.group));
    let described = client.groups().describe_with_progress(&names).await?;
    let mut readers = Vec::new();
    let mut unknown_partitions = 0;
    for (row, offsets) in rows.into_iter().zip(described) {
        let mut offsets = match offsets {
            Err(ClientError::Refused {
                code:
                    ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupIdNotFound,
                ..
            }) => continue,
            described => described?.1,
        };
        offsets.retain(|it| it.topic == topic);
        if !offsets.is_empty() {
            unknown_partitions += unknown(&offsets);
            let lag = total(&offsets);
            readers.push(Row { lag, ..row });
        }
    }
    warn_of_unknown(unknown_partitions);
    Ok(readers)
}

/// The lag of each group. A group whose offsets cannot be read has none, like a group without
/// offsets.
async fn lags(client: &Client, rows: &[Row]) -> Result<Vec<Option<i64>>> {
    let is_share = |row: &Row| row.group_type == "share";
    let names = |wanted: bool| {
        Vec::from_iter(
            rows.iter()
                .filter(|it| is_share(it) == wanted)
                .map(|it| &*it.group),
        )
    };
    let (groups, shares, others) = (client.groups(), names(true), names(false));
    let (shares, others) = tokio::join!(
        groups.share_offsets(&shares),
        groups.committed_offsets(&others)
    );
    let partitions: BTreeSet<_> = others
        .iter()
        .flatten()
        .flat_map(BTreeMap::keys)
        .cloned()
        .collect();
    let bounds = known_bounds(client, partitions).await?;
    let (mut shares, mut others, mut unknown_partitions) =
        (shares.into_iter(), others.into_iter(), 0);
    let lags = Vec::from_iter(rows.iter().map(|row| {
        if is_share(row) {
            return shares.next()?.ok()?.lags.into_values().reduce(|a, b| a + b);
        }
        let rows = progress(&[], &others.next()?.ok()?, &bounds);
        unknown_partitions += unknown(&rows);
        total(&rows)
    }));
    warn_of_unknown(unknown_partitions);
    Ok(lags)
}

fn warn_of_unknown(partitions: usize) {
    if partitions > 0 {
        let partitions = plural(partitions as i64, "partition");
        note(format!(
            "warning: the lag is unknown in {partitions}, so it may be higher; `klamm doctor` says why"
        ));
    }
}

fn table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&["GROUP", "STATE", "TYPE", "PROTOCOL", ">LAG"]);
    for row in rows {
        table.row([
            row.group.clone(),
            row.state.clone(),
            row.group_type.clone(),
            row.protocol_type.clone(),
            or_dash(row.lag),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_case_insensitive() {
        let group = ListedGroup {
            group: "g".into(),
            protocol_type: "consumer".into(),
            state: "PreparingRebalance".into(),
            group_type: "classic".into(),
        };
        for (states, types, shown) in [
            (vec![], vec![], true),
            (vec!["preparing-rebalance"], vec![], true),
            (vec!["Stable", "PREPARING_REBALANCE"], vec!["Classic"], true),
            (vec!["stable"], vec![], false),
            (vec![], vec!["share"], false),
        ] {
            let own = |list: Vec<&str>| list.into_iter().map(str::to_owned).collect();
            let list = List {
                groups: Vec::new(),
                state: own(states),
                types: own(types),
                topic: None,
                names: false,
            };
            assert_eq!(list.shows(&group), shown);
        }
    }
}
