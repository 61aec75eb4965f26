//! Runs the rounds that decide which expired records stay for their readers (decision 0079). Only a Kafka client
//! can find the dead letters that wait, so this part is not in the broker.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use klamm_broker::Broker;
use klamm_broker::unread::Round;
use klamm_client::Client;
use klamm_client::redrive::waiting::needed_offsets;

/// The free space is checked this often while records are held.
const STEP: Duration = Duration::from_secs(1);
/// For the dead letters of one group.
const TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(broker: Arc<Broker>, client: Arc<Client>, stop: CancellationToken) {
    let rounds = async {
        let mut last = broker.clock.mono();
        loop {
            let interval = broker.config().log_upkeep.retention_check_interval_ms;
            // Without room, retention does not wait for its interval.
            let interval = match broker.replicas.logs.wants_room() {
                true => STEP,
                false => Duration::from_millis(interval.max(1000) as u64),
            };
            sleep(STEP).await;
            let is_due = broker.clock.mono().since(last) >= interval;
            if is_due {
                last = broker.clock.mono();
            }
            if is_due || broker.holds.is_outdated() {
                let mut round = broker.begin_retention_round().await;
                add_dead_letters(&broker, &client, &mut round).await;
                broker.end_retention_round(round, is_due).await;
            }
            broker.make_room_for_replicas().await;
        }
    };
    stop.run_until_cancelled(rounds).await;
}

async fn add_dead_letters(broker: &Broker, client: &Arc<Client>, round: &mut Round) {
    for queue in std::mem::take(&mut round.queues) {
        let (group, letters) = (&queue.group, &queue.dead_letter_topic);
        let needed = timeout(TIMEOUT, needed_offsets(client, group, letters)).await;
        let image = broker.metadata.image();
        let Ok(Ok(Some(needed))) = needed else {
            debug!(%group, "not all dead letters could be read, so the group needs all its expired records");
            for topic in queue
                .topics
                .into_iter()
                .chain(image.topics().id_of(letters))
            {
                round.add_reader(group, (topic, None), 0);
            }
            continue;
        };
        for (partition, offset) in needed {
            // A forged letter must not hold the records of any topic.
            let id = image.topics().id_of(&partition.topic);
            let is_own = |id: &_| queue.topics.contains(id) || *partition.topic == **letters;
            if let Some(id) = id.filter(is_own) {
                round.add_reader(group, (id, Some(partition.partition)), offset);
            }
        }
    }
}
