//! `klamm acl`: who may do what.

pub(super) mod confirm;
mod copy;
mod grant;
mod list;
mod remove;
mod rules;
mod why;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::{CliError, Result};
use super::output::Format;
use super::runtime;
use klamm_base::ErrorCode;
use klamm_client::acls as wire;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm acl allow alice read orders --group billing
  klamm acl allow bob write 'orders-*'
  klamm acl list
  klamm acl why alice write orders
  klamm acl remove alice read orders")]
pub struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum AclCommand {
    /// Add ACLs that allow operations
    Allow(grant::Allow),
    /// Add ACLs that deny operations
    Deny(grant::Deny),
    /// Remove ACLs of a user
    Remove(remove::Remove),
    /// List ACLs
    List(list::List),
    /// Check whether a user may perform an operation, and show the deciding ACL
    Why(why::Why),
    /// Copy the ACLs of another cluster
    Copy(copy::Copy),
}

pub fn run(args: AclArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            AclCommand::Allow(command) => command.run(client, format).await,
            AclCommand::Deny(command) => command.run(client, format).await,
            AclCommand::Remove(command) => command.run(client, format).await,
            AclCommand::List(command) => command.run(client, format).await,
            AclCommand::Why(command) => command.run(client, format).await,
            AclCommand::Copy(command) => command.run(client, format).await,
        }
    })
}

/// The error of a request about ACLs. Without an authorizer, the cluster has none.
fn explained(error: ClientError) -> CliError {
    match error.code() {
        Some(ErrorCode::SecurityDisabled) => CliError::failed_with_tip(
            "this cluster has no authorizer, so everybody may do everything",
            "set authorizer.class.name=StandardAuthorizer on all nodes and restart them; 'klamm serve --secure' starts a new cluster with access control",
        ),
        _ => error.into(),
    }
}
