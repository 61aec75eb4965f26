//! `klamm cluster`: the cluster as a whole.

mod api_versions;
mod brokers;
mod connections;
mod drain;
mod elect;
mod events;
mod features;
mod info;
mod log_dirs;
mod move_logs;
mod quorum;
mod rebalance;
mod recover;
mod remove;
mod status;
mod token;
mod voters;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm cluster status
  klamm cluster info
  klamm cluster brokers --bootstrap-server broker.example:9092
  klamm cluster log-dirs --output json")]
pub struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum ClusterCommand {
    /// Show the state of all nodes, what is wrong, and what to do next
    Status(status::StatusCommand),
    /// Show what the cluster did and why, and who changed what
    Events(events::EventsCommand),
    /// Print the command with which another node joins the cluster
    Token(token::Token),
    /// Reassign partitions to balance replicas, leaders and bytes across nodes and racks
    Rebalance(rebalance::Rebalance),
    /// Transfer a node's partition leadership to other nodes until it is resumed
    Drain(drain::Drain),
    /// Return partition leadership to a drained node
    Resume(drain::Resume),
    /// Reassign the replicas of nodes to other nodes, and remove the nodes
    Remove(remove::Remove),
    /// Elect the preferred leaders, or leaders for partitions that have none
    Elect(elect::Elect),
    /// Recover a cluster that has lost its quorum, or create one from copies of data directories
    Recover(recover::Recover),
    /// Show a summary of the cluster
    Info(info::Info),
    /// List the brokers with their partitions and leaders
    Brokers(brokers::Brokers),
    /// Show the metadata quorum: leader, voters and their positions
    Quorum(quorum::Quorum),
    /// Show which nodes vote in the metadata quorum, or add and remove voters
    Voters(voters::Voters),
    /// List the cluster's feature levels
    Features(features::Features),
    /// Show log directories of brokers, or the disk space of topics
    LogDirs(log_dirs::LogDirs),
    /// Move replicas between the log directories of a node
    MoveLogs(move_logs::MoveLogs),
    /// List client connections with their requests and bytes per second
    Connections(connections::Connections),
    /// List the APIs of a broker and their versions
    ApiVersions(api_versions::ApiVersions),
}

pub fn run(args: ClusterArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            ClusterCommand::Status(command) => command.run(client, format).await,
            ClusterCommand::Events(command) => command.run(client, format).await,
            ClusterCommand::Token(command) => command.run(client, format).await,
            ClusterCommand::Rebalance(command) => command.run(client, format).await,
            ClusterCommand::Drain(command) => command.run(client, format).await,
            ClusterCommand::Resume(command) => command.run(client, format).await,
            ClusterCommand::Remove(command) => command.run(client, format).await,
            ClusterCommand::Elect(command) => command.run(client, format).await,
            ClusterCommand::Recover(command) => command.run(format).await,
            ClusterCommand::Info(command) => command.run(client, format).await,
            ClusterCommand::Brokers(command) => command.run(client, format).await,
            ClusterCommand::Quorum(command) => command.run(client, format).await,
            ClusterCommand::Voters(command) => command.run(client, format).await,
            ClusterCommand::Features(command) => command.run(client, format).await,
            ClusterCommand::LogDirs(command) => command.run(client, format).await,
            ClusterCommand::MoveLogs(command) => command.run(client, format).await,
            ClusterCommand::Connections(command) => command.run(client, format).await,
            ClusterCommand::ApiVersions(command) => command.run(client, format).await,
        }
    })
}
