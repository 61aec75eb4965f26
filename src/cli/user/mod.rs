//! `klamm user`: users with passwords (SCRAM credentials).

mod close;
mod delete;
mod list;
mod name;
mod password;
mod set;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm user create alice
  klamm user list
  klamm user set-password alice --ask
  klamm user delete alice")]
pub struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum UserCommand {
    /// Create a user, and print the password once
    Create(set::Create),
    /// Replace the password of a user
    SetPassword(set::SetPassword),
    /// Close the connections that use an earlier password of a user
    CloseConnections(close::CloseConnections),
    /// List the users and their SASL mechanisms
    List(list::List),
    /// Delete users
    Delete(delete::Delete),
}

pub fn run(args: UserArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            UserCommand::Create(command) => command.run(client, format).await,
            UserCommand::SetPassword(command) => command.run(client, format).await,
            UserCommand::CloseConnections(command) => command.run(client, format).await,
            UserCommand::List(command) => command.run(client, format).await,
            UserCommand::Delete(command) => command.run(client, format).await,
        }
    })
}
