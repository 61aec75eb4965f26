//! The URLs of web servers, and which connections need no TLS. Pure.
//!
//! Checks and connections all use [`web_url`], so they agree on the server that a URL names.

use std::net::IpAddr;

pub use url::Url;

/// The messages do not repeat the URL, which may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUrl {
    #[error("the URL must begin with https:// or http://")]
    Scheme,
    #[error("the URL must have a valid host and port")]
    Server,
    #[error("the URL must have no user or password")]
    Credentials,
    #[error("the URL contains a space or a backslash; write a space as %20")]
    Character,
}

/// Parses an `http` or `https` URL. The result has a host, a port, and no user or password.
pub fn web_url(text: &str) -> Result<Url, InvalidUrl> {
    // The parser would drop or replace them, and other programs may read them differently.
    if text.contains(|c: char| c.is_whitespace() || c == '\\') {
        return Err(InvalidUrl::Character);
    }
    let url = Url::parse(text).map_err(|error| match error {
        url::ParseError::RelativeUrlWithoutBase => InvalidUrl::Scheme,
        _ => InvalidUrl::Server,
    })?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(InvalidUrl::Scheme);
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(InvalidUrl::Credentials);
    }
    Ok(url)
}

/// The host and the port of a [`web_url`]. An IPv6 address has no brackets.
pub fn server_of(url: &Url) -> (&str, u16) {
    let server = url.host_str().zip(url.port_or_known_default());
    let (host, port) = server.expect("a web URL has a host and a port");
    (host.trim_matches(['[', ']']), port)
}

pub fn is_tls(url: &Url) -> bool {
    url.scheme() == "https"
}

/// Whether a connection to this host stays on the machine.
pub fn is_loopback_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
}

/// Whether others on the network can neither read nor change the requests to this URL.
pub fn is_protected_url(text: &str) -> bool {
    web_url(text).is_ok_and(|url| is_tls(&url) || is_loopback_host(server_of(&url).0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_url_names_its_server_or_the_cause_of_its_rejection() {
        for (text, expected) in [
            ("HTTPS://A.example/x", Ok(("a.example", 443))),
            ("http://[::1]:8080/k?a=@b", Ok(("::1", 8080))),
            ("http://my_store:9000", Ok(("my_store", 9000))),
            (
                "https://xn--bcher-kva.example",
                Ok(("xn--bcher-kva.example", 443)),
            ),
            ("a.example/k", Err(InvalidUrl::Scheme)),
            ("localhost:8081", Err(InvalidUrl::Scheme)),
            ("https://", Err(InvalidUrl::Server)),
            ("http://a:99999", Err(InvalidUrl::Server)),
            ("http://:secret@a", Err(InvalidUrl::Credentials)),
            ("http://a/b c", Err(InvalidUrl::Character)),
        ] {
            let url = web_url(text);
            assert_eq!(
                url.as_ref().map(server_of).map_err(|it| *it),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn plain_http_is_only_for_this_machine() {
        for url in [
            "https://a.example",
            "http://localhost:1/x",
            "http://127.0.0.2",
            "http://[::1]",
            "http://[::1]:80/",
        ] {
            assert!(is_protected_url(url), "{url}");
        }
        for url in [
            "",
            "https://",
            "http://a.example",
            "http://localhost.a.example",
            "http://localhost:1@a.example",
            "javascript://localhost",
            "http://localhost\\@a.example",
            "http://local\thost",
            "http://a.example#@localhost",
            "file:///a",
        ] {
            assert!(!is_protected_url(url), "{url}");
        }
    }
}
