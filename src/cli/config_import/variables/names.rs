//! What the variables of Kafka's images mean: those of apache/kafka and confluentinc/cp-kafka, and
//! Bitnami's, which begin with `KAFKA_CFG_`. Pure.

use klamm_base::config::listener_keys::{find, name_of_variable};
use klamm_base::config::load::is_service_link;

/// The variables with the id of the cluster. The first one has no prefix.
pub(super) const CLUSTER_IDS: [&str; 3] =
    ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Where the images of Apache and Confluent expect stores and files with passwords.
const SECRETS: &str = "/etc/kafka/secrets";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// A key of `server.properties` and its value.
    Key(String, String),
    /// Why klamm has no use for the variable.
    Unused(&'static str),
    /// The same for a variable with the users of SASL.
    Users(&'static str),
}

/// `None` for variables that do not configure a broker of Kafka.
pub(super) fn meaning(variable: &str, value: &str) -> Option<Meaning> {
    let name = variable.strip_prefix("KAFKA_")?;
    // A service called kafka leads to KAFKA_PORT=tcp://…, but KAFKA_JMX_PORT=9101 is a setting.
    let is_number = value.parse::<u16>().is_ok();
    let is_setting = is_number && !name.contains("SERVICE_") && !name.contains("PORT_");
    if name == "HOME" || is_service_link(name) && !is_setting {
        return None;
    }
    let key = |key: &str, value: String| Meaning::Key(key.to_owned(), value);
    let file = |name: &str| key(name, format!("{SECRETS}/{value}"));
    let contents = |name: &str| key(name, format!("${{directory:{SECRETS}:{value}}}"));
    Some(match name {
        "SSL_KEYSTORE_FILENAME" => file("ssl.keystore.location"),
        "SSL_TRUSTSTORE_FILENAME" => file("ssl.truststore.location"),
        "SSL_KEY_CREDENTIALS" => contents("ssl.key.password"),
        "SSL_KEYSTORE_CREDENTIALS" => contents("ssl.keystore.password"),
        "SSL_TRUSTSTORE_CREDENTIALS" => contents("ssl.truststore.password"),
        "TLS_CLIENT_AUTH" => key("ssl.client.auth", value.into()),
        "CLIENT_USERS" | "CLIENT_PASSWORDS" => {
            Meaning::Users("create the first user with KLAMM_ADD_SCRAM instead")
        }
        "OPTS" if value.contains("java.security.auth.login.config") => Meaning::Users(
            "klamm reads no JAAS file; set sasl.jaas.config, or create the first user with KLAMM_ADD_SCRAM",
        ),
        _ if CLUSTER_IDS.contains(&variable) => Meaning::Unused("klamm chooses the cluster id"),
        _ if name.contains("LOG4J") => Meaning::Unused("KLAMM_LOG sets the levels of the log"),
        _ if name.starts_with("JMX_") => Meaning::Unused("klamm serves metrics over HTTP"),
        _ if name.ends_with("OPTS") => Meaning::Unused("klamm runs no Java"),
        _ => Meaning::Key(key_of(name), value.to_owned()),
    })
}

/// One underscore is a dot, two are an underscore, and three are a dash.
fn key_of(name: &str) -> String {
    let of_listener = name.strip_prefix("TLS_");
    if let Some(listener) = of_listener.and_then(|rest| rest.strip_suffix("_CLIENT_AUTH")) {
        return format!("listener.name.{listener}.ssl.client.auth").to_ascii_lowercase();
    }
    let name = name.strip_prefix("CFG_").unwrap_or(name);
    let key = name.to_ascii_lowercase().replace('_', ".");
    let key = key.replace("...", "-").replace("..", "_");
    // Many files have a single underscore in the name of a listener, as in SASL_SSL.
    match find(&key) {
        Some(_) => key,
        None => name_of_variable(name).unwrap_or(key),
    }
}

/// Whether only a broker can be meant. Clients share the names of many other keys.
pub(super) fn describes_broker(variable: &str, key: &str) -> bool {
    const KEYS: [&str; 10] = [
        "advertised.listeners",
        "authorizer.class.name",
        "broker.id",
        "listeners",
        "node.id",
        "process.roles",
        "sasl.enabled.mechanisms",
        "security.inter.broker.protocol",
        "ssl.client.auth",
        "super.users",
    ];
    const PREFIXES: [&str; 3] = ["controller.quorum.", "listener.name.", "listener.security."];
    variable.starts_with("KAFKA_CFG_")
        || KEYS.contains(&key)
        || PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}
