//! `klamm health`: the health check of a container, which has no shell and no curl.

use std::time::Duration;

use clap::Args;
use tokio::time::timeout;

use crate::connect::{self, seconds};
use crate::error::{CliError, Result};
use crate::{output, runtime};
use klamm_base::config::listeners::host_and_port;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_network::connection::Address;
use klamm_network::http;

/// Largest response. A node's is much smaller.
const LARGEST: usize = 64 << 10;

#[derive(Args)]
#[command(
    after_help = "The exit code is 0 if the node serves clients, and 1 if not. The command queries http.listener, which needs no certificate and no credentials. Without that address, it queries the node's client listener, which gives less information.

Examples:
  klamm health
  klamm health --in-sync --http 127.0.0.1:8080"
)]
pub struct HealthArgs {
    /// Also require that the node has caught up since its start
    #[arg(long)]
    in_sync: bool,
    /// The node's http.listener
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "KLAMM_HTTP_LISTENER",
        hide_env_values = true
    )]
    http: Option<String>,
    /// Longest time to wait for the node, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    timeout: Duration,
}

pub fn run(args: HealthArgs) -> Result {
    let http = args.http.as_deref().filter(|it| !it.is_empty());
    let http = http.map(address).transpose()?;
    runtime::run(async {
        let asking = async {
            match (http, args.in_sync) {
                (Some(address), true) => probe(&address, "/in-sync").await,
                (Some(address), false) => probe(&address, "/readyz").await,
                (None, false) => ask_listener(&connect::to_own_node()?).await,
                (None, true) => Err(CliError::Usage(
                    "--in-sync needs --http HOST:PORT, the http.listener of the node".into(),
                )),
            }
        };
        let late = |_| CliError::failed(format!("no answer within {:?}", args.timeout));
        timeout(args.timeout, asking).await.map_err(late)??;
        output::print("ready\n")
    })
}

fn address(text: &str) -> Result<Address> {
    let wrong = || CliError::Usage("--http needs HOST:PORT, such as 127.0.0.1:8080".into());
    let (host, port) = host_and_port(text).ok_or_else(wrong)?;
    Ok(Address::new(host.unwrap_or("127.0.0.1".into()), port))
}

async fn probe(address: &Address, path: &str) -> Result {
    let wrong_address = |what: String| {
        let tip = "check that the node runs, and that this is its http.listener";
        CliError::failed_with_tip(format!("http://{address}{path}: {what}"), tip)
    };
    let response = http::get(&address.to_string(), path, LARGEST).await;
    let (status, body) = response.map_err(|error| wrong_address(error.to_string()))?;
    let body = String::from_utf8_lossy(&body);
    match (status.as_u16(), body.lines().next()) {
        (200, Some("ready")) => Ok(()),
        (503, Some("not ready")) => {
            let failed = body.lines().filter(|line| line.contains(" failed"));
            let failed: Vec<_> = failed.map(escaped).collect();
            let message = format!("the node is not ready: {}", failed.join("; "));
            Err(CliError::failed(message))
        }
        _ => Err(wrong_address(
            "the response is not from klamm's health endpoint".into(),
        )),
    }
}

/// A listener with SASL does not describe its node without a login, so its answer alone counts then.
async fn ask_listener(client: &Client) -> Result {
    let connection = client.any().await?;
    match client.describe_node(connection.address()).await.node() {
        Some(node) if !node.has_joined => Err(CliError::failed(
            "the node is not ready: it has not joined its cluster",
        )),
        _ => Ok(()),
    }
}
