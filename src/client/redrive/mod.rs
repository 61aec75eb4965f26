//! Sends the dead letters of a share group back to the partitions that they came from.
//!
//! Invariant: between two steps of a [`Redrive`], the progress of all sent records is committed.

mod letters;
mod origins;
pub mod progress;
mod runs;
mod sending;
pub mod waiting;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;

use self::letters::DeadLetters;
pub use self::letters::{RedriveOptions, Source, Summary, progress_group};
use self::progress::Progress;
use crate::Client;
use crate::bounds::bounds;
use crate::configs::ConfigResource;
use crate::metadata::Topic;
use crate::offsets::IsolationLevel;
use crate::registry::RegistryError;
use crate::search::SearchError;
use klamm_base::ErrorCode;
use klamm_base::config::group::dead_letter_topic;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::conditional_commit::CHANGED_MEANWHILE;
use klamm_protocol::record::owned::Record;

/// Begins the subject of an error about the configs of a group.
pub const CONFIGS_SUBJECT: &str = "configs of";
/// The key of a share group that names its dead-letter topic.
pub const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";

/// [`Redrive::newest`] reads this many offsets at the end of a partition.
const NEWEST_OFFSETS: Offset = 200;
/// Most fetches of [`Redrive::newest`].
const NEWEST_FETCHES: usize = 16;

/// Returned instead of an `async fn`, which would be compiled in the unoptimized crate that awaits it.
type Step<'a, T> = LocalBoxFuture<'a, Result<T, RedriveError>>;

#[derive(Debug, thiserror::Error)]
pub enum RedriveError {
    #[error(transparent)]
    Client(ClientError),
    #[error(transparent)]
    Registry(RegistryError),
    #[error("another redrive of this group is running, so this one has stopped")]
    Overtaken,
    /// The next run continues after them.
    #[error("dead letters of {0} were deleted before they were read")]
    Deleted(TopicPartition),
    #[error("interrupted")]
    Interrupted,
}

impl From<ClientError> for RedriveError {
    fn from(error: ClientError) -> Self {
        match error.code() {
            Some(CHANGED_MEANWHILE) => Self::Overtaken,
            _ => Self::Client(error),
        }
    }
}

impl From<SearchError> for RedriveError {
    fn from(error: SearchError) -> Self {
        match error {
            SearchError::Client(error) => error.into(),
            SearchError::Registry(error) => Self::Registry(error),
        }
    }
}

/// The letters near the end of the dead-letter topic that were not sent back.
#[derive(Default)]
pub struct Newest {
    pub count: usize,
    /// Whether other offsets, which were not read, may have more of them.
    pub has_more: bool,
    /// The time of the newest one.
    pub timestamp: Option<TimestampMs>,
}

/// One run over the dead-letter topic.
pub struct Redrive {
    letters: DeadLetters,
    /// The partitions that are not finished, in the order of work. A caller that continues an earlier
    /// run may narrow them before the first step.
    pub sources: VecDeque<Source>,
    /// Whether the first source is ready to be read.
    has_begun: bool,
    /// The letters of the last fetch that are left, and the offset after that fetch.
    fetched: Option<(VecDeque<Record>, Offset)>,
}

impl Client {
    /// `None` if the group keeps no dead letters. The topic exists only after the first one.
    pub async fn dead_letter_topic(&self, group: &str) -> Result<Option<String>, ClientError> {
        let resource = ConfigResource::Group(group.to_owned());
        let entries = self.describe_configs(&resource, false).await;
        // The error must tell which right is missing.
        let entries = entries.map_err(|error| match error.code() {
            Some(code @ ErrorCode::GroupAuthorizationFailed) => {
                ClientError::refused(format!("{CONFIGS_SUBJECT} group {group}"), code)
            }
            _ => error,
        })?;
        let entry = entries.into_iter().find(|it| it.name == TOPIC_KEY);
        Ok(dead_letter_topic(
            group,
            entry.and_then(|it| it.value).as_deref(),
        ))
    }
}

