//! Addresses in the configuration: `NAME://host:port`, advertised addresses, and limits by address.

use std::collections::BTreeMap;

use super::check::elements_of;
use crate::bind::LOCALHOST;

/// One address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Upper case, unique among the listeners of a node.
    pub name: String,
    /// `None` means all interfaces.
    pub host: Option<String>,
    /// With 0, the system chooses a free port.
    pub port: u16,
}

/// The address that clients of a listener use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedListener {
    pub name: String,
    pub host: AdvertisedHost,
    /// `None` means the port of the listener.
    pub port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdvertisedHost {
    Named(String),
    /// The address of this node at which the client's connection arrived.
    AsReached,
}

/// The value of `advertised.listeners` with which klamm chooses the host of every listener.
const AUTO: &str = "auto";
/// Each of them means all interfaces, with IPv4 and IPv6, as in Kafka.
const WILDCARDS: &[&str] = &["0.0.0.0", "::"];
/// Security protocols with Kafka's names.
pub const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// How clients connect to a listener (`SecurityProtocol`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl Protocol {
    /// In the order of [`PROTOCOLS`].
    const ALL: [Self; 4] = [
        Self::Plaintext,
        Self::Ssl,
        Self::SaslPlaintext,
        Self::SaslSsl,
    ];

    pub(super) fn parse(name: &str) -> Option<Self> {
        let is_same = |known: &&str| known.eq_ignore_ascii_case(name);
        Some(Self::ALL[PROTOCOLS.iter().position(is_same)?])
    }

    pub fn name(self) -> &'static str {
        PROTOCOLS[self as usize]
    }

    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

impl Listener {
    /// Whether only programs on the same machine can connect.
    pub fn is_local(&self) -> bool {
        self.host.as_deref().is_some_and(|host| {
            let address = host.parse::<std::net::IpAddr>();
            host.eq_ignore_ascii_case(LOCALHOST) || address.is_ok_and(|it| it.is_loopback())
        })
    }

    /// Parses `NAME://host:port`. An IPv6 host is in brackets, and an empty host means all
    /// interfaces.
    pub fn parse(text: &str) -> Result<Listener, String> {
        let bad = || format!("`{text}` is not of the form NAME://host:port");
        let (name, address) = text.split_once("://").ok_or_else(bad)?;
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
        {
            return Err(bad());
        }
        let (host, port) = host_and_port(address).ok_or_else(bad)?;
        Ok(Listener {
            name: name.to_ascii_uppercase(),
            host,
            port,
        })
    }

    /// Whether the two addresses conflict.
    fn clashes_with(&self, other: &Listener) -> bool {
        let shared = |one: &Option<String>, other: &Option<String>| match (one, other) {
            (Some(one), Some(other)) => {
                one == other || one == LOCALHOST && ["127.0.0.1", "::1"].contains(&&**other)
            }
            _ => true,
        };
        let one_host = shared(&self.host, &other.host) || shared(&other.host, &self.host);
        self.port == other.port && self.port != 0 && one_host
    }

    /// Whether this address conflicts with `http.listener`, which is `host:port`.
    pub(super) fn takes_http(&self, address: &str) -> bool {
        Listener::parse(&format!("HTTP://{address}")).is_ok_and(|http| self.clashes_with(&http))
    }
}

/// An address to listen on. No host means all interfaces.
pub fn host_and_port(address: &str) -> Option<(Option<String>, u16)> {
    let (host, port) = split_host_and_port(address)?;
    let host = match host.eq_ignore_ascii_case(LOCALHOST) {
        true => LOCALHOST,
        false => host,
    };
    let named = !host.is_empty() && !WILDCARDS.contains(&host);
    Some((named.then(|| host.to_owned()), port))
}

/// The host without its brackets, and the port.
fn split_host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest
            .strip_suffix(']')
            .filter(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok())?,
        None if host.contains([':', '/', ' ', '[', ']']) => return None,
        None => host,
    };
    // `parse` alone would accept a leading plus sign.
    let port = port
        .bytes()
        .all(|b| b.is_ascii_digit())
        .then(|| port.parse().ok())??;
    Some((host, port))
}

fn parse_all(plain: &str) -> Result<Vec<Listener>, String> {
    let all: Vec<Listener> = elements_of(plain)
        .map(Listener::parse)
        .collect::<Result<_, _>>()?;
    for (i, listener) in all.iter().enumerate() {
        if all[..i].iter().any(|other| other.name == listener.name) {
            return Err(format!(
                "each listener must have a different name, but {} appears twice",
                listener.name
            ));
        }
    }
    Ok(all)
}

