//! `klamm transaction`: the functions of `kafka-transactions.sh`.

mod abort;
mod describe;
mod fence;
mod find_hanging;
mod list;
mod producers;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::{CliError, Result};
use super::output::Format;
use super::runtime;
use klamm_base::ErrorCode;
use klamm_base::nearest::nearest;
use klamm_client::Client;
use klamm_client::transactions::TransactionFilter;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm transaction list --state ongoing
  klamm transaction describe payments-1
  klamm transaction find-hanging
  klamm transaction abort orders:0 --start-offset 1234")]
pub struct TransactionArgs {
    #[command(subcommand)]
    command: TransactionCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum TransactionCommand {
    /// List transactional ids
    List(list::List),
    /// Show the state of transactional ids
    Describe(describe::Describe),
    /// Show the active producers of partitions
    Producers(producers::Producers),
    /// Find transactions that will not end by themselves
    FindHanging(find_hanging::FindHanging),
    /// Abort a hanging transaction in a partition
    Abort(abort::Abort),
    /// Abort the open transaction of a transactional id and fence its producer
    Fence(fence::Fence),
}

pub fn run(args: TransactionArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            TransactionCommand::List(command) => command.run(client, format).await,
            TransactionCommand::Describe(command) => command.run(client, format).await,
            TransactionCommand::Producers(command) => command.run(client, format).await,
            TransactionCommand::FindHanging(command) => command.run(client, format).await,
            TransactionCommand::Abort(command) => command.run(client, format).await,
            TransactionCommand::Fence(command) => command.run(client, format).await,
        }
    })
}

/// Suggests a similar id if the error is that the id does not exist.
async fn explain(client: &Client, id: &str, error: ClientError) -> CliError {
    if error.code() != Some(ErrorCode::TransactionalIdNotFound) {
        return error.into();
    }
    let message = format!("transactional id {id:?} does not exist");
    let known = client
        .list_transactions(&TransactionFilter::default())
        .await
        .unwrap_or_default();
    match nearest(id, known.iter().map(|it| it.transactional_id.as_str())) {
        Some(nearest) => CliError::failed_with_tip(message, format!("did you mean {nearest:?}?")),
        None => CliError::failed_with_tip(message, "'klamm transaction list' shows all ids"),
    }
}
