//! `klamm cluster brokers`.

use clap::Args;
use serde::Serialize;

use crate::error::Result;
use crate::output::{Format, Table, note, or_dash};
use klamm_base::ids::BrokerId;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::metadata::{Broker, ClusterMetadata};

#[derive(Args)]
#[command(after_help = "Examples:
  klamm cluster brokers")]
pub struct Brokers {}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Row {
    id: BrokerId,
    host: String,
    port: u16,
    rack: Option<String>,
    /// The active controller.
    controller: bool,
    /// Registered, but not serving clients.
    fenced: bool,
    /// Leads only partitions that no other node can lead.
    drained: bool,
    /// Takes no new replicas, and its replicas move to other nodes.
    leaving: bool,
    leads: usize,
    replicas: usize,
    /// Replicas that are not in sync.
    out_of_sync: usize,
}

impl Brokers {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut metadata = client.metadata(Topics::All, false).await?;
        let registered = client.registered_brokers().await?;
        metadata.controller = active_controller(client, &metadata).await;
        let mut rows: Vec<Row> = metadata
            .brokers
            .keys()
            .map(|id| row(&metadata, *id))
            .collect();
        let registered = registered.into_iter();
        let hidden = registered.filter(|(id, _)| !metadata.brokers.contains_key(id));
        rows.extend(hidden.map(|(id, hidden)| fenced(&metadata, id, hidden.broker)));
        rows.sort_by_key(|row| row.id);
        let drained = client.drained_nodes().await;
        let leaving = client.leaving_nodes().await;
        for row in &mut rows {
            row.drained = drained.contains(&row.id);
            row.leaving = leaving.contains(&row.id);
        }
        format.print(&rows, || table(&rows))
    }
}

/// The active controller. Prints a note if it is unknown, because the other facts are still useful.
pub async fn active_controller(client: &Client, metadata: &ClusterMetadata) -> Option<BrokerId> {
    let found = client.active_controller().await;
    match &found {
        Ok(Some(_)) => {}
        Ok(None) => note("No controller is active."),
        // The only broker is the right answer, and needs no right.
        Err(_) if metadata.brokers.len() == 1 => return metadata.controller,
        Err(error) => note(format!("The active controller is unknown: {error}")),
    }
    found.ok().flatten()
}

fn row(metadata: &ClusterMetadata, id: BrokerId) -> Row {
    let broker = &metadata.brokers[&id];
    let partitions = || metadata.topics.values().flat_map(|topic| &topic.partitions);
    Row {
        id,
        host: broker.address.host.clone(),
        port: broker.address.port,
        rack: broker.rack.clone(),
        controller: metadata.controller == Some(id),
        fenced: false,
        drained: false,
        leaving: false,
        leads: partitions().filter(|p| p.leader == Some(id)).count(),
        replicas: partitions().filter(|p| p.replicas.contains(&id)).count(),
        out_of_sync: partitions()
            .filter(|p| p.replicas.contains(&id) && !p.isr.contains(&id))
            .count(),
    }
}

/// The row of a fenced broker, which Metadata omits.
fn fenced(metadata: &ClusterMetadata, id: BrokerId, broker: Broker) -> Row {
    let partitions = metadata.topics.values().flat_map(|topic| &topic.partitions);
    let replicas = partitions.filter(|p| p.replicas.contains(&id)).count();
    Row {
        id,
        host: broker.address.host,
        port: broker.address.port,
        rack: broker.rack,
        controller: false,
        fenced: true,
        drained: false,
        leaving: false,
        leads: 0,
        replicas,
        out_of_sync: replicas,
    }
}

fn table(rows: &[Row]) -> String {
    let mut table = Table::new(&[
        ">ID",
        "HOST",
        ">PORT",
        "RACK",
        ">LEADS",
        ">REPLICAS",
        ">OUT-OF-SYNC",
        "STATE",
    ]);
    for row in rows {
        let state = match (row.fenced, row.controller) {
            (true, _) => "fenced",
            (_, true) => "controller",
            _ => "ok",
        };
        let drained = if row.drained { ",drained" } else { "" };
        let leaving = if row.leaving { ",leaving" } else { "" };
        table.row([
            row.id.to_string(),
            row.host.clone(),
            row.port.to_string(),
            or_dash(row.rack.as_ref()),
            row.leads.to_string(),
            row.replicas.to_string(),
            row.out_of_sync.to_string(),
            format!("{state}{drained}{leaving}"),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_client::metadata::{Partition, Topic};
    use klamm_network::connection::Address;

    #[test]
    fn brokers_list_led_and_hosted_partitions() {
        let mut metadata = ClusterMetadata {
            controller: Some(2),
            ..Default::default()
        };
        for id in [1, 2] {
            metadata.brokers.insert(
                id,
                Broker {
                    address: Address::new("b", 9092),
                    rack: None,
                },
            );
        }
        let partition = |leader, isr: &[i32]| Partition {
            leader,
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            ..Default::default()
        };
        let partitions = vec![
            partition(Some(1), &[1, 2]),
            partition(Some(1), &[1]),
            partition(None, &[]),
        ];
        metadata.topics.insert(
            "t".into(),
            Topic {
                name: "t".into(),
                partitions,
                ..Default::default()
            },
        );
        let counts = |id| {
            (
                row(&metadata, id).leads,
                row(&metadata, id).replicas,
                row(&metadata, id).out_of_sync,
            )
        };
        assert_eq!((counts(1), counts(2)), ((2, 3, 1), (0, 3, 2)));
        assert!(row(&metadata, 2).controller && !row(&metadata, 1).controller);
    }
}
