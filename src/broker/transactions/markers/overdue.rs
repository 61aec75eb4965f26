//! Reports markers that wait for too long. Their producers cannot begin the next transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::warn;

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::ids::TopicPartition;
use klamm_base::topic_name::id_in_trash_name;

const KIND: &str = "stuck-transactions";

/// The number of overdue markers for each partition.
pub type OverdueMarkers = Mutex<BTreeMap<TopicPartition, usize>>;

/// Reports a marker from the time when a failover should be over, until this future is dropped.
pub(super) async fn report(broker: &Broker, partition: &TopicPartition) -> ! {
    tokio::time::sleep(limit(broker)).await;
    let overdue = Overdue { broker, partition };
    overdue.count(1);
    loop {
        std::future::pending::<()>().await;
    }
}

fn limit(broker: &Broker) -> Duration {
    2 * broker.peers.silence_limit()
}

struct Overdue<'a> {
    broker: &'a Broker,
    partition: &'a TopicPartition,
}

impl Overdue<'_> {
    fn count(&self, change: isize) {
        let broker = self.broker;
        let mut all = broker.transactions.overdue_markers.lock();
        let count = all.entry(self.partition.clone()).or_default();
        *count = count.strict_add_signed(change);
        if *count == 0 {
            all.remove(self.partition);
        }
        let Some(first) = all.keys().next() else {
            broker.concerns().clear(KIND, "");
            return;
        };
        let others = match all.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let (id, image) = (broker.id, broker.metadata.image());
        let concern = Concern {
            problem: format!(
                "Transactions cannot end: node {id} has tried for more than {} s to write their markers to partition {first}{others}.",
                limit(broker).as_secs()
            ),
            advice: match id_in_trash_name(&first.topic)
                .and_then(|it| Some(image.trash().renaming(it)?.name()))
            {
                Some(name) => format!(
                    "The partition belongs to the deleted topic {name}. Start its replicas, or delete the topic permanently with 'klamm topic delete {name} --deleted --permanent'. The transactions then end by themselves."
                ),
                None => format!(
                    "Check with 'klamm topic describe {}' that the partition has a leader and enough in-sync replicas, and that node {id} can connect to the leader. The transactions then end by themselves.",
                    first.topic
                ),
            },
        };
        if broker.concerns().raise(KIND, "", concern.clone()) {
            warn!("{} {}", concern.problem, concern.advice);
        }
    }
}

impl Drop for Overdue<'_> {
    fn drop(&mut self) {
        self.count(-1);
    }
}
