//! `klamm consume --share-group`: prints records as a member of a share group, and acknowledges them.

use std::collections::BTreeMap;
use std::io::Write;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::decoding;
use super::pipe::Pipe;
use crate::choice::chosen_topics;
use crate::error::{CliError, Result};
use crate::output::{self, note};
use crate::runtime::{self, unless_interrupted};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::name::NameOrPattern;
use klamm_client::offsets::IsolationLevel;
use klamm_client::records::writer::RecordWriter;
use klamm_client::share::{Jobs, ShareConsumer};
use klamm_client::words::plural;
use klamm_network::connection::ClientError;
use klamm_protocol::share::RELEASE;

/// Most records of one fetch (`max.poll.records`).
const POLL_RECORDS: u64 = 500;
/// `--exit-at-end` waits this long for records that are delayed, or locked by other members.
const QUIET: Duration = Duration::from_secs(3);
/// After an interrupt, the time for the running fetch, and the time to leave the group.
const LAST_STEP: Duration = Duration::from_secs(2);

type Ends = BTreeMap<TopicPartition, Bounds>;

pub struct Worker {
    pub client: Arc<Client>,
    pub group: String,
    pub topics: Vec<NameOrPattern>,
    pub writer: RecordWriter,
    /// The type of acknowledgement for printed records.
    pub answer: i8,
    pub from_beginning: bool,
    pub exit_at_end: bool,
    /// How long to wait for a record.
    pub idle: Option<Duration>,
}

impl Worker {
    pub async fn run(mut self) -> Result {
        let mut consumer =
            ShareConsumer::new(self.client.clone(), &self.group, self.topics.clone());
        let result = match unless_interrupted(self.join(&mut consumer)).await {
            Ok(ends) => self.work(&mut consumer, &ends).await,
            Err(error) => Err(error),
        };
        // Otherwise the group removes the member after its session timeout.
        let _ = timeout(LAST_STEP, consumer.leave()).await;
        let has_end = self.exit_at_end || self.idle.is_some() || self.writer.is_limited();
        match result {
            Err(CliError::Interrupted) if !has_end => decoding::outcome(&self.writer),
            result => result.and(decoding::outcome(&self.writer)),
        }
    }

    /// Returns the offsets of all partitions at the start.
    async fn join(&self, consumer: &mut ShareConsumer) -> Result<Ends> {
        let counts = chosen_topics(&self.client, &self.topics).await?;
        let partitions: Vec<_> = counts
            .iter()
            .flat_map(|(topic, count)| (0..*count).map(|n| TopicPartition::new(topic.as_str(), n)))
            .collect();
        let ends = bounds(&self.client, &partitions, IsolationLevel::ReadUncommitted).await?;
        let starts = self.client.share_offsets(&self.group).await?.starts;
        let new = ends.iter().filter(|(it, _)| !starts.contains_key(it));
        let new: BTreeMap<_, _> = new
            .map(|(it, bounds)| (it.clone(), bounds.earliest))
            .collect();
        if self.from_beginning && !new.is_empty() && !self.begin_at(&new).await? {
            note(format!(
                "warning: group {} has other members, so --from-beginning has no effect. In {}, the group starts at the position that share.auto.offset.reset specifies. To choose another position, stop the members and run 'klamm group reset-offsets'.",
                escaped(&self.group),
                plural(new.len() as i64, "new partition")
            ));
        }
        consumer.join().await?;
        Ok(ends)
    }

    /// Returns `false` if the group has members, so that its offsets cannot be set.
    async fn begin_at(&self, offsets: &BTreeMap<TopicPartition, i64>) -> Result<bool> {
        let answers = match self.client.set_share_offsets(&self.group, offsets).await {
            Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => return Ok(false),
            answers => answers?,
        };
        for (partition, answer) in answers {
            answer.map_err(|code| ClientError::refused(format!("partition {partition}"), code))?;
        }
        Ok(true)
    }

