//! `klamm transaction fence`: fences producers as `Admin.fenceProducers` does.

use clap::Args;
use serde::Serialize;

use super::explain;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_base::ids::{ProducerEpoch, ProducerId};
use klamm_client::Client;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(
    after_help = "Requests of a running producer with this id are rejected afterwards: by the coordinator with PRODUCER_FENCED, by partitions with INVALID_PRODUCER_EPOCH.

Examples:
  klamm transaction fence payments-1
  klamm transaction fence payments-1 payments-2"
)]
pub struct Fence {
    /// Transactional ids of the producers to fence
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    /// Check that the ids exist; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Fenced {
    producer_id: ProducerId,
    /// The new epoch, which fences earlier ones. For a dry run, the current one.
    producer_epoch: ProducerEpoch,
}

impl Fence {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut outcomes = Vec::new();
        for id in &self.ids {
            outcomes.push(Outcome {
                name: id.clone(),
                result: fence(client, id, self.dry_run).await,
            });
        }
        let concluded = conclude(format, "transactional ids", outcomes, |id, _| {
            let verb = if self.dry_run {
                "Would fence"
            } else {
                "Fenced"
            };
            format!("{verb} the producer of {id}.")
        });
        match concluded {
            Err(CliError::Client(error)) if self.ids.len() == 1 => {
                Err(explain(client, &self.ids[0], error).await)
            }
            other => other,
        }
    }
}

/// Unknown ids are rejected, because fencing one would create it.
async fn fence(client: &Client, id: &str, dry_run: bool) -> Result<Fenced, ClientError> {
    let current = client.describe_transaction(id).await?;
    let (producer_id, producer_epoch) = if dry_run {
        (current.producer_id, current.producer_epoch)
    } else {
        client.fence_producer(id).await?
    };
    Ok(Fenced {
        producer_id,
        producer_epoch,
    })
}
