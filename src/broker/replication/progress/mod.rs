//! Reviews the progress of the replicas on this broker (decision 58). The result goes to the controller,
//! the status and the metrics. [`klamm_replica::progress`] decides.

mod concerns;
mod paths;

use std::sync::Arc;

use self::paths::Paths;
use crate::Broker;
use klamm_base::ids::{BrokerId, TopicId, TopicPartition};
use klamm_base::metrics::Samples;
use klamm_base::tasks::blocking;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::{ReportReplicasRequest, StalledLead};
use klamm_replica::manager::Surroundings;
use klamm_replica::progress::{Cause, Limits, SlowFollowers, Watch};

/// The result of the last review.
#[derive(Default)]
pub(super) struct Progress {
    failing: Vec<(TopicId, i32)>,
    /// Leads that another replica should take.
    stalled: Vec<(TopicId, StalledLead)>,
    /// Led partitions without progress, also those that no other leader would help.
    stalled_count: usize,
    unreached: Vec<BrokerId>,
    declines_leads: bool,
    followers: SlowFollowers,
}

impl Progress {
    pub fn collect(&self, out: &mut Samples) {
        out.stalled_partitions(self.stalled_count);
        for (id, follower) in self.followers.all() {
            out.follower_delay(id, follower.delay.as_secs_f64(), follower.is_slow);
        }
    }
}

/// Adds the result of the last review to a report.
pub(super) fn add_to(report: &mut ReportReplicasRequest, broker: &Broker) {
    let progress = broker.replication.progress.lock();
    report.failing = ByTopic::group(progress.failing.iter().copied());
    report.stalled = ByTopic::group(progress.stalled.iter().cloned());
    report.unreached.clone_from(&progress.unreached);
    report.declines_leads = progress.declines_leads;
    drop(progress);
    let failing = ByTopic::each(&report.failing).map(|(topic, number)| (topic, *number));
    let refusing = failing.filter(|(topic, number)| {
        let topic = broker.replicas.topic_by_id(*topic);
        let partition = topic.and_then(|it| it.partition(*number));
        partition.is_none_or(|it| it.take_refusal())
    });
    report.refusing.extend(ByTopic::group(refusing));
}

pub(super) async fn run(broker: &Arc<Broker>) {
    let mut watch = Watch::default();
    let mut paths = Paths::new(broker);
    loop {
        let limits = Limits::of(&broker.config().replication);
        paths.test_for(limits.interval()).await;
        let unreached = paths.unreached();
        let broker = broker.clone();
        let reviewing = blocking(move || {
            let suspects = review(&broker, &mut watch, limits, unreached);
            (watch, suspects)
        });
        let (reviewed, suspects) = reviewing.await;
        watch = reviewed;
        paths.suspect(suspects);
    }
}

/// Returns the followers to which the path should be tested.
fn review(
    broker: &Broker,
    watch: &mut Watch,
    limits: Limits,
    unreached: Vec<BrokerId>,
) -> Vec<BrokerId> {
    let Broker {
        replicas,
        replication,
        ..
    } = broker;
    let image = Arc::clone(&broker.metadata.image());
    let mut followers = replication.progress.lock().followers.clone();
    let mut delays = replication.senders.take_delays(broker.clock.mono());
    delays.retain(|it| image.is_active(it.follower));
    followers.review(&delays, limits);
    replication
        .isr_changes
        .set_slow_followers(followers.left_out().collect());
    let surroundings = Surroundings {
        followers: &followers,
        image: &image,
        is_cut_off: broker.is_cut_off(),
        unreached: &unreached,
    };
    let findings = replicas.review_progress(watch, limits, &surroundings, broker.clock.wall_ms());
    if findings.iter().any(|(_, it)| !it.expelled.is_empty()) {
        replication.isr_changes.review();
    }
    let mut progress = Progress {
        unreached,
        declines_leads: watch.declines_leads(),
        followers,
        ..Progress::default()
    };
    let mut suspects = Vec::new();
    let (mut led, mut followed) = (Vec::new(), Vec::new());
    for ((topic_id, number), finding) in findings {
        suspects.extend(finding.suspects);
        let topic = image.topic_by_id(topic_id);
        let partition = topic.and_then(|it| it.partition(number));
        let (Some(topic), Some(partition), Some(cause)) = (topic, partition, finding.cause) else {
            continue;
        };
        let stall = |followers: &[BrokerId]| StalledLead {
            partition: number,
            partition_epoch: partition.partition_epoch,
            followers: followers.to_vec(),
        };
        match &cause {
            Cause::Append(_) => progress.failing.push((topic_id, number)),
            _ if !finding.transfers_leadership => {}
            Cause::Disk => progress.stalled.push((topic_id, stall(&[]))),
            Cause::Followers(ids) => progress.stalled.push((topic_id, stall(ids))),
        }
        let list = if partition.leader == broker.id {
            &mut led
        } else {
            &mut followed
        };
        list.push((TopicPartition::new(topic.name.clone(), number), cause));
    }
    progress.stalled_count = led.len();
    concerns::of_partitions(broker, &led, &followed);
    let waiting = watch.without_successor(limits).filter_map(|(id, number)| {
        Some(TopicPartition::new(
            image.topic_by_id(id)?.name.clone(),
            number,
        ))
    });
    concerns::of_transfers(broker, waiting.collect());
    concerns::of_followers(broker, &progress.unreached, &progress.followers);
    *replication.progress.lock() = progress;
    suspects
}
