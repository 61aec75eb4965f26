//! Where a schema registry is, and how to log in there. Pure.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::login::Authorization;
use crate::Client;
use klamm_base::urls::{is_tls, server_of, web_url};
use klamm_network::connection::Address;
use klamm_network::security::tls::TlsClient;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub is_https: bool,
    pub address: Address,
    /// Comes before the path of each call. It does not end with a slash.
    pub path: String,
}

pub struct Server {
    pub url: Url,
    /// Set exactly if the URL begins with `https`.
    pub tls: Option<TlsClient>,
    pub login: Option<Authorization>,
    /// If it is set, this client inside a node carries the calls, and the URL only appears in messages.
    pub inside: Option<Arc<Client>>,
}

/// The errors do not quote the text, which may contain a password.
impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected a URL such as http://localhost:8081";
        if text.contains('@') {
            return Err("a URL cannot contain a user or a password; use --registry-user");
        }
        let url = web_url(text.trim()).map_err(|_| EXPECTED)?;
        if url.query().is_some() {
            return Err(EXPECTED);
        }
        let (host, port) = server_of(&url);
        Ok(Self {
            is_https: is_tls(&url),
            address: Address::told(host, port.into()).ok_or(EXPECTED)?,
            path: url.path().trim_end_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.address, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_a_scheme_and_no_login() {
        for (text, url) in [
            ("http://localhost:8081/", "http://localhost:8081"),
            ("https://a.example/sr/", "https://a.example:443/sr"),
            ("http://[::1]", "http://[::1]:80"),
        ] {
            assert_eq!(text.parse::<Url>().unwrap().to_string(), url);
        }
        for wrong in [
            "",
            "localhost:8081",
            "ftp://a",
            "http://a:99999",
            "http://a:0",
            "http://a?b",
            "http://alice:hunter2@a",
        ] {
            assert!(wrong.parse::<Url>().is_err(), "{wrong}");
        }
    }
}
