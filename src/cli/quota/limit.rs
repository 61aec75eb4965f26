//! The limits of `klamm quota`, and Kafka's keys for them. Pure.

use clap::{Args, ValueEnum};

use klamm_base::units;
use klamm_network::quota::{CONNECTION_CREATION_RATE, QuotaKind};

/// What is limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Limit {
    Produce,
    Fetch,
    RequestTime,
    Mutations,
    Connections,
}

impl Limit {
    const ALL: [Self; 5] = [
        Self::Produce,
        Self::Fetch,
        Self::RequestTime,
        Self::Mutations,
        Self::Connections,
    ];

    /// Kafka's key.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => QuotaKind::Produce.key(),
            Self::Fetch => QuotaKind::Fetch.key(),
            Self::RequestTime => QuotaKind::Request.key(),
            Self::Mutations => QuotaKind::ControllerMutation.key(),
            Self::Connections => CONNECTION_CREATION_RATE,
        }
    }
}

/// A limit in words: `produce 10 MB/s`.
pub fn words(key: &str, value: f64) -> String {
    match Limit::ALL.into_iter().find(|limit| limit.key() == key) {
        Some(Limit::Produce) => format!("produce {}/s", whole(value)),
        Some(Limit::Fetch) => format!("fetch {}/s", whole(value)),
        Some(Limit::RequestTime) => format!("request time {value} %"),
        Some(Limit::Mutations) => format!("mutations {value}/s"),
        Some(Limit::Connections) => format!("connections {value}/s"),
        None => format!("{key} {value}"),
    }
}

/// Bytes in the largest unit that divides them, so that the number is the one that was set.
fn whole(bytes: f64) -> String {
    const UNITS: [(&str, u64); 6] = [
        ("GiB", 1 << 30),
        ("GB", 1_000_000_000),
        ("MiB", 1 << 20),
        ("MB", 1_000_000),
        ("KiB", 1 << 10),
        ("kB", 1_000),
    ];
    let bytes = bytes as u64;
    let divides = |(_, unit): &&(&str, u64)| bytes > 0 && bytes.is_multiple_of(*unit);
    match UNITS.iter().find(divides) {
        Some((name, unit)) => format!("{} {name}", bytes / unit),
        None => format!("{bytes} B"),
    }
}

/// New limits. The broker checks their values.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Limits")]
#[group(id = "limits", required = true, multiple = true)]
pub struct Limits {
    /// Bytes per second that clients send to topics, such as 10MB
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    produce: Option<f64>,
    /// Bytes per second that clients read from topics
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    fetch: Option<f64>,
    /// Time in which the broker handles requests, in percent of one processor core
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    request_time: Option<f64>,
    /// Partitions per second that clients create and delete
    #[arg(long, value_name = "NUMBER")]
    mutations: Option<f64>,
    /// New connections per second from one address
    #[arg(long, value_name = "NUMBER")]
    connections: Option<f64>,
}

impl Limits {
    /// The given limits with their keys.
    pub fn given(&self) -> Vec<(&'static str, f64)> {
        let values = [
            self.produce,
            self.fetch,
            self.request_time,
            self.mutations,
            self.connections,
        ];
        let all = Limit::ALL.into_iter().zip(values);
        all.filter_map(|(limit, value)| Some((limit.key(), value?)))
            .collect()
    }
}

fn bytes(text: &str) -> Result<f64, String> {
    let text = text.strip_suffix("/s").unwrap_or(text);
    units::size(text).map(|bytes| bytes as f64)
}

fn percent(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('%').trim();
    number
        .parse()
        .map_err(|_| "expected a number such as 50; 200 is the time of two processor cores".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_have_units() {
        let limits = Limits {
            produce: Some(bytes("10MiB/s").unwrap()),
            request_time: Some(percent("12.5 %").unwrap()),
            ..Limits::default()
        };
        let given = limits.given();
        assert_eq!(
            given,
            [
                ("producer_byte_rate", 10_485_760.0),
                ("request_percentage", 12.5)
            ]
        );
        let words: Vec<String> = given
            .iter()
            .map(|(key, value)| words(key, *value))
            .collect();
        assert_eq!(words, ["produce 10 MiB/s", "request time 12.5 %"]);
        let rates = [1.5e6, 2e9, 1024.0, 1023.0].map(whole);
        assert_eq!(rates, ["1500 kB", "2 GB", "1 KiB", "1023 B"]);
        assert!(bytes("much").is_err() && percent("half").is_err());
    }
}