/// The listeners of a validated text.
pub(super) fn listeners(checked: &[String]) -> Vec<Listener> {
    checked
        .iter()
        .filter_map(|text| Listener::parse(text).ok())
        .collect()
}

/// The advertised address of each of `listeners`, given the validated elements of
/// `advertised.listeners`.
///
/// For a listener on all interfaces, Kafka advertises the canonical host name, which clients in
/// other containers can rarely resolve. klamm advertises the address that the client itself has
/// used. It does the same for `localhost`, which a client may resolve to the other address family.
pub(super) fn advertised(
    listeners: &[Listener],
    checked: Option<&[String]>,
) -> Vec<AdvertisedListener> {
    let named = self::listeners(checked.unwrap_or_default());
    let host_of_all = match checked {
        Some([one]) if one != AUTO => lone_host(one),
        _ => None,
    };
    listeners
        .iter()
        .map(|listener| {
            let name = listener.name.clone();
            let (host, port) = match named.iter().find(|n| n.name == name) {
                Some(named) => (
                    named.host.clone(),
                    Some(named.port).filter(|port| *port != 0),
                ),
                None => {
                    let own = listener.host.clone().filter(|host| host != LOCALHOST);
                    (host_of_all.clone().or(own), None)
                }
            };
            AdvertisedListener {
                name,
                host: host.map_or(AdvertisedHost::AsReached, AdvertisedHost::Named),
                port,
            }
        })
        .collect()
}

pub(super) fn check_listeners(plain: &str) -> Result<(), String> {
    let all = parse_all(plain)?;
    if all.is_empty() {
        return Err("at least one listener is needed".into());
    }
    for (i, listener) in all.iter().enumerate() {
        if let Some(other) = all[..i].iter().find(|other| other.clashes_with(listener)) {
            return Err(format!(
                "{} and {} listen on the same address and port {}",
                other.name, listener.name, listener.port
            ));
        }
    }
    Ok(())
}

/// A host for all listeners, without a port.
fn lone_host(text: &str) -> Option<String> {
    let (host, _) = host_and_port(&format!("{text}:0"))?;
    host.filter(|host| !host.contains(','))
}

pub(super) fn check_advertised(plain: &str) -> Result<(), String> {
    if plain == AUTO || lone_host(plain).is_some() {
        return Ok(());
    }
    for listener in parse_all(plain)? {
        if listener.host.is_none() {
            return Err(format!(
                "{} has no advertised host that clients can connect to; remove it, or use auto",
                listener.name
            ));
        }
    }
    Ok(())
}

/// `NAME:PROTOCOL` pairs with names in upper case.
pub(super) fn protocol_map(plain: &str) -> Result<BTreeMap<String, Protocol>, String> {
    elements_of(plain)
        .map(|pair| {
            let (name, protocol) = pair
                .rsplit_once(':')
                .ok_or_else(|| format!("`{pair}` is not of the form NAME:PROTOCOL"))?;
            let protocol = Protocol::parse(protocol.trim()).ok_or_else(|| {
                format!(
                    "{} is not a security protocol; use one of {}",
                    protocol.trim(),
                    PROTOCOLS.join(", ")
                )
            })?;
            Ok((name.trim().to_ascii_uppercase(), protocol))
        })
        .collect()
}

pub(super) fn check_protocol_map(plain: &str) -> Result<(), String> {
    protocol_map(plain).map(drop)
}

/// `address:number` pairs.
pub(super) fn overrides(plain: &str) -> Result<BTreeMap<String, i32>, String> {
    elements_of(plain)
        .map(|pair| {
            let (address, number) = pair
                .rsplit_once(':')
                .ok_or_else(|| format!("`{pair}` is not of the form address:number"))?;
            let number: i32 = number
                .trim()
                .parse()
                .map_err(|_| format!("`{pair}` does not end in a number"))?;
            if number < 0 {
                return Err(format!("`{pair}` has a negative number"));
            }
            Ok((address.trim().trim_matches(['[', ']']).to_owned(), number))
        })
        .collect()
}

pub(super) fn check_overrides(plain: &str) -> Result<(), String> {
    overrides(plain).map(drop)
}

pub(super) fn check_host_and_port(plain: &str) -> Result<(), String> {
    split_host_and_port(plain)
        .map(drop)
        .ok_or_else(|| format!("`{plain}` is not of the form host:port"))
}

