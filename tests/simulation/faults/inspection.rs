//! The end of a run: makes each replica the leader in turn, and adds its answers to the history.

use std::net::SocketAddr;

use super::clients::application;
use super::clients::client::{Client, EARLIEST, Isolation, LATEST};
use super::clients::groups::{GROUP, LATE_SHARE_GROUP, MOVING_GROUP, SHARE_GROUP, ShareMember};
use super::clients::jobs;
use super::clients::{admin, transactions};
use super::history::{Reading, RecordId, Register};
use super::judge::unread::job_without_letter;
use super::plan::{Partition, Plan, Topic, Workload};
use super::timeouts::Timeout;
use super::wire::{Attempt, Failure, partition_in};
use klamm_base::ids::{BrokerId, Offset};

/// Small fetches begin and end inside transactions, which tests the transaction index. A batch has
/// about 200 bytes.
const SMALL_FETCH: u64 = 500;
/// For readers that do not depend on that index.
const LARGER_FETCH: u64 = 3000;
const DOWNLOAD_MS: i32 = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Topics<'a> {
    Ordinary,
    /// They reject changes, and no client has used their cluster.
    Mirrors {
        stopped: &'a [Partition],
    },
}

/// The clients must have stopped.
pub async fn end_transactions(
    plan: &Plan,
    client: &mut Client,
    time_limit: &Timeout,
) -> Result<(), String> {
    if plan.has(Workload::Transactions) {
        for id in transactions::VERSIONS.map(transactions::id_of) {
            let end = async || {
                let ended = client.init_producer(Some(id)).await;
                client.refreshing(ended).await
            };
            time_limit.until("transactions end", end).await?;
        }
    }
    Ok(())
}

/// The clients must have stopped. Fails if the cluster does not answer.
pub async fn inspect(
    plan: &Plan,
    client: &mut Client,
    time_limit: &Timeout,
    nodes: &[(BrokerId, SocketAddr)],
    topics: Topics<'_>,
) -> Result<(), String> {
    if topics == Topics::Ordinary {
        end_transactions(plan, client, time_limit).await?;
    }
    client.recorder.history().finished = client.recorder.now();
    for &(id, address) in nodes {
        tracing::info!("reading from node {id}");
        let answer = async || read_node(plan, client, id, address, topics).await;
        time_limit
            .for_leads()
            .until(format!("node {id} answers"), answer)
            .await?;
    }
    if plan.has(Workload::ShareGroup) {
        drain(SHARE_GROUP, plan, client, time_limit).await?;
        if plan.has(Workload::Jobs) {
            let count = async || {
                let counted = jobs::take_account(client).await;
                client.refreshing(counted).await
            };
            time_limit.until("the jobs are counted", count).await?;
            if plan.has_dead_letters() {
                await_dead_letters(plan, client, time_limit).await?;
            }
        }
        if plan.has(Workload::Tiering) {
            client.recorder.history().delivered.clear();
            drain(LATE_SHARE_GROUP, plan, client, time_limit).await?;
        }
    }
    Ok(())
}

async fn await_dead_letters(
    plan: &Plan,
    client: &mut Client,
    time_limit: &Timeout,
) -> Result<(), String> {
    let read = async || {
        jobs::read_dead_letters(client).await?;
        match job_without_letter(plan, &client.recorder.history()) {
            Some(offset) => Err(Failure::Other(format!("not the one at {offset}"))),
            None => Ok(()),
        }
    };
    let expected = "each rejected job has a dead letter";
    time_limit.until(expected, read).await
}

async fn drain(
    group: &'static str,
    plan: &Plan,
    client: &mut Client,
    time_limit: &Timeout,
) -> Result<(), String> {
    /// Some rounds only acknowledge.
    const ROUNDS: usize = 4;
    let mut member = ShareMember::of(group, plan);
    let deadline = time_limit.deadline();
    let drain = async || loop {
        let before = client.recorder.history().delivered.len();
        for _ in 0..ROUNDS {
            let fetched = member.round(client).await;
            client.refreshing(fetched).await?;
        }
        let history = client.recorder.history();
        let queues = history.readings.iter();
        let queues = queues.filter(|reading| reading.partition.0 == Topic::Queue);
        let mut records = queues.flat_map(|reading| &reading.committed);
        match records.find(|(offset, id)| history.awaits_delivery(*offset, *id)) {
            None => return Ok(()),
            // A fetch has at most one job of each key, so pauses between them would use up the time.
            Some(_) if history.delivered.len() > before && time_limit.now() < deadline => {}
            Some((offset, _)) => return Err(Failure::Other(format!("not the one at {offset}"))),
        }
    };
    let expected = format!("the share group {group} gets all records");
    time_limit.until(expected, drain).await
}

