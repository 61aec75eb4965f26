//! Which connections need no TLS. Pure.

use std::net::IpAddr;

/// Whether a connection to this host stays on the machine.
pub fn is_loopback_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
}

/// Whether others on the network can neither read nor change the requests to this URL.
pub fn is_protected_url(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else {
        return false;
    };
    let server = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if server.is_empty() || server.contains(['@', '\\']) || url.contains(char::is_whitespace) {
        return false;
    }
    let host = match server.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host,
        _ => server,
    };
    scheme == "https" || scheme == "http" && is_loopback_host(host)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            "file:///a",
        ] {
            assert!(!is_protected_url(url), "{url}");
        }
    }
}
