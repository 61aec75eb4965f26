//! Gives new nodes their share of the partitions, once the cluster has been steady for
//! `auto.balance.delay.ms`. Only the node of the active controller acts. It plans outside the
//! controller's thread, where a long plan would delay heartbeats.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kafka_protocol::messages::DescribeLogDirsRequest;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::Broker;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_base::planner::room_of;
use klamm_base::tasks::blocking;
use klamm_base::time::millis;
use klamm_controller::balance::share_requests;
use klamm_protocol::peer::Purpose;

/// Pause while other moves are under way.
const INTERVAL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Longest wait for the sizes of a node.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of nodes that are asked at the same time.
const AT_ONCE: usize = 8;
/// The first version of DescribeLogDirs with the free space.
const WITH_SPACE: i16 = 4;

/// What must not change during the delay.
#[derive(PartialEq)]
struct Steady {
    claim_epoch: i32,
    broker_epochs: Vec<i64>,
    delay: Duration,
}

/// The sizes of a node's replicas, and its room for more.
struct Usage {
    sizes: Vec<(TopicPartition, u64)>,
    room: u64,
}

pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let broker = &broker;
    let balancing = async {
        loop {
            let is_steady = |image: &MetadataImage| steady(broker, image).is_some();
            let image = broker.metadata.wait_until(is_steady).await;
            let since = steady(broker, &image);
            drop(image);
            let Some(delay) = since.as_ref().map(|it| it.delay) else {
                continue;
            };
            tokio::select! {
                biased;
                _ = broker.metadata.wait_until(|image| steady(broker, image) != since) => {}
                () = share_after(broker, delay) => {}
            }
        }
    };
    stop.run_until_cancelled(balancing).await;
}

/// `None` unless this node must give new nodes their share, and all nodes run without maintenance.
fn steady(broker: &Broker, image: &MetadataImage) -> Option<Steady> {
    let (state, config) = (image.balance().state(), broker.config());
    let is_wanted = !state.newcomers.is_empty()
        && config.balance.is_automatic()
        && image.controller_id() == broker.id;
    let holders = || image.staying_brokers();
    (is_wanted && state.drained.is_empty() && holders().all(|it| it.is_active())).then(|| Steady {
        claim_epoch: image.claim_epoch(),
        broker_epochs: holders().map(|it| it.epoch).collect(),
        delay: millis(config.balance.auto_balance_delay_ms),
    })
}

async fn share_after(broker: &Arc<Broker>, delay: Duration) {
    sleep(delay).await;
    loop {
        while has_moves(&broker.metadata.image()) {
            sleep(INTERVAL).await;
        }
        match share(broker).await {
            Ok(()) => return broker.catch_up().await,
            Err(error) => warn!(%error, "cannot give new nodes their share; retrying"),
        }
        sleep(RETRY_AFTER).await;
    }
}

fn has_moves(image: &MetadataImage) -> bool {
    let mut partitions = image.topics().iter_by_id().flat_map(|it| &it.partitions);
    !image.balance().moves().is_empty() || partitions.any(|it| it.is_reassigning())
}

async fn share(broker: &Arc<Broker>) -> Result<(), String> {
    let image = Arc::clone(&broker.metadata.image());
    let ids: Vec<BrokerId> = image.staying_brokers().map(|it| it.id).collect();
    let mut answers = stream::iter(ids)
        .map(|id| async move { (id, timeout(TIMEOUT, usage(broker, id)).await) })
        .buffer_unordered(AT_ONCE);
    let (mut sizes, mut rooms) = (HashMap::new(), BTreeMap::new());
    while let Some((id, answer)) = answers.next().await {
        let usage = answer.ok().flatten();
        let usage = usage.ok_or_else(|| format!("node {id} does not report its disk space"))?;
        for (partition, size) in usage.sizes {
            let largest: &mut u64 = sizes.entry(partition).or_default();
            *largest = size.max(*largest);
        }
        if usage.room == 0 && image.balance().state().newcomers.contains(&id) {
            warn!(
                node = id,
                "a new node gets no share, because its disk is nearly full"
            );
        }
        rooms.insert(id, usage.room);
    }
    let nodes = image.balance().state().newcomers.clone();
    let planning = blocking(move || share_requests(&image, &sizes, &rooms));
    let requests = planning.await;
    let moves: usize = requests.iter().map(|it| it.moves.len()).sum();
    info!(
        ?nodes,
        moves, "giving new nodes their share of the partitions"
    );
    for request in requests {
        let answer = broker.controller.balance(request).await;
        answer.map_err(|error| error.to_string())?;
    }
    Ok(())
}

async fn usage(broker: &Arc<Broker>, id: BrokerId) -> Option<Usage> {
    if id == broker.id {
        let broker = broker.clone();
        return Some(blocking(move || own_usage(&broker)).await);
    }
    // A slow disk must not delay forwarded requests, so this uses the connection of repairs.
    let connection = broker.peers.connection(id, Purpose::Repair).await.ok()?;
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response = connection.send_version(&request, WITH_SPACE).await.ok()?;
    let online = || response.results.iter().filter(|dir| dir.error_code == 0);
    let sizes = online().flat_map(|dir| &dir.topics).flat_map(|topic| {
        let name: Arc<str> = topic.name.as_str().into();
        topic.partitions.iter().map(move |it| {
            let partition = TopicPartition::new(name.clone(), it.partition_index);
            (partition, it.partition_size.max(0) as u64)
        })
    });
    (response.error_code == 0).then(|| Usage {
        sizes: sizes.collect(),
        room: room_of(online().map(|dir| (dir.total_bytes, dir.usable_bytes))),
    })
}

fn own_usage(broker: &Broker) -> Usage {
    let logs = &broker.replicas.logs;
    let online = logs.directories().filter(|dir| dir.offline().is_none());
    let spaces = online.filter_map(|dir| dir.disk().space(dir.path()).ok());
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let sizes = logs.logs().into_iter();
    Usage {
        sizes: sizes
            .map(|log| (log.partition().clone(), log.size()))
            .collect(),
        room: room_of(spaces.map(|space| (bytes(space.total), bytes(space.free)))),
    }
}
