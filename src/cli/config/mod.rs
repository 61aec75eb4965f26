//! `klamm config`: the configuration of topics, brokers, groups and loggers at run time.

mod alter;
mod describe;
mod import;
mod keys;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;
use klamm_base::config::def::{BROKER, CLIENT_METRICS, GROUP, Scope, TOPIC};
use klamm_base::ids::BrokerId;
use klamm_client::configs::ConfigResource;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm config describe --topic orders --all
  klamm config alter --topic orders --config retention.ms=7d
  klamm config keys retention
  klamm config import server.properties > klamm.toml")]
pub struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Show values and where they come from
    Describe(describe::Describe),
    /// Set or reset configs
    Alter(alter::Alter),
    /// List klamm's configs with descriptions; needs no broker
    Keys(keys::Keys),
    /// Convert Kafka's server.properties to a configuration file of klamm
    Import(import::Import),
}

pub fn run(args: ConfigArgs) -> Result {
    let (client, format) = (args.connect.client(), args.format);
    match args.command {
        ConfigCommand::Describe(command) => runtime::run(command.run(&client, format)),
        ConfigCommand::Alter(command) => runtime::run(command.run(&client, format)),
        ConfigCommand::Keys(command) => command.run(format),
        ConfigCommand::Import(command) => command.run(format),
    }
}

/// The resource to show or change.
#[derive(Args)]
#[group(required = true, multiple = false)]
#[command(next_help_heading = "Resource")]
struct Entity {
    /// Topic
    #[arg(long, short, value_name = "NAME")]
    topic: Option<String>,
    /// Broker
    #[arg(long, value_name = "ID")]
    broker: Option<BrokerId>,
    /// Defaults of all brokers
    #[arg(long)]
    broker_defaults: bool,
    /// Log levels of a broker by module, until its next restart
    #[arg(long, value_name = "ID")]
    broker_logger: Option<BrokerId>,
    /// Group
    #[arg(long, short, value_name = "NAME")]
    group: Option<String>,

    /// Subscription to the metrics of clients
    #[arg(long, value_name = "NAME")]
    client_metrics: Option<String>,
}

impl Entity {
    fn resource(&self) -> ConfigResource {
        match self {
            Entity {
                topic: Some(topic), ..
            } => ConfigResource::Topic(topic.clone()),
            Entity {
                broker: Some(id), ..
            } => ConfigResource::Broker(*id),
            Entity {
                broker_logger: Some(id),
                ..
            } => ConfigResource::BrokerLogger(*id),
            Entity {
                group: Some(group), ..
            } => ConfigResource::Group(group.clone()),
            Entity {
                client_metrics: Some(name),
                ..
            } => ConfigResource::ClientMetrics(name.clone()),
            Entity {
                broker_defaults, ..
            } => {
                assert!(*broker_defaults, "clap lets one of them through");
                ConfigResource::BrokerDefault
            }
        }
    }
}

/// The keys that klamm declares for a resource; another Kafka broker may have more.
fn scope(resource: &ConfigResource) -> &'static Scope {
    match resource {
        ConfigResource::Topic(_) => &TOPIC,
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => &BROKER,
        ConfigResource::BrokerLogger(_) => &LOGGERS,
        ConfigResource::Group(_) => &GROUP,
        ConfigResource::ClientMetrics(_) => &CLIENT_METRICS,
    }
}

/// Loggers are the modules of a broker. This command does not know their names.
static LOGGERS: Scope = Scope::new("logger", &[]);
