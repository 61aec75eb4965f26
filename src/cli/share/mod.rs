//! `klamm share`: commands that only share groups have.

mod jobs;
mod redrive;

use clap::{Args, Subcommand};

use self::jobs::{Pending, Skip};
use self::redrive::Redrive;
use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(
    after_help = "'klamm group' lists, describes, resets and deletes share groups. 'klamm consume --share-group' works as a member of one.

Examples:
  klamm share pending workers
  klamm share skip workers jobs:0 17
  klamm share redrive workers"
)]
pub struct ShareArgs {
    #[command(subcommand)]
    command: ShareCommand,

    #[command(flatten)]
    format: Format,

    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum ShareCommand {
    /// List the jobs that block others, have failed, or are scheduled
    Pending(Pending),
    /// Skip one job, or cancel a scheduled job, without stopping the workers
    Skip(Skip),
    /// Send dead letters back to their topics; without --execute, only count them
    Redrive(Redrive),
}

pub fn run(args: ShareArgs) -> Result {
    let (client, format) = (args.connect.client(), args.format);
    match args.command {
        ShareCommand::Pending(command) => runtime::run(command.run(&args.connect, format)),
        ShareCommand::Skip(command) => runtime::run(command.run(&client, format)),
        ShareCommand::Redrive(command) => {
            runtime::run_to_the_end(command.run(&args.connect, format))
        }
    }
}
