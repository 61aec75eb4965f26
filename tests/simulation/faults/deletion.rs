//! Deletes topics at the end of a run, with records that have no backup yet and an open transaction, and restores
//! them.

use std::rc::Rc;

use tokio::time::sleep;

use super::clients::admin;
use super::clients::client::{Client, Recorder};
use super::clients::records::IdempotentProducer;
use super::clients::transactions::{TransactionalProducer, VERSIONS};
use super::cluster::Cluster;
use super::commands::succeeds;
use super::history::{Outcome, Reading, Time, UndoneDeletion};
use super::inspection::{self, Topics};
use super::plan::{Partition, Topic};
use super::wire::partition_in;

pub async fn undo_deletions(cluster: &Cluster) -> Result<(), String> {
    // With the short delay of the run, a topic could expire before its restore begins.
    let options = cluster.options();
    let keep = async || {
        let change = "--broker-defaults --add-config remote.log.delete.delay.ms=1h";
        succeeds(format!("klamm config alter {change} {options}")).await
    };
    cluster
        .time_limit
        .until("the delay is raised", keep)
        .await?;
    // The transactions also commit offsets of the plain topic.
    for topic in [Topic::Ledger, Topic::Plain] {
        if cluster.plan.topics().contains(&topic) {
            let undone = undo_deletion(cluster, topic).await;
            undone.map_err(|why| format!("the deletion of {}: {why}", topic.name()))?;
        }
    }
    Ok(())
}

async fn read_all(
    cluster: &Cluster,
    client: &mut Client,
    topic: Topic,
) -> Result<Vec<Reading>, String> {
    let mut readings = Vec::new();
    for partition in topic.partitions() {
        let read = async || {
            client.wire.refresh().await;
            let leader = partition_in(&client.wire.view.metadata.borrow(), partition)
                .map_or(-1, |it| it.leader_id.0);
            inspection::read(client, leader, partition, Topics::Ordinary).await
        };
        readings.push(
            cluster
                .time_limit
                .until(format!("{partition} is read"), read)
                .await?,
        );
    }
    Ok(readings)
}

async fn undo_deletion(cluster: &Cluster, topic: Topic) -> Result<(), String> {
    // The records of these clients come after the inspection, so they have a history of their own.
    let (time_limit, recorder) = (
        &cluster.time_limit,
        Rc::new(Recorder::new(&cluster.time_limit)),
    );
    let seed = cluster.operator.recorder.history().writes.len() as u64;
    let [mut operator, mut writer] =
        [(); 2].map(|()| Client::new(&cluster.operator.wire.view, &recorder, seed));
    let partitions: Vec<Partition> = topic.partitions().collect();
    let before = read_all(cluster, &mut operator, topic).await?;
    for partition in &partitions {
        let mut producer = IdempotentProducer::new(*partition);
        let write = async || producer.round(&mut writer).await;
        time_limit.until("a record is written", write).await?;
    }
    let version = VERSIONS[seed as usize % VERSIONS.len()];
    let mut producer = TransactionalProducer::new(version, partitions.clone(), true);
    let transaction = async {
        if topic == Topic::Ledger {
            producer
                .round(&mut writer)
                .await
                .map_err(|it| it.to_string())?;
        }
        Ok::<(), String>(())
    };
    let has_written = |partition: &Partition| {
        let history = recorder.history();
        let mut writes = history.writes.iter();
        writes
            .any(|it| it.partition == *partition && it.transaction.is_some() && it.offset.is_some())
    };
    let deletion = async {
        while topic == Topic::Ledger && !partitions.iter().all(has_written) {
            sleep(Time::from_millis(5)).await;
        }
        let nodes = cluster.nodes();
        let delete = async || admin::delete_topic(&mut operator, topic, &nodes).await;
        time_limit.until("the topic is deleted", delete).await
    };
    tokio::try_join!(transaction, deletion)?;
    succeeds(format!(
        "klamm topic restore {} --config retention.ms=-1 {}",
        topic.name(),
        cluster.options()
    ))
    .await?;

    for (earlier, restored) in before
        .into_iter()
        .zip(read_all(cluster, &mut operator, topic).await?)
    {
        let history = recorder.history();
        let mut acknowledged = earlier.committed;
        for (id, write) in history.writes.iter().enumerate() {
            let is_aborted = write
                .transaction
                .is_some_and(|n| history.transactions[n].outcome == Outcome::Aborted);
            if write.partition == restored.partition && !is_aborted {
                acknowledged.extend(write.offset.map(|offset| (offset, id)));
            }
        }
        let undone = UndoneDeletion {
            acknowledged,
            restored,
        };
        cluster
            .operator
            .recorder
            .history()
            .undone_deletions
            .push(undone);
    }
    Ok(())
}
