//! `klamm topic`: the topics of a cluster.

mod add_partitions;
mod alter;
mod copy;
mod create;
mod delete;
mod delete_records;
mod describe;
mod erase;
mod list;
mod offsets;
mod on_disk;
mod reassign;
mod replicate;
mod restore;
mod trash;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Result;
use super::output::Format;
use super::runtime;
use klamm_client::topics::OwnTopics;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm topic create orders --partitions 6
  klamm topic list
  klamm topic describe orders
  klamm topic offsets orders --time '2h ago'
  klamm topic delete orders")]
pub struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum TopicCommand {
    /// List topics
    List(list::List),
    /// Create topics
    Create(create::Create),
    /// Show topics: their partitions, leaders, replicas and configuration
    Describe(describe::Describe),
    /// Change the configuration of a topic or its number of partitions
    Alter(alter::Alter),
    /// Delete topics and all their records; they stay in the trash for a day
    Delete(delete::Delete),
    /// Like 'klamm topic alter --partitions', with the number of partitions to add
    #[command(hide = true)]
    AddPartitions(add_partitions::AddPartitions),
    /// Change the replication factor of topics
    Replicate(replicate::Replicate),
    /// Reassign partitions to other nodes, or list or cancel reassignments
    Reassign(reassign::Reassign),
    /// Show the first and last offsets of partitions, or the offset at a time
    Offsets(offsets::Offsets),
    /// Copy the records of a topic to another one, in this cluster or another
    Copy(Box<copy::Copy>),
    /// Delete the oldest records of partitions, up to an offset
    DeleteRecords(delete_records::DeleteRecords),
    /// Undo the deletion of a topic or of records, or bring back an earlier state from the backup
    Restore(restore::Restore),
    /// Erase all values of a key in a compacted topic from every disk
    Erase(erase::Erase),
}

pub fn run(args: TopicArgs) -> Result {
    if let TopicCommand::Copy(command) = args.command {
        return runtime::run_to_the_end(command.run(&args.connect, args.format));
    }
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            TopicCommand::List(command) => command.run(client, format).await,
            TopicCommand::Create(command) => command.run(client, format).await,
            TopicCommand::Describe(command) => command.run(client, format).await,
            TopicCommand::Alter(command) => command.run(client, format).await,
            TopicCommand::Delete(command) => command.run(client, format).await,
            TopicCommand::AddPartitions(command) => command.run(client, format).await,
            TopicCommand::Replicate(command) => command.run(client, format).await,
            TopicCommand::Reassign(command) => command.run(client, format).await,
            TopicCommand::Offsets(command) => command.run(client, format).await,
            TopicCommand::Copy(_) => unreachable!("it has been run"),
            TopicCommand::DeleteRecords(command) => command.run(client, format).await,
            TopicCommand::Restore(command) => command.run(client, format).await,
            TopicCommand::Erase(command) => command.run(&args.connect, format).await,
        }
    })
}

fn own_topics(force: bool) -> OwnTopics {
    if force {
        OwnTopics::Force
    } else {
        OwnTopics::Protect
    }
}
