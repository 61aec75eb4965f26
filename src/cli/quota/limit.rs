//! The limits of `klamm quota`, and Kafka's keys for them. Pure.

use clap::{Args, ValueEnum};

pub use klamm_client::quotas::limit_words as words;
use klamm_client::quotas::{bytes, percent};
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
    /// Time in which the broker handles requests, in percent of one CPU core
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

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_client::quotas::whole;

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
