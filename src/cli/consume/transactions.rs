//! Tells the user that the output ends before an open transaction.

use crate::output::note;
use klamm_base::ids::TopicPartition;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::offsets::IsolationLevel;
use klamm_client::words::plural;
use klamm_network::connection::ClientError;

/// For a command that reads the committed records of these partitions up to their current ends. `or_else` continues
/// the advice.
pub async fn warn_of_open(
    client: &Client,
    partitions: &[TopicPartition],
    effect: &str,
) -> Result<(), ClientError> {
    // In this order, records that arrive in between do not look like a transaction.
    let all = bounds(client, partitions, IsolationLevel::ReadUncommitted).await?;
    let stable = bounds(client, partitions, IsolationLevel::ReadCommitted).await?;
    let mut held = stable
        .iter()
        .filter(|(partition, it)| all.get(partition).is_some_and(|all| it.latest < all.latest));
    if let Some((partition, Bounds { latest, .. })) = held.next() {
        let others = match held.count() {
            0 => String::new(),
            count => format!(", and in {}", plural(count as i64, "other partition")),
        };
        note(format!(
            "warning: a transaction is open in {partition} since offset {latest}{others}, {effect}"
        ));
    }
    Ok(())
}

pub const LEFT_OUT: &str = "so later records are left out; run the command again when it has ended";
