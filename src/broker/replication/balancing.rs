//! Plans the moves that follow when a cluster grows. Topics get their missing replicas at once. New nodes get their
//! share of the partitions when the cluster has been steady for `auto.balance.delay.ms`.
//!
//! Only the node of the active controller acts. It plans outside the controller's thread, where a long plan would
//! delay heartbeats.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use futures_util::{StreamExt, stream};
use kafka_protocol::messages::DescribeLogDirsRequest;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::Broker;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_base::planner::Room;
use klamm_base::tasks::blocking;
use klamm_base::time::millis;
use klamm_controller::balance::{Growth, share_requests};
use klamm_protocol::balance::BalanceRequest;
use klamm_protocol::peer::Purpose;

/// Pause while other moves are under way.
const INTERVAL: Duration = Duration::from_millis(500);
/// Least pause between two searches for missing replicas. Each one visits all topics.
const SEARCH_INTERVAL: Duration = Duration::from_millis(20);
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
    room: Room,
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
    stop.run_until_cancelled(join(balancing, keep_growing(broker)))
        .await;
}

async fn keep_growing(broker: &Arc<Broker>) {
    let (mut searched, mut pause) = (None, SEARCH_INTERVAL);
    loop {
        let is_new = |image: &MetadataImage| {
            image.controller_id() == broker.id && searched != Some(image.offset())
        };
        let image = broker.metadata.wait_until(is_new).await;
        if Growth::new(&image, &broker.effective.settings(), &broker.config()).is_due() {
            if let Err(error) = grow(broker, image).await {
                warn!(%error, "cannot add replicas to existing topics; retrying");
            }
            // Disk space may become free without a change of the metadata.
            (searched, pause) = (None, RETRY_AFTER.min(pause * 2));
        } else {
            (searched, pause) = (Some(image.offset()), SEARCH_INTERVAL);
            drop(image);
        }
        sleep(pause).await;
    }
}

/// A node that does not report its disk space gets no replicas, and does not hold up the others.
async fn grow(broker: &Arc<Broker>, image: Arc<MetadataImage>) -> Result<(), String> {
    let active = image.staying_brokers().filter(|it| it.is_active());
    let ids: Vec<BrokerId> = active.map(|it| it.id).collect();
    let (sizes, rooms) = measure(broker, ids).await;
    let planner = broker.clone();
    let planning = blocking(move || {
        let (settings, config) = (planner.effective.settings(), planner.config());
        Growth::new(&image, &settings, &config).requests(&sizes, rooms)
    });
    send(broker, planning.await).await?;
    broker.catch_up().await;
    Ok(())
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
            Err(error) => warn!(%error, "cannot reassign partitions to new nodes; retrying"),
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
    let (sizes, measured) = measure(broker, ids.clone()).await;
    let mut rooms = BTreeMap::new();
    for id in ids {
        let room = measured.get(&id);
        let room = room.ok_or_else(|| format!("node {id} does not report its disk space"))?;
        if room.optional == 0 && image.balance().state().newcomers.contains(&id) {
            warn!(
                node = id,
                "no partitions are reassigned to a new node, because its disk is nearly full"
            );
        }
        rooms.insert(id, room.optional);
    }
    let nodes = image.balance().state().newcomers.clone();
    let planning = blocking(move || share_requests(&image, &sizes, &rooms));
    let requests = planning.await;
    let moves: usize = requests.iter().map(|it| it.moves.len()).sum();
    info!(?nodes, moves, "reassigning partitions to new nodes");
    send(broker, requests).await
}

async fn send(broker: &Broker, requests: Vec<BalanceRequest>) -> Result<(), String> {
    for request in requests {
        let answer = broker.controller.balance(request).await;
        answer.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// The size of each partition's largest replica, and the rooms of those nodes that answer.
async fn measure(
    broker: &Arc<Broker>,
    ids: Vec<BrokerId>,
) -> (HashMap<TopicPartition, u64>, BTreeMap<BrokerId, Room>) {
    let mut answers = stream::iter(ids)
        .map(|id| async move { (id, timeout(TIMEOUT, usage(broker, id)).await) })
        .buffer_unordered(AT_ONCE);
    let (mut sizes, mut rooms) = (HashMap::new(), BTreeMap::new());
    while let Some((id, answer)) = answers.next().await {
        let Ok(Some(usage)) = answer else {
            continue;
        };
        for (partition, size) in usage.sizes {
            let largest: &mut u64 = sizes.entry(partition).or_default();
            *largest = size.max(*largest);
        }
        rooms.insert(id, usage.room);
    }
    (sizes, rooms)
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
        room: Room::of(
            online()
                .map(|dir| (dir.total_bytes, dir.usable_bytes))
                .collect(),
        ),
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
        room: Room::of(
            spaces
                .map(|space| (bytes(space.total), bytes(space.free)))
                .collect(),
        ),
    }
}
