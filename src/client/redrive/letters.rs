//! Reads the dead letters of one partition, sends their records, and keeps the progress.
//!
//! Invariant: an [`Attempt`] is committed before its records are sent. If a run ends without the
//! result, the next one repeats the attempt, and the brokers drop the batches that they already have.
//! Each commit names the one before it, so of two runs at once, only one gets to its next attempt.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use serde::Serialize;

use super::origins::{Job, Origins, Skip};
use super::progress::{Attempt, Progress};
use super::sending::{Sender, concerns_record, is_refusal};
use crate::Client;
use crate::records::lookup::read;
use crate::search::{SearchError, Selection};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;
pub use klamm_protocol::dead_letter::progress_group;
use klamm_protocol::dead_letter::{self, CANCELLED, SKIPPED, progress_group_of_skipped};
use klamm_protocol::record::owned::Record;

/// No further letter is added to a portion of this size.
const PORTION_BYTES: usize = 16 << 20;
/// Maximum size of an attempt with several letters. Its batches fit into the default of
/// `max.message.bytes`.
const ATTEMPT_BYTES: usize = 900 << 10;

pub struct RedriveOptions {
    pub group: String,
    /// Whether to send the records. Otherwise they are only counted.
    pub execute: bool,
    /// Whether to give up letters that a later run might be able to send.
    pub forget_skipped: bool,
    /// Maximum decompressed size of a batch, and of the records that one read keeps.
    pub read_max_bytes: usize,
    /// Whether to take only the jobs that an operator has skipped. Otherwise these are left out.
    pub skipped_jobs: bool,
    /// Its times apply to the dead letters, and its other conditions to their records.
    pub selection: Option<Selection>,
}

impl RedriveOptions {
    /// Either kind of letter has its own progress, so that a run passes the other kind.
    pub(super) fn progress_group(&self) -> String {
        match self.skipped_jobs {
            true => progress_group_of_skipped(&self.group),
            false => progress_group(&self.group),
        }
    }
}

/// Whether a run for this group, with or without `skipped_jobs`, sends the letter back.
pub(super) fn is_sent_back(letter: &Record, group: &str, skipped_jobs: bool) -> bool {
    let message = dead_letter::header(letter, "message");
    dead_letter::header(letter, "group") == Some(group)
        && message != Some(CANCELLED)
        && (message == Some(SKIPPED)) == skipped_jobs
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
    /// The offset and metadata that the coordinator has, unless another run has committed since.
    pub(super) committed: Option<(Offset, String)>,
    /// Whether this run has committed.
    pub(super) has_committed: bool,
    /// The log end offset at the start. Records that fail again must not go round in circles.
    pub end: Offset,
    /// This run has dealt with all earlier offsets.
    pub next: Offset,
}

/// Letters by their offsets, each with its record or the reason to skip it.
pub struct Portion(Vec<(Offset, Result<Job, Skip>)>);

/// A letter to send, with the offsets that are finished with it.
struct Letter {
    offsets: Range<Offset>,
    job: Job,
}

pub struct DeadLetters {
    client: Arc<Client>,
    options: RedriveOptions,
    origins: Origins,
    sender: Sender,
    pub summary: Summary,
}