    async fn work(&mut self, consumer: &mut ShareConsumer, ends: &Ends) -> Result {
        let (mut last_record, mut quiet_since) = (Instant::now(), Instant::now());
        // A job that the reader of the output leaves behind has used one of its deliveries. So fetches begin small,
        // and grow while the reader takes everything. A released job would come back before the next one.
        let is_careful = self.answer != RELEASE && !self.writer.is_limited();
        let mut portion = if is_careful { 1 } else { POLL_RECORDS };
        while !self.writer.is_full() {
            let (polled, stop) = {
                let mut poll = pin!(consumer.poll(self.writer.room().min(portion) as i32));
                tokio::select! {
                    polled = &mut poll => (polled?, None),
                    // The fetch may have locked records. Without an acknowledgement, their delivery fails.
                    () = runtime::interrupted() => {
                        let polled = timeout(LAST_STEP, poll).await.ok().and_then(Result::ok);
                        (polled.flatten(), Some(CliError::Interrupted))
                    }
                    error = output::reader_gone() => return Err(error),
                }
            };
            let is_before_end = |it: &Jobs| {
                let last = it.records.last().zip(ends.get(&it.partition));
                last.is_some_and(|(record, bounds)| record.offset + 1 < bounds.latest)
            };
            let (is_answered, jobs) = (polled.is_some(), polled.unwrap_or_default());
            let (has_jobs, has_more) = (!jobs.is_empty(), jobs.iter().any(is_before_end));
            if has_jobs {
                self.print_and_acknowledge(consumer, jobs).await?;
                last_record = Instant::now();
                portion = POLL_RECORDS.min(2 * portion);
            }
            if has_jobs || !is_answered {
                quiet_since = Instant::now();
            }
            stop.map_or(Ok(()), Err)?;
            if self
                .idle
                .is_some_and(|idle| !has_jobs && last_record.elapsed() >= idle)
            {
                break;
            }
            if self.exit_at_end
                && !has_more
                && is_answered
                && (quiet_since.elapsed() >= QUIET
                    || unless_interrupted(self.has_reached(ends)).await?)
            {
                break;
            }
        }
        Ok(())
    }

    async fn print_and_acknowledge(
        &mut self,
        consumer: &mut ShareConsumer,
        jobs: Vec<Jobs>,
    ) -> Result {
        if let Some(decoder) = &mut self.writer.decoder {
            for it in &jobs {
                decoder.prepare(&it.partition.topic, &it.records).await?;
            }
        }
        let output = self.writer.output_of(&jobs).map_err(CliError::Output)?;
        let mut printing = pin!(print_in_background(Pipe::stdout()?, output));
        let (taken, result) = loop {
            if let Ok(printed) = timeout(consumer.renewal_interval(), &mut printing).await {
                break printed;
            }
            // If this fails and the locks expire, the acknowledgement reports it.
            let _ = consumer.renew(&jobs).await;
        };
        let printed = (self.writer.take_ends()).partition_point(|it| it.bytes <= taken);
        if let Err(error) = consumer.acknowledge(jobs, printed, self.answer).await {
            let (records, error) = (plural(printed as i64, "record"), error.to_string());
            let error = escaped(&error);
            note(format!(
                "warning: could not acknowledge {records}, which may be delivered again: {error}"
            ));
        }
        result
    }

    /// Whether the group has completed all records before these ends.
    async fn has_reached(&self, ends: &Ends) -> Result<bool> {
        let starts = self.client.share_offsets(&self.group).await?.starts;
        let is_reached = |(partition, bounds): (_, &Bounds)| {
            starts
                .get(partition)
                .is_some_and(|it| it.offset >= bounds.latest)
        };
        Ok(ends.iter().all(is_reached))
    }
}

/// Prints on another thread, so that the caller can work while the reader is slow. Returns the bytes that the
/// reader has taken, which are all unless there is an error.
async fn print_in_background(mut out: Pipe, bytes: Vec<u8>) -> (u64, Result) {
    let writing = tokio::task::spawn_blocking(move || (out.write_all(&bytes), out));
    let (written, out) = writing.await.expect("writing does not panic");
    let result = match written {
        Ok(()) => out.drained().await,
        Err(error) => Err(CliError::Output(error)),
    };
    (out.taken(), result)
}
