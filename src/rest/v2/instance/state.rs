//! A consumer instance: what its calls and its task share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::progress::{Progress, Standing, Subscription, Upto};
use super::settings::Settings;
use crate::v2::common::{kafka_error, try_again};
use crate::v2::records::reader::Reader;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_broker::cluster_view::topics::is_internal_topic;
use klamm_client::Client;
use klamm_client::group::offsets::Membership;
use klamm_network::connection::ClientError;
use klamm_network::security::Principal;
use klamm_web::{Caller, Error, Share};

/// Longest time for which a call waits for a rebalance. It outlasts the session of a dead member.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

/// Each principal has its own names, so it can neither find nor block the instances of others.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key {
    pub owner: Principal,
    pub group: String,
    pub name: String,
}

pub struct Instance {
    pub key: Key,
    pub settings: Settings,
    /// Its task works with the rights of this caller.
    pub creator: Arc<Caller>,
    pub progress: watch::Sender<Progress>,
    /// The reader of the last call, with its share of memory.
    pub idle_reader: Mutex<Option<(Reader, Share)>>,
    /// The number of calls in progress, and the end of the last one.
    activity: Mutex<(usize, Instant)>,
    /// Set when no other node is known to have the same key.
    pub is_unique: AtomicBool,
    /// Set if its client has ended it.
    pub is_deleted: AtomicBool,
    pub ending: CancellationToken,
    /// Cancelled after it has left its group.
    pub ended: CancellationToken,
}

/// Keeps an instance from expiring.
pub struct Busy<'a>(&'a Instance);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        let mut activity = self.0.activity.lock();
        *activity = (activity.0 - 1, Instant::now());
    }
}

impl Instance {
    pub fn new(key: Key, settings: Settings, creator: Arc<Caller>) -> Self {
        Self {
            key,
            settings,
            creator,
            progress: watch::Sender::default(),
            idle_reader: Mutex::default(),
            activity: Mutex::new((0, Instant::now())),
            is_unique: AtomicBool::default(),
            is_deleted: AtomicBool::default(),
            ending: CancellationToken::new(),
            ended: CancellationToken::new(),
        }
    }

    pub fn busy(&self) -> Busy<'_> {
        self.activity.lock().0 += 1;
        Busy(self)
    }

    /// The time since the last call.
    pub fn idle_time(&self) -> Duration {
        match *self.activity.lock() {
            (0, last) => last.elapsed(),
            _ => Duration::ZERO,
        }
    }

    pub fn change<T>(&self, change: impl FnOnce(&mut Progress) -> T) -> T {
        let mut result = None;
        self.progress.send_modify(|it| result = Some(change(it)));
        result.expect("the closure has run")
    }

    /// Must precede each use of the positions. Returns whether a position was forgotten.
    pub fn forget_replaced_topics(&self) -> bool {
        let image = self.creator.node.broker().metadata.image();
        let id_of = |name: &str| Some(image.topic(name)?.id);
        let has_forgotten = (self.progress).send_if_modified(|it| it.forget_replaced(&id_of));
        if has_forgotten {
            self.idle_reader.lock().take();
        }
        has_forgotten
    }

    pub async fn until(&self, condition: &(dyn Fn(&Progress) -> bool + Sync)) {
        // The sender is a part of this instance.
        let _ = self.progress.subscribe().wait_for(condition).await;
    }

    /// Waits until the instance may read and commit, or has failed to join.
    pub async fn settled(&self) -> Result<Membership, Error> {
        let mut progress = self.progress.subscribe();
        let is_settled = |it: &Progress| {
            it.membership().is_some() || matches!(it.standing(), Standing::Failed(_))
        };
        let progress = progress.wait_for(is_settled).await;
        let progress = progress.expect("the sender is a part of this instance");
        match progress.standing() {
            Standing::Failed(error) => Err(error.clone()),
            _ => Ok(progress.membership().expect("it has settled")),
        }
    }

    /// Like [`settled`](Self::settled), with a limit.
    pub async fn membership(&self) -> Result<Membership, Error> {
        let settled = timeout(JOIN_TIMEOUT, self.settled()).await;
        settled.map_err(|_| try_again("the group is still rebalancing"))?
    }

    /// The topics of a subscription. A pattern matches only those that the creator may read.
    pub fn topics_of(&self, subscription: &Subscription) -> Vec<String> {
        let pattern = match subscription {
            Subscription::Topics(topics) => return topics.clone(),
            Subscription::Pattern(pattern) => pattern,
        };
        let session = &self.creator.session;
        let is_chosen = |name: &&str| {
            pattern.is_match(name.as_bytes())
                && session.may_quietly(AclOperation::Read, AclResourceType::Topic, name)
        };
        let image = session.broker.metadata.image();
        let of_users = image
            .topics()
            .iter()
            .filter(|topic| !is_internal_topic(topic));
        let names = of_users.map(|topic| &*topic.name);
        names.filter(is_chosen).map(str::to_owned).collect()
    }

    /// Returns the first error of a partition. The others may be committed then.
    pub async fn commit(
        &self,
        client: &Client,
        membership: &Membership,
        offsets: &BTreeMap<TopicPartition, (Offset, String)>,
    ) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let answers = client.commit_with_metadata(&self.key.group, membership, offsets);
        let answers = answers.await.map_err(kafka_error)?;
        self.change(|progress| {
            let is_done = |at| answers.get(at).is_some_and(Result::is_ok);
            let done = offsets.iter().filter(|(at, _)| is_done(*at));
            done.for_each(|(at, (offset, _))| progress.mark_committed(at, *offset));
        });
        answers.into_iter().try_for_each(|(at, answer)| {
            let refused = |code| ClientError::refused(format!("commit of {at}"), code);
            answer.map_err(|code| kafka_error(refused(code)))
        })
    }

    /// Does nothing without `auto.commit.enable`. After a failure, records may be read twice.
    pub async fn auto_commit(&self, client: &Client, membership: &Membership, upto: Upto) {
        if !self.settings.has_auto_commit {
            return;
        }
        self.forget_replaced_topics();
        let offsets = without_metadata(self.progress.borrow().uncommitted(upto));
        if let Err(Error { message, .. }) = self.commit(client, membership, &offsets).await {
            let Key { group, name, .. } = &self.key;
            debug!(group, name, message, "automatic commit failed");
        }
    }
}

pub fn without_metadata(
    offsets: BTreeMap<TopicPartition, Offset>,
) -> BTreeMap<TopicPartition, (Offset, String)> {
    let plain = |(at, offset)| (at, (offset, String::new()));
    offsets.into_iter().map(plain).collect()
}
