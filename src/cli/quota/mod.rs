//! `klamm quota`: limits for users, client ids and addresses.

mod change;
mod limit;
mod list;
mod whose;
mod wire;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm quota set alice --produce 10MB --fetch 20MB
  klamm quota set '*' --produce 1MB
  klamm quota set --ip 10.0.0.7 --connections 5
  klamm quota list
  klamm quota remove alice")]
pub struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum QuotaCommand {
    /// Set quotas of a user, a client id or an IP address
    Set(change::Set),
    /// Remove quotas
    Remove(change::Remove),
    /// List quotas
    List(list::List),
}

pub fn run(args: QuotaArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            QuotaCommand::Set(command) => command.run(client, format).await,
            QuotaCommand::Remove(command) => command.run(client, format).await,
            QuotaCommand::List(command) => command.run(client, format).await,
        }
    })
}
