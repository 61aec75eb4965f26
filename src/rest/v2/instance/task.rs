//! The task of a consumer instance. It keeps the membership between calls, commits automatically, and
//! ends the instance.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::debug;

use super::progress::{Progress, Standing, Subscription, Upto};
use super::state::{Instance, Key};
use crate::v2::common::kafka_error;
use klamm_base::ids::Offset;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::Client;
use klamm_client::group::member::{Member, MemberOptions};
use klamm_web::Node;

/// Short, because the partitions of a dead node's instance are not read for this long.
const SESSION_TIMEOUT_MS: i32 = 10_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Kafka's default of `auto.commit.interval.ms`. Also the time after which an idle reader is dropped.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);
const GIVE_WAY_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a failed join, and between two looks at the topics.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest time for a last commit, and for leaving the group.
const LAST_STEP: Duration = Duration::from_secs(2);

pub struct Task {
    instance: Arc<Instance>,
    member: Option<Member>,
}

impl Task {
    pub fn new(instance: Arc<Instance>) -> Self {
        let member = None;
        Self { instance, member }
    }

    /// Returns when the instance must end.
    pub async fn run(&mut self, idle_limit: Duration) {
        let instance = self.instance.clone();
        let (caller, Key { group, name, .. }) = (&instance.creator, &instance.key);
        let broker = caller.node.broker();
        let may_read = || {
            let session = &caller.session;
            session.may_quietly(AclOperation::Read, AclResourceType::Group, group)
        };
        let reason = tokio::select! {
            () = instance.ending.cancelled() => "it was deleted",
            () = caller.node.stop().cancelled() => "the node is stopping",
            () = expiry(&instance, idle_limit) => "it has expired",
            // The other nodes then say that the instance is gone, and its name may be used again.
            _ = broker.metadata.wait_until(|it| !it.is_active(broker.id)) => "the node is fenced",
            _ = broker.metadata.wait_until(|_| !may_read()) => "its owner may not read the group",
            _ = broker.metadata.wait_until(|it| caller.is_deleted_in(it)) => "its owner was deleted",
            () = upkeep(&instance) => unreachable!("the upkeep has no end"),
            () = give_way(&instance) => unreachable!("only the instance's end stops it"),
            () = self.follow_subscriptions() => unreachable!("only the instance's end stops it"),
        };
        debug!(group, name, "ending a consumer instance: {reason}");
        instance.ending.cancel();
    }

    pub async fn finish(mut self) {
        let instance = self.instance.clone();
        instance.idle_reader.lock().take();
        let client = self.last_client();
        let upto = match instance.is_deleted.load(Relaxed) {
            true => Upto::Returned,
            false => Upto::Processed,
        };
        let membership = instance.progress.borrow().membership();
        let membership = membership.or(self.member.as_ref().map(|it| it.membership().clone()));
        if let Some(membership) = membership {
            let _ = timeout(LAST_STEP, instance.auto_commit(&client, &membership, upto)).await;
        }
        self.leave().await;
        instance.ended.cancel();
    }

    async fn follow_subscriptions(&mut self) {
        let instance = self.instance.clone();
        loop {
            instance
                .until(&|it| *it.standing() != Standing::Outside)
                .await;
            tokio::select! {
                () = instance.until(&|it| it.subscription().is_none()) => {}
                () = self.stay_in_group() => {}
            }
            self.leave().await;
            instance.change(Progress::left);
        }
    }

