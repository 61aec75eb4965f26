//! `klamm backup`: the bucket of a cluster, its restore points, and the restore of a cluster.

pub mod access;
mod actions;
mod list;
pub mod report;
pub mod restore;
pub mod state;
pub mod status;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(
    after_help = "A restore point is a consistent snapshot of the whole cluster: it contains no partial transaction, and no committed offset beyond its records. A cluster with remote.log.storage.url takes one every remote.copy.interval.ms. 'klamm topic restore' brings a topic back, and 'klamm backup restore' a cluster. 'klamm serve --temporary --from-bucket URL' runs a restore drill.

Examples:
  klamm backup status
  klamm backup now
  klamm backup list
  klamm backup verify
  klamm backup list --from-bucket s3://bucket/klamm    # without a running cluster"
)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum BackupCommand {
    /// Show the state of the backup and of tiered topics
    Status(status::Status),
    /// Take a restore point, and wait until it is in the bucket
    Now(actions::Now),
    /// List the restore points, and the deleted topics that can be restored
    List(list::List),
    /// Read and check everything that a restore needs
    Verify(actions::Verify),
    /// Restore a backup into the data directory of a new cluster
    Restore(restore::Restore),
    /// Make a restored cluster the owner of its bucket
    TakeOver(status::TakeOver),
    /// Delete all earlier restore points, with the deleted records and topics in them
    Purge(actions::Purge),
}

pub fn run(args: BackupArgs) -> Result {
    let client = args.connect.client();
    let (client, format) = (&*client, args.format);
    match args.command {
        BackupCommand::Status(command) => runtime::run(command.run(client, format)),
        BackupCommand::Restore(command) => runtime::run(command.run(format)),
        BackupCommand::TakeOver(command) => runtime::run(command.run(client, format)),
        BackupCommand::Now(command) => runtime::run(command.run(client, format)),
        BackupCommand::List(command) => runtime::run(command.run(client, format)),
        BackupCommand::Verify(command) => runtime::run(command.run(client, format)),
        BackupCommand::Purge(command) => runtime::run(command.run(client, format)),
    }
}
