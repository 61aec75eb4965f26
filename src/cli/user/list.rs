//! `klamm user list`.

use clap::Args;
use serde::Serialize;

use crate::error::Result;
use crate::output::{Format, Table};
use klamm_client::Client;
use klamm_client::credentials::{Mechanisms, users};
use klamm_client::words::list;

#[derive(Args)]
#[command(
    after_help = "Shows the users whose passwords the cluster stores. Users in a broker's sasl.jaas.config, with certificates or with tokens are not listed.

Examples:
  klamm user list
  klamm user list --output json"
)]
pub struct List {}

#[derive(Serialize)]
struct Row {
    name: String,
    mechanisms: Vec<Mechanism>,
}

#[derive(Serialize)]
struct Mechanism {
    name: &'static str,
    iterations: i32,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let users = users(client, None).await?;
        let mechanisms = |all: &Mechanisms| {
            let all = all.iter().map(|(mechanism, iterations)| Mechanism {
                name: mechanism.name(),
                iterations: *iterations,
            });
            all.collect()
        };
        let rows: Vec<Row> = users
            .iter()
            .map(|(name, all)| Row {
                name: name.clone(),
                mechanisms: mechanisms(all),
            })
            .collect();
        format.print(&rows, || {
            if rows.is_empty() {
                return "No users.\n".into();
            }
            let mut table = Table::new(&["USER", "MECHANISMS"]);
            for row in &rows {
                let names = list(row.mechanisms.iter().map(|one| one.name));
                table.row([row.name.clone(), names]);
            }
            table.render()
        })
    }
}
