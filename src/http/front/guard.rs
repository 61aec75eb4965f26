//! Keeps other web pages out. Pure.
//!
//! A page can make its visitor's browser send requests to any address. Browsers say in `Origin` and
//! `Sec-Fetch-Site` which page asks. A page can also let its own host name point to this node (DNS
//! rebinding), and then seems to be ours; only `Host` reveals that.

use std::net::IpAddr;

use hyper::Method;
use hyper::http::request::Parts;

use klamm_base::config::def::http::HttpConfig;
use klamm_base::urls::Url;
use klamm_web::Error;

/// Domains that cannot be registered. Containers use them to find each other.
const PRIVATE_DOMAINS: [&str; 3] = [".svc", ".svc.cluster.local", ".internal"];

/// The page that has caused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Page {
    /// The console, or no page at all.
    Own,
    /// One that `http.allowed.origins` names. It may use the browser's saved logins.
    Named,
    /// One that `http.allowed.origins` allows with `*`.
    Any,
}

pub(super) fn text<'a>(head: &'a Parts, name: &str) -> &'a str {
    let value = head.headers.get(name);
    value.map_or("", |value| value.to_str().unwrap_or("?"))
}

pub(super) fn page(head: &Parts, config: &HttpConfig) -> Result<Page, Error> {
    let (origin, site) = (text(head, "origin"), text(head, "sec-fetch-site"));
    let is_own = match site {
        "same-origin" | "none" => true,
        "" => origin.is_empty() || is_at(origin, text(head, "host")),
        // A link to the console.
        _ => head.method == Method::GET && head.uri.path() == "/" && origin.is_empty(),
    };
    let is_allowed = |name: &str| {
        let mut allowed = config.allowed_origins.iter();
        !origin.is_empty() && allowed.any(|it| it.eq_ignore_ascii_case(name))
    };
    if is_own {
        Ok(Page::Own)
    } else if is_allowed(origin) {
        Ok(Page::Named)
    } else if is_allowed("*") {
        check_preflighted(head).map(|()| Page::Any)
    } else {
        let page = if origin.is_empty() {
            "another origin"
        } else {
            origin
        };
        Err(Error::new(
            403,
            format!(
                "a web page of {page} may not call this node; add it to http.allowed.origins to allow that"
            ),
        ))
    }
}

/// Browsers send the POST of a form without asking first, and with their saved logins.
fn check_preflighted(head: &Parts) -> Result<(), Error> {
    let media_type = text(head, "content-type").split(';').next();
    match head.method != Method::POST || media_type.is_some_and(|it| it.trim().ends_with("json")) {
        true => Ok(()),
        false => Err(Error::new(
            403,
            "a web page that http.allowed.origins does not list must send JSON as its Content-Type",
        )),
    }
}

/// Over plain HTTP, browsers do not say which page loads an image. So a GET that changes something needs
/// a sign of its page. Pages cannot change the `User-Agent` of such requests.
pub(super) fn check_effect(head: &Parts) -> Result<(), Error> {
    let agent = text(head, "user-agent");
    let is_browser = agent.starts_with("Mozilla/") && !agent.contains("PowerShell");
    let is_checked = !text(head, "origin").is_empty() || !text(head, "sec-fetch-site").is_empty();
    match !is_browser || is_checked || is_at(text(head, "referer"), text(head, "host")) {
        true => Ok(()),
        false => Err(Error::new(
            403,
            "a browser may make this call only from a page that http.allowed.origins lists",
        )),
    }
}

fn is_at(url: &str, host: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.has_host() && url.authority().eq_ignore_ascii_case(host))
}

