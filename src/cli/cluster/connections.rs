//! `klamm cluster connections`: asks the brokers for their connections twice, and shows the difference.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::connect::seconds;
use crate::error::{CliError, Result};
use crate::outcome::{ask_reachable, report_stopped};
use crate::output::{Format, Table, note, or_dash};
use klamm_base::ids::BrokerId;
use klamm_base::open_connections::{OpenConnection, OpenConnections};
use klamm_base::tasks::try_join_all;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::words::size;
use klamm_network::connection::{Address, ClientError};
use klamm_network::http::{self, HttpError};

/// Timeout of one response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response.
const ANSWER_MAX: usize = 64 << 20;

#[derive(Args)]
#[command(
    after_help = "Works only with klamm, and needs DESCRIBE on the cluster. With --http, it reads the HTTP listener of an unsecured broker instead.

Examples:
  klamm cluster connections
  klamm cluster connections --over 10
  klamm cluster connections --http broker.example:8080 --output json"
)]
pub struct Connections {
    /// Brokers to ask [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    broker: Vec<BrokerId>,
    /// Ask this HTTP listener instead
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "broker")]
    http: Option<Address>,
    /// Seconds to count requests and bytes
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds)]
    over: Duration,
}

#[derive(Debug, PartialEq, Serialize)]
struct Row {
    broker: BrokerId,
    address: SocketAddr,
    client_id: String,
    software_name: Option<String>,
    software_version: Option<String>,
    listener: String,
    principal: String,
    age_seconds: f64,
    requests_per_second: f64,
    received_bytes_per_second: f64,
    sent_bytes_per_second: f64,
}

impl Connections {
    pub async fn run(mut self, client: &Client, format: Format) -> Result {
        let mut completeness = Ok(());
        if self.http.is_none() {
            let named = self.broker.clone();
            if named.is_empty() {
                (self.broker, completeness) =
                    ask_reachable(client, async |brokers| Ok(brokers.to_vec())).await?;
            }
            report_stopped(client, &named).await?;
        }
        let before = self.list(client).await?;
        sleep(self.over).await;
        let after = self.list(client).await?;
        let mut rows = Vec::new();
        for after in &after {
            let Some(before) = before.iter().find(|it| it.broker == after.broker) else {
                continue;
            };
            if after.total > after.connections.len() {
                note(format!(
                    "Broker {} has {} connections; the oldest {} are shown.",
                    after.broker,
                    after.total,
                    after.connections.len()
                ));
            }
            rows.extend(changes(before, after, self.over));
        }
        rows.sort_by(|a, b| b.traffic().total_cmp(&a.traffic()));
        format.print(&rows, || table(&rows))?;
        completeness
    }

    async fn list(&self, client: &Client) -> Result<Vec<OpenConnections>> {
        if let Some(listener) = &self.http {
            return Ok(vec![ask(listener).await?]);
        }
        let brokers = client.metadata(Topics::None, false).await?.brokers;
        let wanted = BTreeSet::from_iter(self.broker.iter().copied());
        let lists = wanted.into_iter().map(async |id| {
            let Some(broker) = brokers.get(&id) else {
                return Err(ClientError::UnknownBroker(id).into());
            };
            client.connections(id).await?.ok_or_else(|| {
                CliError::failed_with_tip(
                    format!(
                        "broker {id} at {} is not klamm; only klamm brokers list their connections",
                        broker.address
                    ),
                    "on the broker's machine, `ss -tnp` shows the addresses of its clients",
                )
            })
        });
        try_join_all(lists).await
    }
}

async fn ask(listener: &Address) -> Result<OpenConnections> {
    let failed = |error: HttpError| {
        CliError::failed_with_tip(
            format!("cannot read the connections from http://{listener}/connections: {error}"),
            "--http needs the address in the broker's http.listener",
        )
    };
    let address = listener.to_string();
    let answer = timeout(TIMEOUT, http::get(&address, "/connections", ANSWER_MAX)).await;
    let answer = answer.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
    let (status, body) = answer.map_err(failed)?;
    if status == 403 {
        let why = String::from_utf8_lossy(&body);
        return Err(CliError::failed(escaped(why.trim()).into_owned()));
    }
    let body = serde_json::from_slice(&body).ok().filter(|_| status == 200);
    body.ok_or_else(|| {
        CliError::failed(format!(
            "http://{listener}/connections lists no connections: it is not klamm, or an older version"
        ))
    })
}

/// The connections that are still open, with their activity between the two responses.
fn changes<'a>(
    before: &'a OpenConnections,
    after: &'a OpenConnections,
    over: Duration,
) -> impl Iterator<Item = Row> + 'a {
    let known: HashMap<u64, &OpenConnection> =
        before.connections.iter().map(|it| (it.id, it)).collect();
    after.connections.iter().map(move |now| {
        let before = known.get(&now.id);
        let per_second = |count: fn(&OpenConnection) -> u64| {
            let more = count(now).saturating_sub(before.map_or(0, |before| count(before)));
            more as f64 / over.as_secs_f64()
        };
        Row {
            broker: after.broker,
            address: now.address,
            client_id: now.client_id.clone(),
            software_name: now.software_name.clone(),
            software_version: now.software_version.clone(),
            listener: now.listener.clone(),
            principal: now.principal.clone(),
            age_seconds: now.age_ms as f64 / 1000.0,
            requests_per_second: per_second(|it| it.requests),
            received_bytes_per_second: per_second(|it| it.received_bytes),
            sent_bytes_per_second: per_second(|it| it.sent_bytes),
        }
    })
}

impl Row {
    fn traffic(&self) -> f64 {
        self.received_bytes_per_second + self.sent_bytes_per_second
    }
}

fn table(rows: &[Row]) -> String {
    let mut table = Table::new(&[
        ">BROKER",
        "ADDRESS",
        "CLIENT-ID",
        "SOFTWARE",
        "LISTENER",
        "PRINCIPAL",
        ">AGE",
        ">REQUESTS/S",
        ">RECEIVED/S",
        ">SENT/S",
    ]);
    for row in rows {
        let software = row.software_name.as_ref().map(|name| {
            let version = row.software_version.as_deref().unwrap_or_default();
            format!("{name} {version}")
        });
        table.row([
            row.broker.to_string(),
            row.address.to_string(),
            or_dash(Some(&row.client_id).filter(|id| !id.is_empty())),
            or_dash(software),
            row.listener.clone(),
            row.principal.clone(),
            age(row.age_seconds as u64),
            format!("{:.1}", row.requests_per_second),
            size(row.received_bytes_per_second as i64),
            size(row.sent_bytes_per_second as i64),
        ]);
    }
    table.render()
}

/// `42s`, `5m`, `3h`, `12d`.
fn age(seconds: u64) -> String {
    match seconds {
        ..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}
