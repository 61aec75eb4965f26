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
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::open_connections::{OpenConnection, OpenConnections};
use klamm_base::tasks::try_join_all;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigResource;
use klamm_client::words::size;
use klamm_network::connection::{Address, ClientError};
use klamm_network::http::{self, HttpError};

const KEY: &str = "http.listener";
/// Timeout of one response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response.
const ANSWER_MAX: usize = 64 << 20;

#[derive(Args)]
#[command(
    after_help = "Works only with klamm, and needs DESCRIBE on the cluster. Without that right, and for releases before 0.6, it reads the HTTP listener of each broker.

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
            match client.connections(id).await {
                Ok(Some(open)) => return Ok(open),
                Err(error) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => {
                    return Err(error.into());
                }
                Ok(None) | Err(_) => {}
            }
            let configs = client
                .describe_configs(&ConfigResource::Broker(id), false)
                .await?;
            let configured = configs.into_iter().find(|entry| entry.name == KEY);
            let configured = configured.map(|entry| entry.value);
            ask(&listener(id, &broker.address, configured)?).await
        });
        try_join_all(lists).await
    }
}

/// The HTTP address of the broker that clients reach at `broker`. `configured` is its
/// `http.listener`; other brokers than klamm do not have this key.
fn listener(id: BrokerId, broker: &Address, configured: Option<Option<String>>) -> Result<Address> {
    let failed = |problem: &str, tip: &str| {
        let message = format!("broker {id} at {broker} {problem}");
        Err(CliError::failed_with_tip(message, tip))
    };
    let Some(configured) = configured else {
        return failed(
            "is not klamm; only klamm brokers list their connections",
            "on the broker's machine, `ss -tnp` shows the addresses of its clients",
        );
    };
    let Some(configured) = configured.filter(|value| !value.is_empty()) else {
        return failed(
            "has no HTTP listener, which would list its connections",
            "set http.listener, for example to 127.0.0.1:8080, and restart the broker",
        );
    };
    let (host, port) = configured.rsplit_once(':').unwrap_or((&configured, ""));
    let Some(port) = port.parse().ok().filter(|port| *port != 0) else {
        return failed(
            &format!("has an HTTP listener on an unknown port ({KEY} is {configured})"),
            "pass its address with --http; the broker prints it when it starts",
        );
    };
    let host = match host.trim_matches(['[', ']']) {
        "" | "0.0.0.0" | "::" => broker.host.as_str(),
        host => host,
    };
    Ok(Address::new(host, port))
}

async fn ask(listener: &Address) -> Result<OpenConnections> {
    let failed = |error: HttpError| {
        CliError::failed_with_tip(
            format!("cannot read the connections from http://{listener}/connections: {error}"),
            "if the listener has a different address from this machine, pass it with --http",
        )
    };
    let address = listener.to_string();
    let answer = timeout(TIMEOUT, http::get(&address, "/connections", ANSWER_MAX)).await;
    let answer = answer.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
    let (status, body) = answer.map_err(failed)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_listener_comes_from_the_broker_configuration() {
        let found = |configured: Option<Option<&str>>| {
            let configured = configured.map(|value| value.map(str::to_owned));
            match listener(1, &Address::new("b1", 9092), configured) {
                Ok(address) => address.to_string(),
                Err(error) => error.to_string(),
            }
        };
        for (configured, expected) in [
            (Some(Some("127.0.0.1:8080")), "127.0.0.1:8080"),
            (Some(Some("[::1]:8080")), "[::1]:8080"),
            (Some(Some(":8080")), "b1:8080"),
            (Some(Some("0.0.0.0:8080")), "b1:8080"),
            (Some(Some("[::]:8080")), "b1:8080"),
        ] {
            assert_eq!(found(configured), expected);
        }
        for (configured, expected) in [
            (None, "broker 1 at b1:9092 is not klamm"),
            (Some(None), "broker 1 at b1:9092 has no HTTP listener"),
            (Some(Some("127.0.0.1:0")), "unknown port"),
        ] {
            let told = found(configured);
            assert!(told.contains(expected), "{told}");
        }
    }
}
