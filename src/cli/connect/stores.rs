//! TLS of a command: the files of its options or of a `client.properties`.

use std::collections::BTreeMap;
use std::path::Path;

use super::settings::Settings;
use crate::error::{CliError, Result};
use crate::files::read_text;
use klamm_base::config::def::tls::TlsConfig;
use klamm_network::security::tls::TlsClient;

const AUTHORITIES: &str = "ssl.truststore.location";
const STORE: &str = "ssl.keystore.location";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";

/// librdkafka's names, with Kafka's. The files of the last two are read.
const SYNONYMS: [(&str, &str); 6] = [
    ("ssl.ca.location", AUTHORITIES),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", CHAIN),
    ("ssl.key.pem", KEY),
    ("ssl.certificate.location", CHAIN),
    ("ssl.key.location", KEY),
];

pub(super) fn is_of_librdkafka(key: &str) -> bool {
    SYNONYMS.iter().any(|(theirs, _)| *theirs == key)
}

/// The TLS of `--ca`, `--cert` and `--cert-key`. Without any, the authorities of the system count.
pub(super) fn of_options(
    ca: Option<&Path>,
    cert: Option<&Path>,
    cert_key: Option<&Path>,
) -> Result<TlsClient> {
    let mut keys = BTreeMap::new();
    let text = |path: &Path| path.display().to_string();
    keys.extend(ca.map(|path| (AUTHORITIES, text(path))));
    match (cert, cert_key) {
        // One file can have both.
        (Some(cert), None) => keys.extend([(STORE, text(cert))]),
        (Some(cert), Some(key)) => {
            keys.extend([(CHAIN, read_text(cert)?), (KEY, read_text(key)?)]);
        }
        (None, Some(_)) => return Err(CliError::Usage("--cert-key needs --cert FILE".into())),
        (None, None) => {}
    }
    let client = open(|key| keys.get(key).map(String::as_str), true);
    // The user knows the options, not the keys that they stand for.
    client.map_err(|why| {
        let why = why.replace(&format!("{AUTHORITIES}="), "--ca ");
        CliError::Usage(why.replace(&format!("{STORE}="), "--cert "))
    })
}

/// The TLS of a `client.properties`, with the names of Java's clients or of librdkafka.
pub(super) fn of_properties(given: &Settings) -> Result<TlsClient> {
    let get = |key: &str| given.take(key).map(str::trim);
    // The handshake chooses the newest of `ssl.enabled.protocols`.
    given.accept("ssl.protocol", |it| {
        ["TLS", "TLSv1.2", "TLSv1.3"].contains(&it)
    });
    if get("enable.ssl.certificate.verification") == Some("false") {
        return Err(CliError::Usage(
            "klamm always checks certificates; instead of enable.ssl.certificate.verification=false, set ssl.ca.location to the CA certificate of the cluster".into(),
        ));
    }
    let mut keys: BTreeMap<&str, String> = BTreeMap::new();
    for (theirs, ours) in SYNONYMS {
        let Some(value) = get(theirs).filter(|value| !value.is_empty()) else {
            continue;
        };
        // librdkafka's word for the system's certificates.
        if (theirs, value) == ("ssl.ca.location", "probe") {
            continue;
        }
        let is_file = theirs.ends_with(".location") && ours != AUTHORITIES;
        let value = match is_file {
            true if value.contains("-----BEGIN") => {
                return Err(CliError::Usage(format!(
                    "{theirs} must be the path of a file, but is a PEM text"
                )));
            }
            true => read_text(Path::new(value))?,
            false => value.to_owned(),
        };
        keys.insert(ours, value);
    }
    let value = |key: &'static str| match get(key) {
        // The contents of a store show its type.
        _ if key.ends_with("store.type") => None,
        Some(value) if !value.is_empty() => Some(value),
        _ => keys.get(key).map(String::as_str),
    };
    let names = get("ssl.endpoint.identification.algorithm").unwrap_or("https");
    let checks_names = !names.is_empty() && !names.eq_ignore_ascii_case("none");
    open(value, checks_names).map_err(CliError::Usage)
}

fn open<'a>(
    value: impl Fn(&'static str) -> Option<&'a str>,
    checks_names: bool,
) -> Result<TlsClient, String> {
    TlsClient::new(&TlsConfig::of_client(value)?, checks_names)
}
