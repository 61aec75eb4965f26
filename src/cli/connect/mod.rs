//! Connects commands to a cluster: its address, the login, and the timeout.

mod client_properties;
mod login;
mod options;
mod own_node;
pub mod password;
pub mod profile;
mod registry;
mod settings;
pub mod sign_on;
pub mod source;
mod stores;

use std::sync::Arc;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};

use self::login::Login;
use self::options::{LoginOptions, own_broker};
use self::own_node::OwnNode;
pub use self::registry::{RegistryOptions, SourceRegistry, TargetRegistry};
use super::error::{CliError, Result};
use super::partitions::TopicPartitions;
use super::tips;
use crate::when;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::nearest::nearest;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::metadata::Topic;
use klamm_client::registry::Registry;
use klamm_network::connection::{Address, ClientError, ClientOptions};

/// The default broker.
pub const DEFAULT_BROKER: &str = "127.0.0.1:9092";

/// The variable for another default broker.
pub const BOOTSTRAP_SERVER: &str = "KLAMM_BOOTSTRAP_SERVER";

const CLIENT_ID: &str = "klamm-cli";

/// Timeout for connecting to a broker.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Commands that accept these options, but need no broker. They must not ask for a password.
const WITHOUT_BROKER: [&str; 2] = ["config keys", "config import"];

/// The options that name a file with a login, and their variables.
const LOGIN_FILES: [(&str, &str); 2] = [
    ("command_config", "KLAMM_COMMAND_CONFIG"),
    ("profile", "KLAMM_PROFILE"),
];

/// The options of every command that needs a cluster.
#[derive(Args, Debug)]
#[command(next_help_heading = "Cluster")]
struct Options {
    /// Brokers to connect to first
    #[arg(
        long,
        short,
        global = true,
        value_name = "HOST:PORT",
        env = BOOTSTRAP_SERVER,
        hide_env_values = true,
        default_value = DEFAULT_BROKER,
        value_delimiter = ',',
        value_parser = login::AddressParser
    )]
    bootstrap_server: Vec<Address>,

    /// Longest time for a request including its retries, in seconds
    #[arg(long, global = true, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
    timeout: Duration,

    #[command(flatten)]
    login: LoginOptions,
}

/// How a command connects to its cluster. Its files are read, and passwords are asked for, when the
/// command line is parsed, so that all mistakes in it are reported together.
#[derive(Clone, Debug)]
pub struct Connect {
    servers: Vec<Address>,
    timeout: Duration,
    login: Login,
    /// The server is the node in this container.
    is_own_node: bool,
}

impl Connect {
    /// Creates a client of the cluster. It connects later.
    pub fn client(&self) -> Arc<Client> {
        let options = ClientOptions {
            client_id: CLIENT_ID.into(),
            credentials: self.login.identity.as_ref().map(|it| it.sasl.clone()),
            tls: self.login.tls.clone(),
            connect_timeout: self.timeout.min(CONNECT_TIMEOUT),
            request_timeout: self.timeout,
            operation_timeout: self.timeout,
            ..ClientOptions::default()
        };
        let client = Client::of_one_cluster(self.servers.clone(), options);
        Arc::new(if self.is_own_node {
            client.beside_its_node()
        } else {
            client
        })
    }

    /// Another cluster, with the same login.
    pub fn at(&self, servers: Vec<Address>) -> Self {
        Self {
            servers,
            is_own_node: false,
            ..self.clone()
        }
    }

    /// The cluster of a profile, with its login.
    pub fn of_profile(&self, name: &str) -> Result<Self> {
        let mut login = profile::login(name)?;
        if login.servers.is_empty() {
            return Err(CliError::Usage(format!(
                "profile {name} has no bootstrap-server"
            )));
        }
        Ok(Self {
            servers: std::mem::take(&mut login.servers),
            timeout: self.timeout,
            login,
            is_own_node: false,
        })
    }

    /// Creates a client of the schema registry. It connects later.
    pub fn registry(&self, options: &RegistryOptions) -> Result<Registry> {
        options.open(&self.servers, &self.login, self.timeout)
    }
}

impl Args for Connect {
    fn augment_args(command: clap::Command) -> clap::Command {
        Options::augment_args(command)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Options::augment_args_for_update(command)
    }
}

