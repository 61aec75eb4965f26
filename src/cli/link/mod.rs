//! `klamm link`: copies topics and groups from another cluster, at the same offsets.

mod losses;
mod promote;
mod requests;
mod settings;
mod status;
mod verify;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;

#[derive(Args)]
#[command(
    after_help = "A link copies topics from a source, which is Kafka or another klamm cluster. The copies are called mirrors. They have the same offsets, and are read-only until they are promoted. These commands connect to the destination cluster.

Examples:
  klamm link create old --from old.example:9092 --topics '.*'
  klamm link status old
  klamm link status old --group billing    # can this group migrate now?
  klamm link verify old
  klamm link promote old"
)]
pub struct LinkArgs {
    #[command(subcommand)]
    command: LinkCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum LinkCommand {
    /// Create a link, and start copying from another cluster
    Create(settings::Create),
    /// List the links
    List(status::List),
    /// Show the lag and the problems of a link, or whether a group can migrate
    Status(status::Status),
    /// Change, pause or resume a link
    Alter(settings::Alter),
    /// Check that the mirrors have the records of the source
    Verify(verify::Verify),
    /// Copy mirrors again, and keep the offsets of their groups
    Recopy(settings::Recopy),
    /// Turn mirrors into ordinary topics
    Promote(promote::Promote),
    /// Delete a link whose topics are promoted or deleted
    Delete(settings::Delete),
}

pub fn run(args: LinkArgs) -> Result {
    let client = args.connect.client();
    let (client, format) = (&*client, args.format);
    match args.command {
        LinkCommand::Create(command) => runtime::run(command.run(client, format)),
        LinkCommand::List(command) => runtime::run(command.run(client, format)),
        LinkCommand::Status(command) => runtime::run(command.run(client, format)),
        LinkCommand::Alter(command) => runtime::run(command.run(client, format)),
        LinkCommand::Verify(command) => runtime::run(command.run(client, format)),
        LinkCommand::Recopy(command) => runtime::run(command.run(client, format)),
        LinkCommand::Promote(command) => runtime::run_to_the_end(command.run(client, format)),
        LinkCommand::Delete(command) => runtime::run(command.run(client, format)),
    }
}
