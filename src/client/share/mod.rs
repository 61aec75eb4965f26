//! A member of a share group (KIP-932).
//!
//! It asks one leader at a time and never reads ahead. So it locks only records that the caller takes,
//! and its end counts as a failed delivery for no other record.

mod member;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio::time::{Instant, sleep};

use self::member::Member;
pub use self::session::Jobs;
use self::session::{PartitionId, Session};
use super::cluster::{Client, Topics};
use super::name::NameOrPattern;
use super::retry::{is_temporary, pause};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_network::connection::ClientError;
use klamm_protocol::share::RELEASE;

/// The time that all leaders together may wait for records, if none had any in the last round.
const ROUND: Duration = Duration::from_millis(300);

/// Longest time between two renewals, which also send the heartbeats.
const RENEWAL_MAX: Duration = Duration::from_secs(5);

pub struct ShareConsumer {
    client: Arc<Client>,
    /// Has connections of its own, so that a pause for a quota delays no heartbeat.
    fetcher: Client,
    member: Member,
    names: BTreeMap<TopicId, Arc<str>>,
    /// The assigned partitions by their leader.
    led: BTreeMap<BrokerId, BTreeSet<PartitionId>>,
    /// Whether the leaders must be looked up.
    is_outdated: bool,
    sessions: BTreeMap<BrokerId, Session>,
    /// The leader of the last fetch.
    leader: BrokerId,
    /// Fetches since the last record.
    empty_fetches: usize,
    /// The number of failures since the last successful fetch, and the time of the first one.
    failing: Option<(u32, Instant)>,
}

impl ShareConsumer {
    pub fn new(client: Arc<Client>, group: &str, topics: Vec<NameOrPattern>) -> Self {
        Self {
            fetcher: client.another(),
            client,
            member: Member::new(group, topics),
            names: BTreeMap::new(),
            led: BTreeMap::new(),
            is_outdated: true,
            sessions: BTreeMap::new(),
            leader: BrokerId::MIN,
            empty_fetches: 0,
            failing: None,
        }
    }

    /// Joins the group, and waits until it has assigned partitions.
    pub async fn join(&mut self) -> Result<(), ClientError> {
        let mut retry = self.client.retry();
        loop {
            self.member.beat(&self.client).await?;
            if !self.member.assigned.is_empty() {
                return Ok(());
            }
            let subject = format!("assignment of group {}", self.member.group);
            (retry.after(ClientError::refused(
                subject,
                ErrorCode::CoordinatorNotAvailable,
            )))
            .await?;
        }
    }