/// Continues with the partitions that an earlier attempt has not read.
async fn read_node(
    plan: &Plan,
    client: &mut Client,
    node: BrokerId,
    address: SocketAddr,
    topics: Topics<'_>,
) -> Attempt<()> {
    let topic = match plan.has(Workload::Compaction) {
        true => Topic::Compacted,
        false => Topic::Plain,
    };
    if topics == Topics::Ordinary {
        admin::keep_tombstones(client, topic, address).await?;
    }
    let metadata = admin::lead(client, node, address).await?;
    client.wire.view.metadata.replace(metadata.clone());
    client.wire.forget_coordinators();
    for partition in plan.topics().into_iter().flat_map(Topic::partitions) {
        let Some(state) = partition_in(&metadata, partition) else {
            return Err(Failure::Other(format!("{partition} does not exist")));
        };
        let is_same = |it: &Reading| it.node == node && it.partition == partition;
        let is_read = client.recorder.history().readings.iter().any(is_same);
        if state.leader_id == node && !is_read {
            let reading = read(client, node, partition, topics).await;
            let reading = reading.map_err(|it| Failure::Other(format!("{partition}: {it}")))?;
            client.recorder.history().readings.push(reading);
        }
    }
    let register = Register::MovedOffset;
    let has_moved = (client.recorder.history().updates.iter()).any(|it| it.register == register);
    if has_moved {
        client.look_up_offset(MOVING_GROUP, register).await?;
    }
    if topics != Topics::Ordinary {
        return Ok(());
    }
    if plan.has(Workload::Application) {
        let register = Register::ProcessedOffset;
        client
            .look_up_offset(application::group_of(plan), register)
            .await?;
    }
    if plan.has(Workload::Settings) {
        admin::look_up_setting(client, address).await?;
    }
    if plan.has(Workload::Group) {
        let register = Register::CommittedOffset;
        client.look_up_offset(GROUP, register).await?;
    }
    if plan.has(Workload::Transactions) {
        for version in transactions::VERSIONS {
            let register = Register::TransactionalOffset(version);
            let group = transactions::id_of(version);
            client.look_up_offset(group, register).await?;
        }
    }
    Ok(())
}

pub async fn read(
    client: &mut Client,
    node: BrokerId,
    partition: Partition,
    topics: Topics<'_>,
) -> Attempt<Reading> {
    let (asked, isolation) = (client.recorder.now(), Isolation::Uncommitted);
    let start = client.list_offset(partition, isolation, EARLIEST).await?;
    let end = client.list_offset(partition, isolation, LATEST).await?;
    if partition.0 == Topic::Trimmed {
        client.record_lookup(Register::LogStartOffset, asked, start);
    }
    let stable = client.list_offset(partition, Isolation::Committed, LATEST);
    let stable = stable.await?;
    // A mirror may have stopped inside a transaction.
    let is_stopped = matches!(topics, Topics::Mirrors { stopped } if stopped.contains(&partition));
    if stable < end && !is_stopped {
        return Err(Failure::Other(format!("a transaction hangs at {stable}")));
    }
    Ok(Reading {
        partition,
        node,
        start,
        end,
        uncommitted: fetch_all(client, partition, isolation, start, end).await?,
        committed: fetch_all(
            client,
            partition,
            Isolation::Committed,
            start,
            stable.clamp(start, end),
        )
        .await?,
    })
}

async fn fetch_all(
    client: &mut Client,
    partition: Partition,
    isolation: Isolation,
    mut position: Offset,
    end: Offset,
) -> Attempt<Vec<(Offset, RecordId)>> {
    let largest = match (partition.0, isolation) {
        (Topic::Ledger | Topic::Compacted, Isolation::Committed) => SMALL_FETCH,
        _ => LARGER_FETCH,
    };
    // A long log would need thousands of fetches.
    let largest = largest * (1 + (end - position) as u64 / 500);
    let mut records = Vec::new();
    client.max_wait_ms = DOWNLOAD_MS;
    while position < end {
        let (before, max_bytes) = (position, 1 + client.random.below(largest) as i32);
        let fetching = client.fetch(partition, isolation, &mut position, max_bytes);
        records.extend(fetching.await?.records);
        if position == before {
            let what = format!("a fetch at {position} is empty, but the log ends at {end}");
            return Err(Failure::Other(what));
        }
    }
    Ok(records)
}