/// For listeners without TLS and logins. `local` is the address that the client has connected to, and
/// `is_own` knows the names of the cluster's nodes.
pub(super) fn check_host(
    host: &str,
    local: IpAddr,
    config: &HttpConfig,
    is_own: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let name = host.split(':').next().unwrap_or_default();
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let is_address = name.is_empty() || name.starts_with('[') || name.parse::<IpAddr>().is_ok();
    let is_local = name == "localhost" || name.ends_with(".localhost");
    // Others in the same network can answer for such names. They gain nothing if they reach the address
    // anyway.
    let is_private = || {
        !local.to_canonical().is_loopback()
            && (!name.contains('.') || PRIVATE_DOMAINS.iter().any(|it| name.ends_with(it)))
    };
    let is_allowed = |allowed: &String| match allowed.strip_prefix('*') {
        Some(domain) => name.ends_with(&domain.to_ascii_lowercase()),
        None => allowed.eq_ignore_ascii_case(&name),
    };
    let is_known = || config.allowed_hosts.iter().any(is_allowed) || is_own(&name);
    match is_address || is_local || is_private() || is_known() {
        true => Ok(()),
        false => Err(Error::new(
            403,
            format!(
                "this listener has no authentication, so it accepts only known host names; add {name} to http.allowed.hosts"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::BrokerConfig;

    fn head(path: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = hyper::Request::get(path).header("host", "node:9092");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_own_and_allowed_pages_may_call() {
        let mut config = BrokerConfig::default().http;
        config.allowed_origins = vec!["https://tools.example".into()];
        let page = |path, headers: &[_]| page(&head(path, headers), &config).ok();
        let cross = ("sec-fetch-site", "cross-site");
        assert_eq!(page("/topics", &[]), Some(Page::Own));
        assert_eq!(
            page("/topics", &[("origin", "http://node:9092")]),
            Some(Page::Own)
        );
        assert_eq!(page("/", &[cross]), Some(Page::Own));
        let proxied = [
            ("origin", "https://ui.example"),
            ("sec-fetch-site", "same-origin"),
        ];
        assert_eq!(page("/topics", &proxied), Some(Page::Own));
        assert_eq!(
            page("/topics", &[("origin", "https://tools.example"), cross]),
            Some(Page::Named)
        );
        for other in [
            "http://node:3000",
            "http://node:9092.example",
            "null",
            "http://tools.example",
        ] {
            assert_eq!(page("/topics", &[("origin", other)]), None, "{other}");
        }
        assert_eq!(page("/topics", &[cross]), None);
        assert_eq!(page("/topics", &[("sec-fetch-site", "same-site")]), None);
    }

    #[test]
    fn an_image_on_another_page_changes_nothing() {
        let is_allowed = |headers: &[_]| check_effect(&head("/records", headers)).is_ok();
        let browser = ("user-agent", "Mozilla/5.0 (X11)");
        assert!(is_allowed(&[("user-agent", "curl/8")]));
        assert!(is_allowed(&[browser, ("referer", "http://node:9092/")]));
        assert!(!is_allowed(&[browser]));
        assert!(!is_allowed(&[
            browser,
            ("referer", "http://other.example/node:9092")
        ]));
    }

    #[test]
    fn only_names_that_no_stranger_controls_are_answered() {
        let mut config = BrokerConfig::default().http;
        config.allowed_hosts = vec!["*.Corp.example".into(), "lb.example".into()];
        let is_answered = |host, local: &str| {
            let is_own = |name: &str| name == "n1.example";
            check_host(host, local.parse().unwrap(), &config, is_own).is_ok()
        };
        for host in [
            "localhost:9092",
            "LOCALHOST.",
            "10.1.2.3:80",
            "[::1]:9092",
            "",
            "n1.example:1",
            "a.corp.example",
            "lb.example:80",
        ] {
            assert!(is_answered(host, "127.0.0.1"), "{host}");
        }
        for host in [
            "klamm:9092",
            "klamm.prod.svc.cluster.local",
            "host.docker.internal",
        ] {
            assert!(
                is_answered(host, "10.0.0.1") && !is_answered(host, "::1"),
                "{host}"
            );
        }
        for host in [
            "page.example:9092",
            "localhost.page.example",
            "10.1.2.3.page.example",
            "xcorp.example",
        ] {
            assert!(!is_answered(host, "10.0.0.1"), "{host}");
        }
    }
}