impl Redrive {
    /// `from` is the dead-letter topic. Changes nothing.
    pub fn open(client: Arc<Client>, from: &Topic, options: RedriveOptions) -> Step<'_, Self> {
        Box::pin(async move {
            let sources = sources(&client, from, &options.progress_group()).await?;
            Ok(Self {
                sources,
                letters: DeadLetters::open(client, &from.name, options).await?,
                has_begun: false,
                fetched: None,
            })
        })
    }

    pub fn summary(&self) -> &Summary {
        &self.letters.summary
    }

    /// Sends or counts the next letters. Returns whether the run has further steps. An error ends the
    /// run.
    ///
    /// `interrupt` ends the step only while all sent records are committed. `warn` gets each skipped
    /// letter with the reason.
    pub fn step<'a>(
        &'a mut self,
        interrupt: Pin<&'a mut dyn Future<Output = ()>>,
        warn: &'a dyn Fn(&TopicPartition, Offset, &str),
    ) -> Step<'a, bool> {
        Box::pin(async move {
            self.advance(interrupt, warn).await?;
            Ok(!self.sources.is_empty())
        })
    }

    async fn advance(
        &mut self,
        mut interrupt: Pin<&mut dyn Future<Output = ()>>,
        warn: &dyn Fn(&TopicPartition, Offset, &str),
    ) -> Result<(), RedriveError> {
        let Some(source) = self.sources.front_mut() else {
            return Ok(());
        };
        if !self.has_begun {
            // Fails before anything is sent if the user may not commit.
            self.letters.commit(source).await?;
            let repeated = self.letters.repeat_attempt(source).await;
            self.letters.commit(source).await?;
            repeated?;
            self.has_begun = true;
        }
        let (mut waiting, position) = match self.fetched.take() {
            Some(fetched) => fetched,
            None => {
                source.next = source.progress.next_open(source.next);
                if source.next >= source.end {
                    self.sources.pop_front();
                    self.has_begun = false;
                    return Ok(());
                }
                let reading = self.letters.read_from(source, source.next);
                let fetched = unless(interrupt.as_mut(), reading).await?;
                fetched.ok_or_else(|| RedriveError::Deleted(source.partition.clone()))?
            }
        };
        if !waiting.is_empty() {
            let portion =
                unless(interrupt, self.letters.find_portion(source, &mut waiting)).await?;
            let partition = source.partition.clone();
            let warn = |offset: Offset, why: &str| warn(&partition, offset, why);
            let sent = self.letters.send_portion(source, portion, &warn).await;
            self.letters.commit(source).await?;
            sent?;
        }
        if !waiting.is_empty() {
            self.fetched = Some((waiting, position));
            return Ok(());
        }
        let rest = source.next..position.min(source.end);
        source.next = rest.end;
        if source.progress.can_finish(&rest) {
            source.progress.finish(rest);
            self.letters.commit(source).await?;
        }
        Ok(())
    }

    /// Counts with a bounded cost, whatever the size of the topic.
    pub fn newest(&self) -> Step<'_, Newest> {
        Box::pin(async move {
            let mut newest = Newest::default();
            let mut fetches = 0;
            for source in &self.sources {
                let mut next = source.progress.next_open(source.end - NEWEST_OFFSETS);
                newest.has_more |= source.progress.next_open(0) < next;
                while next < source.end && fetches < NEWEST_FETCHES {
                    fetches += 1;
                    let Some((letters, position)) = self.letters.read_from(source, next).await?
                    else {
                        break;
                    };
                    newest.count += letters.len();
                    let latest = letters.iter().map(|it| it.timestamp).max();
                    newest.timestamp = newest.timestamp.max(latest);
                    next = source.progress.next_open(position);
                }
                newest.has_more |= next < source.end;
            }
            Ok(newest)
        })
    }
}

/// The partitions of a dead-letter topic, with the progress that `group` stores.
async fn sources(
    client: &Client,
    from: &Topic,
    group: &str,
) -> Result<VecDeque<Source>, ClientError> {
    let numbers = from.partitions.iter().map(|it| it.partition);
    let partitions = Vec::from_iter(numbers.map(|number| TopicPartition::new(&*from.name, number)));
    let mut committed = client.committed_offsets(group).await?;
    let ends = bounds(client, &partitions, IsolationLevel::ReadUncommitted).await?;
    let sources = ends.into_iter().map(|(partition, bounds)| {
        let committed = committed
            .remove(&partition)
            .map(|it| (it.offset, it.metadata));
        let stored = committed.as_ref().map(|(offset, text)| (*offset, &**text));
        Source {
            progress: Progress::load(stored, from.id, bounds),
            committed,
            has_committed: false,
            partition,
            end: bounds.latest,
            next: 0,
        }
    });
    Ok(sources.collect())
}

async fn unless<T>(
    interrupt: Pin<&mut dyn Future<Output = ()>>,
    work: impl Future<Output = Result<T, impl Into<RedriveError>>>,
) -> Result<T, RedriveError> {
    tokio::select! {
        biased;
        () = interrupt => Err(RedriveError::Interrupted),
        result = work => result.map_err(Into::into),
    }
}