impl FromArgMatches for Connect {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let options = Options::from_arg_matches(matches)?;
        let wrong = |error: CliError| {
            let message = format!("{error}\n{}", tip_for_variables(matches));
            clap::Error::raw(ErrorKind::ValueValidation, message)
        };
        let source = matches.value_source("bootstrap_server");
        let (mut login, mut is_own_node) = (Login::default(), false);
        if needs_broker() {
            login = options.login.resolve().map_err(wrong)?;
            if login.servers.is_empty() && source == Some(ValueSource::DefaultValue) {
                login = at_own_node(login).map_err(wrong)?;
                is_own_node = !login.servers.is_empty();
            }
        }
        let user = login
            .identity
            .as_ref()
            .map(|known| known.sasl.user().unwrap_or(tips::UNKNOWN_USER));
        tips::remember_user(user);
        // A profile is more specific than the variable, but not than the option.
        let named = source == Some(ValueSource::CommandLine);
        let servers = match login.servers.is_empty() || named {
            true => options.bootstrap_server,
            false => std::mem::take(&mut login.servers),
        };
        Ok(Self {
            servers,
            timeout: options.timeout,
            login,
            is_own_node,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// After a disaster, a bucket must be readable although the files of the login are lost.
fn needs_broker() -> bool {
    !WITHOUT_BROKER.contains(&tips::command()) && !tips::reads_bucket()
}

/// A variable that was exported long ago is easily forgotten.
fn tip_for_variables(matches: &ArgMatches) -> String {
    let mut tip = String::new();
    for (id, name) in LOGIN_FILES {
        if matches.value_source(id) == Some(ValueSource::EnvVariable) {
            tip += &format!("\n  tip: the variable {name} is set; 'unset {name}' removes it\n");
        }
    }
    tip
}

/// Completes a login for the node in this container, if there is one.
fn at_own_node(login: Login) -> Result<Login> {
    let login = match login.is_empty() {
        true => own_broker()?,
        false => login,
    };
    let own = OwnNode::find();
    Ok(Login {
        servers: own.address.into_iter().collect(),
        identity: login.identity,
        tls: login.tls.or(own.tls),
    })
}

/// A client of the node in this container, or of the default broker. It does not log in.
pub fn to_own_node() -> Result<Client> {
    let Login {
        mut servers, tls, ..
    } = at_own_node(Login::default())?;
    if servers.is_empty() {
        servers.extend(DEFAULT_BROKER.parse::<Address>());
    }
    let options = ClientOptions {
        client_id: CLIENT_ID.into(),
        tls,
        ..ClientOptions::default()
    };
    Ok(Client::of_one_cluster(servers, options))
}

/// More than 0 seconds, up to one day.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let time = when::seconds(text)?;
    if time.is_zero() {
        return Err("expected more than 0 seconds".into());
    }
    Ok(time)
}

/// A topic that must exist. If it does not, the error suggests a similar name.
pub async fn existing_topic(client: &Client, name: &str) -> Result<Topic> {
    explained(client, name, client.topic(name, false).await).await
}

/// [`existing_topic`] for many.
pub async fn existing_topics(client: &Client, names: &[&str]) -> Result<Vec<Topic>> {
    let mut all = Vec::new();
    for (name, found) in names.iter().zip(client.topics(names).await) {
        all.push(explained(client, name, found).await?);
    }
    Ok(all)
}

async fn explained(
    client: &Client,
    name: &str,
    found: Result<Topic, ClientError>,
) -> Result<Topic> {
    match found {
        Err(ClientError::Refused {
            code: ErrorCode::UnknownTopicOrPartition,
            ..
        }) => Err(missing_topic(client, name).await?),
        other => Ok(other?),
    }
}

/// The error for a missing topic, for commands that read or change topics.
pub async fn missing_topic(client: &Client, name: &str) -> Result<CliError> {
    no_topic(client, name, false).await
}

/// The same for commands that write to the topic, where creating it first can help.
pub async fn missing_target(client: &Client, name: &str) -> Result<CliError> {
    no_topic(client, name, true).await
}

async fn no_topic(client: &Client, name: &str, to_be_filled: bool) -> Result<CliError> {
    let (all, trash) = tokio::join!(client.metadata(Topics::All, false), client.trash());
    let is_in_trash = trash.is_ok_and(|it| it.topics.iter().any(|it| it.name == name));
    let all = all?;
    let nearest = nearest(name, all.topics.keys().map(String::as_str)).map(str::to_owned);
    Ok(CliError::NoTopic {
        name: name.to_owned(),
        nearest,
        is_in_trash,
        to_be_filled,
    })
}

/// The selected partitions. All of them exist.
pub async fn meant_partitions(
    client: &Client,
    topics: &[TopicPartitions],
) -> Result<Vec<TopicPartition>> {
    let mut all = Vec::new();
    let names = Vec::from_iter(topics.iter().map(|it| &*it.topic));
    for (wanted, found) in topics.iter().zip(client.topics(&names).await) {
        all.extend(meant_in(client, wanted, found).await?);
    }
    Ok(all)
}

/// `found` is the metadata of the topic that `wanted` names.
pub async fn meant_in(
    client: &Client,
    wanted: &TopicPartitions,
    found: Result<Topic, ClientError>,
) -> Result<Vec<TopicPartition>> {
    let topic = explained(client, &wanted.topic, found).await?;
    let present: Vec<i32> = topic.partitions.iter().map(|p| p.partition).collect();
    let selected = wanted.select(&present).map_err(|missing| {
        let last = present.len() as i32 - 1;
        CliError::failed(format!(
            "topic {} has no partition {missing}; its partitions are 0 to {last}",
            topic.name
        ))
    })?;
    Ok(selected
        .into_iter()
        .map(|partition| TopicPartition::new(topic.name.as_str(), partition))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_positive_and_limited() {
        assert_eq!(seconds("1.5"), Ok(Duration::from_millis(1500)));
        assert_eq!(seconds("2m"), Ok(Duration::from_secs(120)));
        for wrong in ["0", "-1", "x", "1e9", "NaN"] {
            assert!(seconds(wrong).is_err(), "{wrong}");
        }
    }
}
