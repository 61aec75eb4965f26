//! `klamm share`: commands that only share groups have.

mod redrive;

use clap::{Args, Subcommand};

use self::redrive::Redrive;
use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(
    after_help = "'klamm group' lists, describes, resets and deletes share groups. 'klamm consume --share-group' works as a member of one.

Examples:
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
    /// Send dead letters back to their topics. Counts them; --execute sends them
    Redrive(Redrive),
}

pub fn run(args: ShareArgs) -> Result {
    let ShareCommand::Redrive(command) = args.command;
    runtime::run_to_the_end(command.run(args.connect.client(), args.format))
}