/// Addresses of other nodes, each with a host and a port.
pub(super) fn check_seeds(plain: &str) -> Result<(), String> {
    let is_seed = |text: &&str| {
        split_host_and_port(text).is_some_and(|(host, port)| {
            port != 0 && !host.is_empty() && !host.contains('@') && !WILDCARDS.contains(&host)
        })
    };
    match elements_of(plain).find(|text| !is_seed(text)) {
        None => Ok(()),
        Some(text) => Err(format!("`{text}` is not of the form host:port")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(name: &str, host: Option<&str>, port: u16) -> Listener {
        Listener {
            name: name.into(),
            host: host.map(str::to_owned),
            port,
        }
    }

    #[test]
    fn listeners_are_parsed_like_in_kafka() {
        for (text, expected) in [
            ("PLAINTEXT://:9092", listener("PLAINTEXT", None, 9092)),
            (
                "plaintext://0.0.0.0:9092",
                listener("PLAINTEXT", None, 9092),
            ),
            (
                "EXTERNAL://broker-1.example.org:0",
                listener("EXTERNAL", Some("broker-1.example.org"), 0),
            ),
            ("V6://[::1]:9092", listener("V6", Some("::1"), 9092)),
            ("V6://[::]:9092", listener("V6", None, 9092)),
        ] {
            assert_eq!(Listener::parse(text), Ok(expected), "{text}");
        }
        for text in [
            "",
            ":9092",
            "PLAINTEXT://:70000",
            "PLAINTEXT://:+1",
            "://h:1",
            "A B://h:1",
            "P://::1:9092",
            "P://[x]:1",
            "P://h",
        ] {
            assert!(Listener::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn conflicting_listeners_are_rejected() {
        assert!(check_listeners("A://:1,B://:2,C://h:0,D://g:0").is_ok());
        assert!(check_listeners("A://127.0.0.1:1,B://[::1]:1").is_ok());
        for text in [
            "",
            "A://:1,A://:2",
            "A://:1,B://h:1",
            "A://h:1,B://h:1",
            "A://127.0.0.1:1,B://LOCALHOST:1",
        ] {
            assert!(check_listeners(text).is_err(), "{text}");
        }
    }

    #[test]
    fn advertised_addresses_follow_the_configuration() {
        let all = listeners(&["IN://10.0.0.1:9092".into(), "OUT://:9093".into()]);
        let told = |checked: Option<&[String]>| advertised(&all, checked);
        let named = |name: &str, host: &str, port| AdvertisedListener {
            name: name.into(),
            host: AdvertisedHost::Named(host.into()),
            port,
        };
        let reached = AdvertisedListener {
            name: "OUT".into(),
            host: AdvertisedHost::AsReached,
            port: None,
        };
        assert_eq!(told(None), [named("IN", "10.0.0.1", None), reached.clone()]);
        assert_eq!(
            told(Some(&["auto".into()])),
            [named("IN", "10.0.0.1", None), reached]
        );
        let out = ["OUT://kafka.example.org:443".to_owned()];
        assert_eq!(
            told(Some(&out)),
            [
                named("IN", "10.0.0.1", None),
                named("OUT", "kafka.example.org", Some(443))
            ]
        );
        for text in ["OUT://:9092", "OUT://0.0.0.0:9092", "0.0.0.0", "k:9092"] {
            assert!(check_advertised(text).is_err(), "{text}");
        }
        let one = ["k.example.org".to_owned()];
        assert!(check_advertised(&one[0]).is_ok());
        assert_eq!(
            told(Some(&one)),
            [
                named("IN", "k.example.org", None),
                named("OUT", "k.example.org", None)
            ]
        );
        let local = advertised(&listeners(&["LOCAL://localhost:9092".into()]), None);
        assert_eq!(local[0].host, AdvertisedHost::AsReached);
    }

    #[test]
    fn addresses_of_other_nodes_have_a_host_and_a_port() {
        assert!(check_seeds("").is_ok());
        assert!(check_seeds("n1:9092, [::1]:9093,10.0.0.1:1").is_ok());
        for text in [
            "n1",
            ":9092",
            "0.0.0.0:9092",
            "n1:0",
            "n1:9092,n2",
            "1@n1:9092",
        ] {
            assert!(check_seeds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn pairs_are_split_at_the_last_colon() {
        assert_eq!(
            overrides("127.0.0.1:5, [::1]:6").unwrap(),
            BTreeMap::from([("127.0.0.1".into(), 5), ("::1".into(), 6)])
        );
        assert!(overrides("127.0.0.1").is_err());
        assert!(overrides("127.0.0.1:-1").is_err());
        assert_eq!(
            protocol_map("a:plaintext").unwrap(),
            BTreeMap::from([("A".into(), Protocol::Plaintext)])
        );
        assert!(protocol_map("A:TLS").unwrap_err().contains("SASL_SSL"));
    }
}
