//! `klamm quota set` and `klamm quota remove`.

use clap::Args;

use super::limit::{self, Limit, Limits};
use super::whose::{Whose, words};
use super::wire::{self, Row};
use crate::error::{CliError, Result};
use crate::output::Format;
use klamm_client::Client;
use klamm_network::quota::CONNECTION_CREATION_RATE;

#[derive(Args)]
#[command(
    after_help = "A client above its quota is throttled, not rejected. Each broker enforces the quota separately. Other limits of the same user, client id or address remain.

The most specific quota applies, in this order: the user with the client id, the user, the user '*', the client id, the client id '*'. All clients that match the same quota of a user or client id share that quota.

Examples:
  klamm quota set alice --produce 10MB --fetch 20MB
  klamm quota set alice --client-id reports --fetch 1MB
  klamm quota set '*' --request-time 50
  klamm quota set --client-id importer --mutations 10
  klamm quota set --ip 10.0.0.7 --connections 5"
)]
pub struct Set {
    #[command(flatten)]
    whose: Whose,
    #[command(flatten)]
    limits: Limits,
}

#[derive(Args)]
#[command(after_help = "Examples:
  klamm quota remove alice
  klamm quota remove alice --limit fetch,request-time
  klamm quota remove '*' --client-id reports
  klamm quota remove --ip 10.0.0.7")]
pub struct Remove {
    #[command(flatten)]
    whose: Whose,
    /// Remove only these limits [default: all]
    #[arg(long, value_enum, value_name = "LIMIT", value_delimiter = ',')]
    limit: Vec<Limit>,
    /// Show what would be removed; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Set {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let (entity, limits) = (self.whose.entity(), self.limits.given());
        let is_wrong =
            |(key, _): &(&str, f64)| (*key == CONNECTION_CREATION_RATE) != entity.ip.is_some();
        if limits.iter().any(is_wrong) {
            return Err(CliError::Usage(
                "--connections limits addresses (--ip), and the other options limit users and client ids"
                    .into(),
            ));
        }
        let changes = limits.iter().map(|(key, value)| (*key, Some(*value)));
        wire::alter(client, &entity, changes).await?;
        let set = limits
            .iter()
            .map(|(key, value)| ((*key).to_owned(), *value));
        format.print(&Row::new(&entity, set.collect()), || {
            let limits = limits.iter().map(|(key, value)| limit::words(key, *value));
            let limits: Vec<String> = limits.collect();
            format!("Set for {}: {}.\n", words(&entity), limits.join(", "))
        })
    }
}

impl Remove {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let entity = self.whose.entity();
        let mut limits = wire::all(client).await?.remove(&entity).unwrap_or_default();
        if !self.limit.is_empty() {
            limits.retain(|key, _| self.limit.iter().any(|limit| limit.key() == key));
        }
        if limits.is_empty() {
            return Err(CliError::failed_with_tip(
                format!("no such quota for {}", words(&entity)),
                "'klamm quota list' shows all quotas",
            ));
        }
        if !self.dry_run {
            let changes = limits.keys().map(|key| (&**key, None));
            wire::alter(client, &entity, changes).await?;
        }
        let removed = limits.iter().map(|(key, value)| limit::words(key, *value));
        let removed: Vec<String> = removed.collect();
        format.print(&Row::new(&entity, limits), || {
            let verb = if self.dry_run {
                "Would remove"
            } else {
                "Removed"
            };
            format!("{verb} for {}: {}.\n", words(&entity), removed.join(", "))
        })
    }
}
