//! `klamm schema`: the schemas in a schema registry.

mod check;
mod compatibility;
mod copy;
mod delete;
mod diff;
pub(super) mod file;
mod format;
mod layout;
mod list;
pub(super) mod lookup;
mod reasons;
mod register;
mod show;

use clap::{Args, Subcommand};

use super::connect::{Connect, RegistryOptions};
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(
    after_help = "Every klamm node is a schema registry. --registry specifies another one, such as Confluent's. Serializers look for the schemas of topic orders in the subjects orders-key and orders-value.

Examples:
  klamm schema register orders-value order.avsc
  klamm schema list
  klamm schema show orders-value
  klamm schema check orders-value order.avsc
  klamm schema list --registry http://localhost:8081"
)]
pub struct SchemaArgs {
    #[command(subcommand)]
    command: SchemaCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    registry: RegistryOptions,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum SchemaCommand {
    /// List subjects and their versions
    List(list::List),
    /// Print a schema
    Show(show::Show),
    /// Add a schema to a subject
    Register(register::Register),
    /// Check whether a subject would accept a schema
    Check(check::Check),
    /// Compare two versions, or a version and a file
    Diff(diff::Diff),
    /// Delete a subject or one of its versions
    Delete(delete::Delete),
    /// Show or set the compatibility level
    Compatibility(compatibility::Compatibility),
    /// Copy the schemas of another registry, with their ids
    Copy(copy::Copy),
}

pub fn run(args: SchemaArgs) -> Result {
    let registry = args.connect.registry(&args.registry)?;
    runtime::run(async {
        let (registry, format) = (&registry, args.format);
        match args.command {
            SchemaCommand::List(command) => command.run(registry, format).await,
            SchemaCommand::Show(command) => command.run(registry, format).await,
            SchemaCommand::Register(command) => command.run(registry, format).await,
            SchemaCommand::Check(command) => command.run(registry, format).await,
            SchemaCommand::Copy(command) => command.run(&args.connect, registry, format).await,
            SchemaCommand::Diff(command) => command.run(registry, format).await,
            SchemaCommand::Delete(command) => command.run(registry, format).await,
            SchemaCommand::Compatibility(command) => command.run(registry, format).await,
        }
    })
}
