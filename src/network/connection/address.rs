//! Parses and prints the addresses of brokers.

use std::fmt;
use std::str::FromStr;

/// The port if an address has none.
pub const DEFAULT_PORT: u16 = 9092;

/// Longest name in DNS.
const LONGEST_HOST: usize = 255;

/// A host and a port. The host has no brackets, even if it is an IPv6 address.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
        }
    }

    /// An address in a message of another node; `None` if it cannot be one.
    pub fn told(host: &str, port: i32) -> Option<Self> {
        let port = u16::try_from(port).ok().filter(|port| *port != 0)?;
        let is_host = (1..=LONGEST_HOST).contains(&host.len())
            && host.chars().all(|c| c.is_ascii_graphic() && c != '/');
        is_host.then(|| Self::new(host, port))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for Address {
    type Err = String;

    /// Parses `host:port`, `host` or `[::1]:port`, with an optional listener name
    /// (`PLAINTEXT://host:port`).
    fn from_str(text: &str) -> Result<Self, String> {
        let address = match text.trim().split_once("://") {
            Some((scheme, _))
                if ["http", "https"].contains(&scheme.to_ascii_lowercase().as_str()) =>
            {
                return Err(format!(
                    "{text:?} is a web address; write the broker as HOST:PORT"
                ));
            }
            Some((_, address)) => address,
            None => text.trim(),
        };
        let (host, port) = match address
            .strip_prefix('[')
            .and_then(|rest| rest.split_once(']'))
        {
            Some((host, "")) => (host, None),
            Some((host, rest)) => (
                host,
                Some(
                    rest.strip_prefix(':')
                        .ok_or(format!("{text:?} is not HOST:PORT"))?,
                ),
            ),
            // Without brackets, several colons mean an IPv6 address without a port.
            None if address.matches(':').count() > 1 => (address, None),
            None => address
                .split_once(':')
                .map_or((address, None), |(host, port)| (host, Some(port))),
        };
        if host.is_empty() || host.contains(|c: char| c.is_whitespace() || c == '/') {
            return Err(format!("{text:?} is not HOST:PORT"));
        }
        let port = match port {
            None => DEFAULT_PORT,
            Some(port) => match port.parse::<u16>() {
                Ok(port @ 1..) => port,
                _ => return Err(format!("{port:?} is not a port; ports are 1 to 65535")),
            },
        };
        Ok(Self::new(host, port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_addresses_are_parsed() {
        for (text, host, port, shown) in [
            ("localhost:9093", "localhost", 9093, "localhost:9093"),
            (
                " broker-1.example.org ",
                "broker-1.example.org",
                9092,
                "broker-1.example.org:9092",
            ),
            (
                "PLAINTEXT://127.0.0.1:19092",
                "127.0.0.1",
                19092,
                "127.0.0.1:19092",
            ),
            ("[::1]:9094", "::1", 9094, "[::1]:9094"),
            ("[::1]", "::1", 9092, "[::1]:9092"),
            ("fe80::1", "fe80::1", 9092, "[fe80::1]:9092"),
        ] {
            let address: Address = text.parse().expect(text);
            assert_eq!(
                (address.host.as_str(), address.port),
                (host, port),
                "{text}"
            );
            assert_eq!(address.to_string(), shown);
        }
    }

    #[test]
    fn addresses_of_other_nodes_are_checked() {
        assert_eq!(Address::told("::1", 9092), Some(Address::new("::1", 9092)));
        let long = "n".repeat(256);
        for host in ["", "two words", "n1\n", "n1/n2", &long] {
            assert_eq!(Address::told(host, 9092), None, "{host:?}");
        }
        for port in [-1, 0, 65_536] {
            assert_eq!(Address::told("n1", port), None, "{port}");
        }
    }

    #[test]
    fn invalid_addresses_are_rejected_with_a_reason() {
        for (text, reason) in [
            ("", "not HOST:PORT"),
            (":9092", "not HOST:PORT"),
            ("localhost:", "not a port"),
            ("localhost:0", "not a port"),
            ("localhost:70000", "1 to 65535"),
            ("localhost:kafka", "not a port"),
            ("[::1]9092", "not HOST:PORT"),
            ("two words:9092", "not HOST:PORT"),
            ("http://localhost:9092", "web address"),
        ] {
            let error = text.parse::<Address>().expect_err(text);
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