impl DeadLetters {
    /// `from` is the dead-letter topic.
    pub async fn open(
        client: Arc<Client>,
        from: &str,
        options: RedriveOptions,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            origins: Origins::of_group(&client, &options.group, options.read_max_bytes).await?,
            sender: Sender::new(client.clone()),
            summary: Summary {
                from: from.to_owned(),
                executed: options.execute,
                ..Summary::default()
            },
            client,
            options,
        })
    }

    /// Commits the progress, if it has changed and this run sends records.
    pub async fn commit(&self, source: &mut Source) -> Result<(), ClientError> {
        let progress = source.progress.stored();
        let is_stored = source.has_committed && source.committed.as_ref() == Some(&progress);
        if self.options.execute && !is_stored {
            let row = |value: &(Offset, String)| (source.partition.clone(), value.clone());
            let expected = source.committed.iter().map(row).collect();
            self.client
                .replace_progress(
                    &self.options.progress_group(),
                    &expected,
                    &[row(&progress)].into(),
                )
                .await?;
            (source.committed, source.has_committed) = (Some(progress), true);
        }
        Ok(())
    }

    /// Repeats the attempt whose result an earlier run has not committed. Letters that cannot be sent
    /// stay open.
    pub async fn repeat_attempt(&mut self, source: &mut Source) -> Result<(), ClientError> {
        let attempt = source.progress.attempt.clone();
        let Some(Attempt { offsets, producer }) = attempt.filter(|_| self.options.execute) else {
            return Ok(());
        };
        let letters = self.letters_in(source, offsets).await?;
        let jobs: Vec<_> = letters.iter().map(|it| &it.job).collect();
        let results = self.sender.send(&jobs, Some(producer)).await;
        self.note_results(source, letters, results).map(drop)
    }

    /// The group's open letters from `offset` on, and the offset after the fetched records. `None` if
    /// that offset was deleted.
    pub async fn read_from(
        &self,
        source: &Source,
        offset: Offset,
    ) -> Result<Option<(VecDeque<Record>, Offset)>, ClientError> {
        let is_open = |it: &Record| {
            it.offset < source.end
                && source.progress.next_open(it.offset) == it.offset
                && is_sent_back(it, &self.options.group, self.options.skipped_jobs)
        };
        let max_bytes = self.options.read_max_bytes;
        let fetched = read(&self.client, &source.partition, offset, max_bytes).await?;
        Ok(fetched.map(|mut fetched| {
            fetched.records.retain(is_open);
            (fetched.records.into(), fetched.position)
        }))
    }

    /// Takes the next letters, as many as the progress has room for.
    pub async fn find_portion(
        &mut self,
        source: &Source,
        letters: &mut VecDeque<Record>,
    ) -> Result<Portion, SearchError> {
        let (mut portion, mut bytes) = (Vec::new(), 0);
        while portion.len() < source.progress.room().max(1)
            && bytes < PORTION_BYTES
            && let Some(letter) = letters.pop_front()
        {
            let offset = letter.offset;
            let found = match self.find(letter).await? {
                Err(Skip::NotSelected) => Err(Skip::NotSelected),
                _ if !source.progress.can_finish(&(source.next..offset + 1)) => {
                    Err(Skip::Postponed)
                }
                found => found,
            };
            bytes += found.as_ref().map_or(0, Job::size);
            portion.push((offset, found));
        }
        Ok(Portion(portion))
    }

    async fn find(&mut self, letter: Record) -> Result<Result<Job, Skip>, SearchError> {
        let Some(selection) = &mut self.options.selection else {
            return Ok(self.origins.find(letter).await?);
        };
        if !selection.includes_time(letter.timestamp) {
            return Ok(Err(Skip::NotSelected));
        }
        Ok(match self.origins.find(letter).await? {
            Ok(job) if !selection.matches(&job.to, &job.record).await? => Err(Skip::NotSelected),
            Err(Skip::ForGood(_)) if selection.looks_inside() => Err(Skip::NotSelected),
            found => found,
        })
    }

    /// Also updates the progress if it returns an error. `warn` gets the offset of each skipped
    /// letter, and the reason.
    pub async fn send_portion(
        &mut self,
        source: &mut Source,
        Portion(portion): Portion,
        warn: &dyn Fn(Offset, &str),
    ) -> Result<(), ClientError> {
        let mut letters = Vec::new();
        for (offset, found) in portion {
            let offsets = source.next..offset + 1;
            source.next = offsets.end;
            match found {
                Ok(job) => letters.push(Letter { offsets, job }),
                Err(skip) => {
                    // An attempt must include all open letters between its first and last one.
                    self.send_letters(source, std::mem::take(&mut letters), warn)
                        .await?;
                    if self.skip(offset, skip, warn) {
                        source.progress.give_up(offsets);
                    }
                }
            }
        }
        self.send_letters(source, letters, warn).await
    }

    /// Sends consecutive letters in their order. A rejected record does not stop the others.
    async fn send_letters(
        &mut self,
        source: &mut Source,
        letters: Vec<Letter>,
        warn: &dyn Fn(Offset, &str),
    ) -> Result<(), ClientError> {
        let mut parts = vec![letters];
        while let Some(mut letters) = parts.pop() {
            let bytes: usize = letters.iter().map(|it| it.job.size()).sum();
            if letters.len() == 1 || bytes <= ATTEMPT_BYTES {
                let count = letters.len();
                let refused = self.attempt(source, letters).await?;
                if count == 1 || !refused.iter().any(|(_, error)| concerns_record(error)) {
                    for (Letter { offsets, job }, error) in refused {
                        let mut why = error.to_string();
                        if error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
                            why += &format!("; the command needs WRITE on topic {}", job.to.topic);
                        }
                        if self.skip(offsets.end - 1, Skip::ForNow(why), warn) {
                            source.progress.give_up(offsets);
                        }
                    }
                    continue;
                }
                // The error does not name the record.
                letters = refused.into_iter().map(|(letter, _)| letter).collect();
            }
            parts.push(letters.split_off(letters.len() / 2));
            parts.push(letters);
        }
        Ok(())
    }

    /// Commits a new attempt, and sends its letters. Returns those that were rejected.
    async fn attempt(
        &mut self,
        source: &mut Source,
        letters: Vec<Letter>,
    ) -> Result<Vec<(Letter, ClientError)>, ClientError> {
        let results = match (letters.first(), letters.last()) {
            (Some(first), Some(last)) if self.options.execute => {
                let offsets = first.offsets.start..last.offsets.end;
                let producer = self.sender.next_producer().await?;
                source.progress.attempt = producer.map(|producer| Attempt { offsets, producer });
                self.commit(source).await?;
                let jobs: Vec<_> = letters.iter().map(|it| &it.job).collect();
                self.sender.send(&jobs, producer).await
            }
            _ => vec![Ok(()); letters.len()],
        };
        self.note_results(source, letters, results)
    }

    /// Finishes the letters that were sent, and returns the rejected ones. The attempt stays in the
    /// progress if any result is unknown.
    fn note_results(
        &mut self,
        source: &mut Source,
        letters: Vec<Letter>,
        results: Vec<Result<(), ClientError>>,
    ) -> Result<Vec<(Letter, ClientError)>, ClientError> {
        let (mut refused, mut unknown) = (Vec::new(), None);
        for (letter, result) in letters.into_iter().zip(results) {
            match result {
                Ok(()) => {
                    let topic = letter.job.to.topic.to_string();
                    *self.summary.records.entry(topic).or_default() += 1;
                    source.progress.finish(letter.offsets);
                }
                Err(error) if is_refusal(&error) => refused.push((letter, error)),
                Err(error) => unknown = Some(error),
            }
        }
        if let Some(error) = unknown {
            return Err(error);
        }
        source.progress.attempt = None;
        Ok(refused)
    }

    /// The open letters at these offsets whose records can be sent.
    async fn letters_in(
        &mut self,
        source: &Source,
        offsets: Range<Offset>,
    ) -> Result<Vec<Letter>, ClientError> {
        let (mut letters, mut start) = (Vec::new(), offsets.start);
        let mut next = source.progress.next_open(start);
        while next < offsets.end {
            let Some((found, position)) = self.read_from(source, next).await? else {
                let subject = format!("dead letters of {}", source.partition);
                return Err(ClientError::refused(subject, ErrorCode::OffsetOutOfRange));
            };
            for letter in found.into_iter().filter(|it| it.offset < offsets.end) {
                let offsets = start..letter.offset + 1;
                start = offsets.end;
                if let Ok(job) = self.origins.find(letter).await? {
                    letters.push(Letter { offsets, job });
                }
            }
            next = source.progress.next_open(position);
        }
        Ok(letters)
    }

    /// Reports a skipped letter. Returns whether it is given up.
    fn skip(&mut self, offset: Offset, skip: Skip, warn: &dyn Fn(Offset, &str)) -> bool {
        let (why, is_given_up) = match skip {
            Skip::ForNow(why) => (why, self.options.forget_skipped),
            Skip::ForGood(why) => (why.to_owned(), true),
            Skip::NotSelected => return false,
            Skip::Postponed => (
                "the committed progress cannot store more gaps between the dead letters that were sent; a run without a filter sends them all".into(),
                false,
            ),
        };
        warn(offset, &why);
        self.summary.skipped += 1;
        self.summary.kept += usize::from(!is_given_up);
        is_given_up
    }
}
