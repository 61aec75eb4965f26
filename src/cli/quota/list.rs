//! `klamm quota list`.

use clap::Args;

use super::limit;
use super::wire::{self, Row};
use crate::error::Result;
use crate::output::{Format, Table, note, or_dash};
use klamm_client::Client;

#[derive(Args)]
#[command(
    after_help = "'*' is every user, client id or address without a quota of its own.

Examples:
  klamm quota list
  klamm quota list --output json"
)]
pub struct List {}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let all = wire::all(client).await?.into_iter();
        let rows: Vec<Row> = all
            .map(|(entity, limits)| Row::new(&entity, limits))
            .collect();
        format.print(&rows, || {
            if rows.is_empty() {
                note("There are no quotas. Set one with 'klamm quota set'.");
                return String::new();
            }
            let mut table = Table::new(&["USER", "CLIENT-ID", "ADDRESS", "LIMITS"]);
            for row in &rows {
                let limits = row.limits.iter();
                let limits: Vec<String> = limits
                    .map(|(key, value)| limit::words(key, *value))
                    .collect();
                table.row([
                    or_dash(row.user.as_ref()),
                    or_dash(row.client_id.as_ref()),
                    or_dash(row.ip.as_ref()),
                    limits.join(", "),
                ]);
            }
            table.render()
        })
    }
}
