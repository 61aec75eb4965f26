//! The schema registry, the REST proxy and the console.

use super::keys;
use crate::config::check::{check_pairs, elements_of, pair_in};
use crate::config::listeners;
use crate::config::value::Password;
use crate::urls::{Url, is_protected_url};

keys! {
    /// The schema registry, the REST proxy and the console. Every listener serves them on its Kafka
    /// port, with the same TLS and authentication.
    pub struct HttpConfig "HTTP" {
        /// Serve the schema registry.
        "schema.registry.enable" = "true" => has_registry: bool

        /// An additional address that serves only the schema registry, as `host:port`.
        "schema.registry.listener" = null => registry_listener: Option<String> { form("host:port", listeners::check_host_and_port), example("0.0.0.0:8081") }

        /// The topic in which the schema registry stores its state. Must be the same on all nodes.
        "schema.registry.topic" = "_schemas" => registry_topic: String { form("a topic name", topic_name) }

        /// Maximum total size of all schemas and their configs, which every node keeps in memory.
        /// One subject can use a quarter of it.
        "schema.registry.max.bytes" = "268435456" => registry_max_bytes: i64 { bytes, at_least(0) }

        /// Serve the REST proxy.
        "rest.proxy.enable" = "true" => has_rest_proxy: bool

        /// An additional address that serves only the REST proxy, as `host:port`.
        "rest.proxy.listener" = null => rest_listener: Option<String> { form("host:port", listeners::check_host_and_port), example("0.0.0.0:8082") }

        /// Largest number of consumer instances of the REST proxy on one node. With authentication
        /// or an authorizer, one user can hold half of the instances that other users do not hold.
        "rest.proxy.consumer.instances.max" = "1000" => consumer_instances_max: i32 { at_least(0) }

        /// Time without a call after which a consumer instance of the REST proxy is deleted.
        "rest.proxy.consumer.instance.timeout.ms" = "300000" => consumer_instance_timeout_ms: i64 { millis, at_least(1) }

        /// Serve the console, the web interface of klamm.
        "console.enable" = "true" => has_console: bool

        /// Reject every change that is made in the console. The schema registry and the REST proxy still accept
        /// changes from other clients; ACLs limit those.
        "console.read.only" = "false" => is_console_read_only: bool

        /// The OIDC client id of klamm at the identity provider. Setting it turns on
        /// [single sign-on](sign-on.md) for the console and `klamm login`, on listeners whose
        /// `sasl.oauthbearer.expected.audience` contains this id.
        "console.oidc.client.id" = null => oidc_client_id: Option<String> { example("klamm") }

        /// The OIDC client secret for `console.oidc.client.id`, if the client has one. It never leaves the
        /// nodes.
        "console.oidc.client.secret" = null => oidc_client_secret: Option<Password> { example("secret") }

        /// The id of a separate client for `klamm login`, if the provider needs one for the device flow. It must
        /// be in `sasl.oauthbearer.expected.audience`, too.
        "console.oidc.device.client.id" = null => oidc_device_client_id: Option<String> { example("klamm-cli") }

        /// The secret of the client for `klamm login`, if it has one. It never leaves the nodes.
        "console.oidc.device.client.secret" = null => oidc_device_client_secret: Option<Password> { example("secret") }

        /// The address of the console in the browser. Register it as a redirect URI at the provider. Without
        /// it, only `klamm login` uses the provider.
        "console.oidc.redirect.url" = null => oidc_redirect_url: Option<String>
            { form("an https:// URL that ends with /", check_redirect_url), example("https://klamm.example.org/") }

        /// The scopes that klamm asks for. Some providers need `offline_access` to renew a login, or `groups`.
        "console.oidc.scopes" = "openid,profile" => oidc_scopes: Vec<String>

        /// Additional parameters for the request that begins a login, as `NAME=VALUE`.
        "console.oidc.parameters" = "" => oidc_parameters: Vec<String>
            { form("NAME=VALUE pairs", check_parameters), example("prompt=select_account") }

        /// The listener whose TLS and SASL configs apply to `schema.registry.listener` and
        /// `rest.proxy.listener`. The default is the first one in `listeners`. Required if that
        /// listener is local and less secure than another one, while one of the two HTTP addresses
        /// is reachable from the network.
        "http.security.listener.name" = null => security_listener: Option<String> { example("PLAINTEXT") }

        /// Additional host names that a PLAINTEXT listener accepts in HTTP requests. Other names
        /// are rejected to prevent DNS rebinding. `*.example.com` allows all names of a domain, and
        /// `*` every name.
        "http.allowed.hosts" = "" => allowed_hosts: Vec<String> { form("host names without a port", hosts) }

        /// Origins of web pages that may call the HTTP API (CORS), such as
        /// `https://tools.example.com`. `*` allows every page, but without the browser's
        /// credentials.
        "http.allowed.origins" = "" => allowed_origins: Vec<String> { form("origins like https://example.com", origins) }

        /// Largest body of an HTTP request. In a stream of records, this applies to each record. A body without
        /// records is limited to 4 MiB. `socket.request.max.bytes` also applies.
        "http.request.max.bytes" = "16777216" => request_max_bytes: i32 { bytes, at_least(1024) }
    }
}

fn topic_name(plain: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    match (1..=249).contains(&plain.len()) && plain.chars().all(is_allowed) {
        true => Ok(()),
        false => Err("a topic name has 1 to 249 letters, digits, `.`, `_` or `-`".into()),
    }
}

fn check_redirect_url(url: &str) -> Result<(), String> {
    if url.is_empty() {
        return Ok(());
    }
    if !is_protected_url(url) {
        return Err("it must begin with https://; http:// is only for localhost".into());
    }
    if !url.ends_with('/') || url.contains(['?', '#']) {
        return Err(
            "it must be the address of the console itself, which ends with / and has no ? or #"
                .into(),
        );
    }
    Ok(())
}

fn check_parameters(plain: &str) -> Result<(), String> {
    const OWN: &str = "response_type client_id client_secret redirect_uri scope state nonce code_challenge code_challenge_method";
    check_pairs(plain)?;
    let mut names = elements_of(plain).filter_map(pair_in).map(|(name, _)| name);
    match names.find(|name| OWN.split(' ').any(|own| own == *name)) {
        Some(name) => Err(format!("klamm sets the parameter {name} itself")),
        None => Ok(()),
    }
}

fn hosts(plain: &str) -> Result<(), String> {
    match plain.split(',').find(|host| host.contains([':', '/'])) {
        Some(host) => Err(format!("`{host}` has more than a host name")),
        None => Ok(()),
    }
}

fn origins(plain: &str) -> Result<(), String> {
    let is_origin = |origin: &str| {
        let is_bare = |url: Url| url.has_host() && ["", "/"].contains(&url.path());
        ["", "*"].contains(&origin)
            || (!origin.ends_with('/') && Url::parse(origin).is_ok_and(is_bare))
    };
    match plain.split(',').find(|origin| !is_origin(origin)) {
        Some(other) => Err(format!("`{other}` needs a scheme and a host, and no path")),
        None => Ok(()),
    }
}