    /// Returns when there is no subscription.
    async fn stay_in_group(&mut self) {
        let instance = &*self.instance;
        let (caller, node) = (&instance.creator, &instance.creator.node);
        let member = self.member.get_or_insert_with(|| {
            let client = Arc::new(caller.client().another());
            Member::new(client, &instance.key.group, Vec::new(), options(node))
        });
        loop {
            let Some(subscription) = instance.progress.borrow().subscription().cloned() else {
                return;
            };
            let seen = node.broker().metadata.image().offset();
            let topics = instance.topics_of(&subscription);
            member.subscribe(topics.clone());
            let joined = member.join().await.map_err(kafka_error);
            let (membership, has_failed) = (member.membership().clone(), joined.is_err());
            let joined = joined.map(|partitions| (membership.clone(), partitions));
            instance.change(|it| it.joined(&subscription, joined));
            if has_failed {
                sleep(PAUSE).await;
                continue;
            }
            let assigned: Vec<_> = member.assigned_topics().clone().into_iter().collect();
            let is_replaced = |it: &Progress| !it.is_subscribed_to(&subscription);
            tokio::select! {
                // After an error, the next join fails, too, and calls report that.
                _ = member.rebalance() => {}
                () = instance.until(&is_replaced) => {}
                () = topics_change(instance, &subscription, &topics, &assigned, seen) => {}
            }
            instance.change(Progress::begin_rebalance);
            let commit = instance.auto_commit(caller.client(), &membership, Upto::Returned);
            let _ = timeout(LAST_STEP, commit).await;
        }
    }

    /// After a failure, the coordinator removes the member at the end of its session.
    async fn leave(&mut self) {
        if let Some(mut member) = self.member.take() {
            member.reconnect(Arc::new(self.last_client()));
            let _ = timeout(LAST_STEP, member.leave()).await;
        }
    }

    fn last_client(&self) -> Client {
        let creator = &self.instance.creator;
        creator.node.last_client(creator.session.origin())
    }
}

fn options(node: &Node) -> MemberOptions {
    let config = node.broker().config();
    let session_ms = SESSION_TIMEOUT_MS
        .min(config.group.group_max_session_timeout_ms)
        .max(config.group.group_min_session_timeout_ms);
    let session_timeout = Duration::from_millis(session_ms as u64);
    MemberOptions {
        session_timeout,
        heartbeat_interval: HEARTBEAT_INTERVAL.min(session_timeout / 4),
        ..MemberOptions::default()
    }
}

async fn expiry(instance: &Instance, limit: Duration) {
    while let Some(rest) = limit.checked_sub(instance.idle_time()) {
        sleep(rest).await;
    }
}

/// The idle reader may have fetched a large batch ahead, whose memory others are waiting for.
async fn give_way(instance: &Instance) {
    loop {
        instance.creator.node.fetched_memory.until_wanted().await;
        instance.idle_reader.lock().take();
        sleep(GIVE_WAY_INTERVAL).await;
    }
}

async fn upkeep(instance: &Instance) {
    loop {
        sleep(UPKEEP_INTERVAL).await;
        if instance.idle_time() >= UPKEEP_INTERVAL {
            instance.idle_reader.lock().take();
        }
        let membership = instance.progress.borrow().membership();
        if let Some(membership) = membership {
            let client = instance.creator.client();
            instance
                .auto_commit(client, &membership, Upto::Processed)
                .await;
        }
    }
}

/// Waits until the subscription has other `topics`, or the topics that the member has `assigned` as the
/// leader have other numbers of partitions. `seen` is the offset of the metadata before the join.
async fn topics_change(
    instance: &Instance,
    subscription: &Subscription,
    topics: &[String],
    assigned: &[(String, i32)],
    mut seen: Offset,
) {
    let session = &instance.creator.session;
    let count_of = |image: &MetadataImage, name: &str| {
        let is_visible = session.may_quietly(AclOperation::Describe, AclResourceType::Topic, name);
        let topic = image.topic(name).filter(|_| is_visible);
        topic.map_or(0, |it| it.partitions.len() as i32)
    };
    loop {
        let metadata = &session.broker.metadata;
        let image = metadata.wait_until(|it| it.offset() != seen).await;
        seen = image.offset();
        let is_outdated = |(name, count): &(String, i32)| count_of(&image, name) != *count;
        if assigned.iter().any(is_outdated) || instance.topics_of(subscription) != topics {
            return;
        }
        drop(image);
        sleep(PAUSE).await;
    }
}
