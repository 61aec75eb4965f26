//! The argument of `--join`: a node of the cluster, and the cluster secret if this node is on
//! another machine.

use std::ffi::OsStr;
use std::str::FromStr;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use clap::{Arg, Command};

use klamm_base::config::listeners::Listener;
use klamm_network::connection::Address;
use klamm_network::peer::own_address::is_loopback;
use klamm_network::peer::secret::Secret;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Join {
    pub address: Address,
    pub secret: Option<Secret>,
}

impl FromStr for Join {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (address, secret) = match text.split_once('/') {
            Some((address, secret)) => (address, Some(Secret::parse(secret)?)),
            None => (text, None),
        };
        Ok(Self {
            address: address.parse()?,
            secret,
        })
    }
}

/// Parses the argument. Unlike clap's own parsers, it does not repeat a wrong one with its secret.
#[derive(Clone)]
pub(super) struct JoinParser;

impl TypedValueParser for JoinParser {
    type Value = Join;

    fn parse_ref(
        &self,
        command: &Command,
        _: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Join, clap::Error> {
        value.to_string_lossy().parse().map_err(|why| {
            let message = format!("invalid value for '--join <HOST:PORT[/SECRET]>': {why}\n");
            clap::Error::raw(ErrorKind::ValueValidation, message).with_cmd(command)
        })
    }
}

impl Join {
    /// The configuration key for the address.
    pub(super) fn setting(&self) -> String {
        format!("controller.quorum.bootstrap.servers={}", self.address)
    }

    /// Whether the address certainly belongs to this listener of the new node itself.
    pub(super) fn is_at(&self, listener: &Listener) -> bool {
        let Address { host, port } = &self.address;
        let same_host = match &listener.host {
            Some(own) => own == host || is_loopback(own) && is_loopback(host),
            None => is_loopback(host),
        };
        same_host && *port == listener.port
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_follows_the_address() {
        let join: Join = "n1:9093/0123456789abcdef".parse().unwrap();
        assert_eq!(
            join.setting(),
            "controller.quorum.bootstrap.servers=n1:9093"
        );
        assert_eq!(join.secret.unwrap().reveal(), "0123456789abcdef");
        let join: Join = "n1".parse().unwrap();
        assert_eq!(
            join.setting(),
            "controller.quorum.bootstrap.servers=n1:9092"
        );
        assert_eq!(join.secret, None);
        for bad in ["", "n1:0", "n1:9092/", "n1:9092/short"] {
            assert!(bad.parse::<Join>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn address_of_the_node_itself_is_recognized() {
        let is_at = |address: &str, listener: &str| {
            let listener = Listener::parse(&format!("PLAINTEXT://{listener}")).unwrap();
            address.parse::<Join>().unwrap().is_at(&listener)
        };
        assert!(is_at("127.0.0.1:9092", "localhost:9092"));
        assert!(is_at("localhost:9092", "0.0.0.0:9092"));
        assert!(is_at("n1:9092", "n1:9092"));
        assert!(!is_at("127.0.0.1:9092", "localhost:9093"));
        assert!(!is_at("n1:9092", "0.0.0.0:9092"));
    }
}