    /// Asks the next leader for at most `max_records`. `None` if there may be records that it could
    /// not fetch. Call [`acknowledge`](Self::acknowledge) before the next poll.
    // Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
    pub fn poll(
        &mut self,
        max_records: i32,
    ) -> LocalBoxFuture<'_, Result<Option<Vec<Jobs>>, ClientError>> {
        Box::pin(self.beat_and_fetch(max_records))
    }

    async fn beat_and_fetch(&mut self, max_records: i32) -> Result<Option<Vec<Jobs>>, ClientError> {
        if self.member.is_due() {
            self.is_outdated |= self.member.beat(&self.client).await?;
        }
        let error = match self.fetch(max_records).await {
            Ok(jobs) => return Ok(jobs),
            Err(error) => error,
        };
        self.is_outdated = true;
        let (failures, since) = self.failing.unwrap_or((0, Instant::now()));
        if !is_temporary(&error) || since.elapsed() > self.client.options().operation_timeout {
            return Err(error);
        }
        self.failing = Some((failures + 1, since));
        sleep(pause(failures)).await;
        Ok(None)
    }

    async fn fetch(&mut self, max_records: i32) -> Result<Option<Vec<Jobs>>, ClientError> {
        if self.is_outdated {
            self.look_up_leaders().await?;
        }
        let later = self.led.range(self.leader + 1..);
        let Some((&leader, partitions)) = later.chain(&self.led).next() else {
            sleep(ROUND).await;
            return Ok(None);
        };
        self.leader = leader;
        let max_wait = match self.empty_fetches < self.led.len() {
            true => Duration::ZERO,
            false => ROUND / self.led.len() as u32,
        };
        if !self.sessions.get(&leader).is_some_and(Session::is_usable) {
            let connection = self.fetcher.broker(leader).await?;
            let session = Session::new(connection, &self.member.group, &self.member.id);
            self.sessions.insert(leader, session);
        }
        let session = self.sessions.get_mut(&leader).expect("it was just opened");
        if session.is_throttled() {
            sleep(max_wait).await;
            self.empty_fetches += 1;
            return Ok(None);
        }
        let (jobs, error) = (session.fetch(partitions, &self.names, max_records, max_wait)).await?;
        let is_throttled = session.is_throttled();
        if jobs.is_empty() {
            self.empty_fetches += 1;
            error.map_or(Ok(()), Err)?;
        } else {
            self.empty_fetches = 0;
            // The error of another partition returns with the next fetch, if it lasts.
            self.is_outdated |= error.is_some();
        }
        self.failing = None;
        Ok(Some(jobs).filter(|jobs| !jobs.is_empty() || !(self.is_outdated || is_throttled)))
    }

    async fn look_up_leaders(&mut self) -> Result<(), ClientError> {
        let names = Vec::from_iter(self.member.subscribed.iter().map(String::as_str));
        let topics = self
            .fetcher
            .metadata(Topics::Named(&names), false)
            .await?
            .topics;
        self.led.clear();
        let mut found = 0;
        for topic in topics.into_values() {
            for partition in &topic.partitions {
                let id = (topic.id, partition.partition);
                if let Some(leader) = partition
                    .leader
                    .filter(|_| self.member.assigned.contains(&id))
                {
                    self.led.entry(leader).or_default().insert(id);
                    found += 1;
                }
            }
            self.names.insert(topic.id, topic.name.into());
        }
        self.is_outdated = found < self.member.assigned.len();
        match found == 0 && self.is_outdated {
            true => Err(ClientError::refused(
                format!("partitions of group {}", self.member.group),
                ErrorCode::LeaderNotAvailable,
            )),
            false => Ok(()),
        }
    }

    /// Acknowledges the first `count` records of the last poll with this type, and releases the others.
    /// After an error, the group may deliver them again.
    // Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
    pub fn acknowledge(
        &mut self,
        jobs: Vec<Jobs>,
        count: usize,
        kind: i8,
    ) -> BoxFuture<'_, Result<(), ClientError>> {
        let mut kinds = std::iter::repeat_n(kind, count).chain(std::iter::repeat(RELEASE));
        let batches = jobs
            .iter()
            .map(|it| it.acknowledgements(&mut kinds))
            .collect();
        Box::pin(async move { self.last_session().acknowledge(&jobs, batches, false).await })
    }

    /// How often to call [`renew`](Self::renew) while the records of the last poll are in work.
    pub fn renewal_interval(&mut self) -> Duration {
        (self.last_session().lock_duration() / 3).min(RENEWAL_MAX)
    }

    /// Keeps the locks on the records of the last poll, and the membership.
    pub async fn renew(&mut self, jobs: &[Jobs]) -> Result<(), ClientError> {
        let batches = jobs.iter().map(Jobs::renewals).collect();
        let renewed = self.last_session().acknowledge(jobs, batches, true).await;
        if self.member.is_due() {
            self.is_outdated |= self.member.beat(&self.client).await?;
        }
        renewed
    }

    fn last_session(&mut self) -> &mut Session {
        let session = self.sessions.get_mut(&self.leader);
        session.expect("the records came from it")
    }

    /// Leaves the group. Records without an acknowledgement are released when the connections close.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        self.member.leave(&self.client).await
    }
}
