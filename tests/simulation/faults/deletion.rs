//! Deletes topics at the end of a run, with an open transaction, and restores them. Sometimes a producer has created
//! the topic again, and a node is killed while its records are appended.

use std::rc::Rc;

use tokio::time::sleep;

use super::clients::admin;
use super::clients::client::{Client, Recorder};
use super::clients::records::IdempotentProducer;
use super::clients::transactions::{TransactionalProducer, VERSIONS};
use super::cluster::Cluster;
use super::commands::{begin, succeeds};
use super::history::{Outcome, Reading, Time, UndoneDeletion};
use super::inspection::{self, Topics};
use super::plan::{Partition, Topic, Workload};
use super::wire::partition_in;

pub async fn undo_deletions(cluster: &mut Cluster) -> Result<(), String> {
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

async fn undo_deletion(cluster: &mut Cluster, topic: Topic) -> Result<(), String> {
    // The records of these clients come after the inspection, so they have a history of their own.
    let (time_limit, recorder) = (
        &cluster.time_limit.clone(),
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
    let earlier_writes = recorder.history().writes.len();
    let restore = format!(
        "klamm topic restore {} --config retention.ms=-1",
        topic.name()
    );
    // Records that are only in the bucket are not appended.
    if cluster.plan.has_mistakes() && !cluster.plan.has(Workload::Tiering) {
        replace(cluster, &mut writer, topic, &format!("{restore} --replace")).await?;
    } else {
        succeeds(format!("{restore} {}", cluster.options())).await?;
    }

    for (earlier, restored) in before
        .into_iter()
        .zip(read_all(cluster, &mut operator, topic).await?)
    {
        let history = recorder.history();
        let mut acknowledged = earlier.committed;
        let mut appended = Vec::new();
        for (id, write) in history.writes.iter().enumerate() {
            let is_aborted = write
                .transaction
                .is_some_and(|n| history.transactions[n].outcome == Outcome::Aborted);
            if write.partition == restored.partition && !is_aborted {
                let records = if id < earlier_writes {
                    &mut acknowledged
                } else {
                    &mut appended
                };
                records.extend(write.offset.map(|offset| (offset, id)));
            }
        }
        let undone = UndoneDeletion {
            acknowledged,
            appended,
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

/// Creates the deleted topic again, and writes to it. The `restore` then meets an open transaction, or a killed node.
async fn replace(
    cluster: &mut Cluster,
    writer: &mut Client,
    topic: Topic,
    restore: &str,
) -> Result<(), String> {
    let (time_limit, name) = (cluster.time_limit.clone(), topic.name());
    let shape = format!(
        "--partitions 2 --replication-factor {} --if-not-exists",
        cluster.plan.replicas
    );
    let create = async || {
        succeeds(format!(
            "klamm topic create {name} {shape} {}",
            cluster.options()
        ))
        .await
    };
    time_limit
        .until("the topic is created again", create)
        .await?;
    for partition in topic.partitions().flat_map(|it| [it; 3]) {
        let mut producer = IdempotentProducer::new(partition);
        let write = async || {
            let result = producer.round(writer).await;
            writer.refreshing(result).await
        };
        time_limit.until("a record is written", write).await?;
    }
    let mut transactional = TransactionalProducer::new(
        writer.random.pick(&VERSIONS),
        topic.partitions().collect(),
        true,
    );
    if topic == Topic::Ledger {
        transactional
            .round(writer)
            .await
            .map_err(|it| it.to_string())?;
    }
    if topic == Topic::Ledger && writer.random.chance(2) {
        let recorder = writer.recorder.clone();
        let earlier = recorder.history().writes.len();
        let is_written = || {
            let history = recorder.history();
            topic.partitions().all(|it| {
                history.writes[earlier..]
                    .iter()
                    .any(|write| write.partition == it && write.offset.is_some())
            })
        };
        let transaction = async {
            transactional
                .round(writer)
                .await
                .map_err(|it| it.to_string())
        };
        let restoring = async {
            while !is_written() {
                sleep(Time::from_millis(5)).await;
            }
            succeeds(format!("{restore} {}", cluster.options())).await
        };
        return tokio::try_join!(transaction, restoring).map(drop);
    }
    let interrupted = begin(&format!("{restore} {}", cluster.options()));
    sleep(Time::from_millis(writer.random.below(150))).await;
    let victim = writer.random.below(cluster.machines.len() as u64) as usize;
    cluster.machines[victim].kill();
    sleep(Time::from_millis(writer.random.below(2000))).await;
    drop(interrupted);
    cluster.start_all().await?;
    let finish = async || match succeeds(format!("{restore} {}", cluster.options())).await {
        Err(error) if !error.contains("is restored already") => Err(error),
        _ => Ok(()),
    };
    time_limit.until("the restore ends", finish).await
}
