//! Sends the dead letters of a share group back to the partitions that they came from. The caller
//! commits the progress after each portion.

mod origins;
pub mod progress;
mod sending;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use serde::Serialize;

use self::origins::{Job, Origins, Skip, read};
use self::progress::{Progress, RANGES_MAX};
use self::sending::{Sender, is_refusal};
use super::cluster::Client;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned::Record;

/// No further letter is added to a portion of this size.
const PORTION_BYTES: usize = 16 << 20;

/// Returned instead of an `async fn`, which would be compiled in the unoptimized crate that awaits it.
type Step<'a, T> = LocalBoxFuture<'a, Result<T, ClientError>>;

pub struct RedriveOptions {
    pub group: String,
    /// The dead-letter topic.
    pub from: String,
    /// Whether to send the records. Otherwise they are only counted.
    pub execute: bool,
    /// Whether to give up letters that a later run might be able to send.
    pub forget_skipped: bool,
}

#[derive(Default, Serialize)]
pub struct Summary {
    pub from: String,
    /// Numbers of records by their topic.
    pub records: BTreeMap<String, i64>,
    /// Dead letters whose records cannot be sent back.
    pub skipped: usize,
    /// Those of them that the next run tries again.
    pub kept: usize,
    pub executed: bool,
}

/// A partition of the dead-letter topic.
pub struct Source {
    pub partition: TopicPartition,
    pub progress: Progress,
    pub committed: Option<Progress>,
    /// The log end offset at the start. Records that fail again must not go round in circles.
    pub end: Offset,
    /// This run has dealt with all earlier offsets.
    pub next: Offset,
}

/// Letters by their offsets, each with its record or the reason to skip it.
pub struct Portion(Vec<(Offset, Result<Job, Skip>)>);

pub struct DeadLetters {
    client: Arc<Client>,
    options: RedriveOptions,
    origins: Origins,
    sender: Sender,
    pub summary: Summary,
}

impl DeadLetters {
    pub async fn open(client: Arc<Client>, options: RedriveOptions) -> Result<Self, ClientError> {
        Ok(Self {
            origins: Origins::of_group(&client, &options.group).await?,
            sender: Sender::new(client.clone()),
            summary: Summary {
                from: options.from.clone(),
                executed: options.execute,
                ..Summary::default()
            },
            client,
            options,
        })
    }

    /// The group's open letters from `source.next` on, and the offset after the fetched records.
    /// `None` if that offset was deleted.
    pub fn read<'a>(&'a self, source: &'a Source) -> Step<'a, Option<(VecDeque<Record>, Offset)>> {
        let is_open = move |it: &Record| {
            it.offset < source.end
                && source.progress.next_open(it.offset) == it.offset
                && origins::header(it, "group") == Some(&self.options.group)
        };
        Box::pin(async move {
            let fetched = read(&self.client, &source.partition, source.next).await?;
            Ok(fetched.map(|mut fetched| {
                fetched.records.retain(is_open);
                (fetched.records.into(), fetched.position)
            }))
        })
    }

    /// Takes the next letters, as many as the progress has room for.
    pub fn take_portion<'a>(
        &'a mut self,
        source: &'a Source,
        letters: &'a mut VecDeque<Record>,
    ) -> Step<'a, Portion> {
        Box::pin(self.find_portion(source, letters))
    }

    /// Also updates the progress if it returns an error. `warn` gets the offset of each skipped
    /// letter, and the reason.
    pub fn send_back<'a>(
        &'a mut self,
        source: &'a mut Source,
        portion: Portion,
        warn: &'a dyn Fn(Offset, &str),
    ) -> Step<'a, ()> {
        Box::pin(self.send_portion(source, portion, warn))
    }

    async fn find_portion(
        &mut self,
        source: &Source,
        letters: &mut VecDeque<Record>,
    ) -> Result<Portion, ClientError> {
        let (mut portion, mut bytes) = (Vec::new(), 0);
        while portion.len() < source.progress.room().max(1)
            && bytes < PORTION_BYTES
            && let Some(letter) = letters.pop_front()
        {
            let offset = letter.offset;
            let found = match source.progress.can_finish(&(source.next..offset + 1)) {
                true => self.origins.find(letter).await?,
                false => Err(Skip::Postponed),
            };
            bytes += found.as_ref().map_or(0, Job::size);
            portion.push((offset, found));
        }
        Ok(Portion(portion))
    }

    async fn send_portion(
        &mut self,
        source: &mut Source,
        Portion(portion): Portion,
        warn: &dyn Fn(Offset, &str),
    ) -> Result<(), ClientError> {
        let jobs: Vec<_> = portion.iter().filter_map(|it| it.1.as_ref().ok()).collect();
        let mut results = match self.options.execute {
            true => self.sender.send(&jobs).await,
            false => vec![Ok(()); jobs.len()],
        }
        .into_iter();
        let mut result = Ok(());
        for (offset, found) in portion {
            let offsets = source.next..offset + 1;
            source.next = offsets.end;
            let sent = found.map(|job| (job, results.next().expect("each job has a result")));
            let is_finished = match sent {
                Ok((job, Ok(()))) => {
                    *self
                        .summary
                        .records
                        .entry(job.to.topic.to_string())
                        .or_default() += 1;
                    true
                }
                Ok((_, Err(error))) if is_refusal(&error) => {
                    self.skip(offset, Skip::ForNow(error.to_string()), warn)
                }
                Ok((_, Err(error))) => {
                    result = Err(error);
                    false
                }
                Err(skip) => self.skip(offset, skip, warn),
            };
            if is_finished {
                source.progress.finish(offsets);
            }
        }
        result
    }

    /// Reports a skipped letter. Returns whether it is given up.
    fn skip(&mut self, offset: Offset, skip: Skip, warn: &dyn Fn(Offset, &str)) -> bool {
        let (why, is_given_up) = match skip {
            Skip::ForNow(why) => (why, self.options.forget_skipped),
            Skip::ForGood(why) => (why.to_owned(), true),
            Skip::Postponed => {
                let why =
                    format!("the progress has the limit of {RANGES_MAX} ranges of skipped letters");
                (why, false)
            }
        };
        warn(offset, &why);
        self.summary.skipped += 1;
        self.summary.kept += usize::from(!is_given_up);
        is_given_up
    }
}
