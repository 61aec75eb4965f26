//! The main loop of `klamm consume`: prints records until a condition ends it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, interval, sleep, timeout};

use super::decoding;
use super::membership::{Assigned, COMMIT_INTERVAL, Membership, warn_of_truncation};
use super::pipe::Pipe;
use crate::error::{CliError, Result};
use crate::output::{self, note};
use crate::runtime;
use klamm_base::ErrorCode;
use klamm_base::ids::{NO_LEADER_EPOCH, Offset, TopicPartition};
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::search::Selection;

use klamm_client::consumer::{Epochs, Fetched, Polled, Position};
use klamm_client::name::NameOrPattern;
use klamm_client::offsets::IsolationLevel;
use klamm_client::records::choice::Choice;
use klamm_client::records::latest::Latest;
use klamm_client::records::writer::{RecordEnd, RecordWriter};
use klamm_client::watch::{PartitionCounts, TopicWatch};
use klamm_client::{Client, Consumer};
use klamm_network::connection::ClientError;

/// See the module.
pub struct Reading {
    pub client: Arc<Client>,
    pub consumer: Consumer,
    pub writer: RecordWriter,
    pub isolation: IsolationLevel,
    pub topics: Vec<NameOrPattern>,
    pub choice: Choice,
    /// Reports added partitions; `None` if reading ends at the current end.
    pub watch: Option<TopicWatch>,
    /// Partitions that are read, or were read completely.
    pub known: BTreeSet<TopicPartition>,
    pub group: Option<Membership>,
    /// Where to stop in each partition; `None` reads without end.
    pub stop_at: Option<BTreeMap<TopicPartition, Offset>>,
    pub selection: Option<Selection>,
    /// Whether newly assigned partitions are read only to their current ends.
    pub exit_at_end: bool,
    /// How long to wait for a record.
    pub idle: Option<Duration>,
    /// The latest records, which are printed at the end.
    pub latest: Option<Latest>,
    pub out: Pipe,
    /// In a group: the fetches whose output the reader has not taken completely.
    pub printed: VecDeque<Printed>,
}

/// The output of one fetch.
pub struct Printed {
    partition: TopicPartition,
    /// The bytes that were written before it.
    start: u64,
    ends: Vec<RecordEnd>,
    epochs: Epochs,
    /// The position after its records; `None` if not all of them were written.
    done: Option<Position>,
}

/// After an interrupt, the time for the reader of the output to take the rest.
const LAST_READ: Duration = Duration::from_secs(1);

impl Reading {
    /// Reads until an end condition is reached, no record arrives in time, the reader of the output
    /// is gone, or the command is interrupted.
    pub async fn run(mut self) -> Result {
        let result = tokio::select! {
            result = self.join_and_read() => result,
            () = runtime::interrupted() => Err(CliError::Interrupted),
            error = output::reader_gone() => Err(error),
        };
        let interrupted = matches!(result, Err(CliError::Interrupted));
        let result = match result {
            Err(CliError::Interrupted) if !self.has_end() => Ok(()),
            result => result,
        };
        let written = self.write_latest();
        let left = self.leave(interrupted).await;
        written
            .and(left)
            .and(result)
            .and(decoding::outcome(&self.writer))
    }

    /// This future may be dropped while it waits. Printed records can still be committed
    /// afterwards.
    async fn join_and_read(&mut self) -> Result {
        if self.group.is_some() {
            self.join().await?;
        }
        let mut commit = interval(COMMIT_INTERVAL);
        let mut last = Instant::now();
        loop {
            if self.is_complete() {
                let again = self
                    .latest
                    .as_mut()
                    .map(Latest::further_back)
                    .unwrap_or_default();
                if again.is_empty() {
                    return Ok(());
                }
                self.assign(again);
                continue;
            }
            let idle_left = self.idle.map(|idle| idle.saturating_sub(last.elapsed()));
            tokio::select! {
                polled = self.consumer.poll() => match polled {
                    Ok(Polled::Records(fetched)) => {
                        if !fetched.records.is_empty() {
                            last = Instant::now();
                        }
                        self.on_records(fetched).await?;
                    }
                    Ok(Polled::OutOfRange { partition, offset }) => self.on_out_of_range(&partition, offset).await?,
                    Ok(Polled::Truncated { partition, offset, end }) => self.on_truncated(&partition, offset, end).await?,
                    Err(error) => self.on_error(error).await?,
                },
                rebalance = rebalance(&mut self.group) => {
                    rebalance?;
                    self.join().await?;
                }
                counts = grown(&mut self.watch) => self.on_grown(counts).await?,
                _ = commit.tick(), if self.group.is_some() => self.commit().await?,
                () = sleep(idle_left.unwrap_or_default()), if idle_left.is_some() => return Ok(()),
            }
        }
    }

    /// Partitions were added. All of their records are new.
    async fn on_grown(&mut self, counts: PartitionCounts) -> Result {
        if let Some(group) = &mut self.group {
            return match group.grown(&counts) {
                true => self.join().await,
                false => Ok(()),
            };
        }
        let mut added = self.choice.of_grown(&counts);
        added.retain(|partition| !self.known.contains(partition));
        for (partition, Bounds { earliest, .. }) in
            bounds(&self.client, &added, self.isolation).await?
        {
            note(format!("Reading {partition}, which was added."));
            self.consumer.add(partition.clone(), earliest);
            self.known.insert(partition);
        }
        Ok(())
    }

    /// A deleted topic ends the command, unless a pattern selects the topics.
    async fn on_error(&mut self, error: ClientError) -> Result {
        let is_deleted = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        if !is_deleted || !self.topics.iter().any(NameOrPattern::is_pattern) {
            return Err(error.into());
        }
        let existing = self.client.partition_counts(&self.topics).await?;
        let is_left = |partition: &TopicPartition| existing.contains_key(&*partition.topic);
        if self.known.iter().all(is_left) {
            return Err(error.into());
        }
        self.consumer.retain(is_left);
        self.known.retain(is_left);
        Ok(())
    }

    /// Whether the command has an end condition. An interruption before that is a failure.
    fn has_end(&self) -> bool {
        self.stop_at.is_some()
            || self.exit_at_end
            || self.idle.is_some()
            || self.writer.is_limited()
    }

    fn is_complete(&self) -> bool {
        self.writer.is_full() || self.stop_at.is_some() && self.consumer.is_empty()
    }

    async fn on_records(&mut self, fetched: Fetched) -> Result {
        let Fetched {
            partition,
            mut records,
            position,
            epochs,
            ..
        } = fetched;
        let stop = self
            .stop_at
            .as_ref()
            .and_then(|ends| ends.get(&partition))
            .copied()
            .unwrap_or(Offset::MAX);
        let done = position.min(stop);
        records.truncate(records.partition_point(|it| it.offset < stop));
        if let Some(selection) = &mut self.selection {
            selection
                .retain(&partition, &mut records, self.writer.decoder.as_mut())
                .await?;
        }
        if let Some(decoder) = &mut self.writer.decoder {
            decoder.prepare(&partition.topic, &records).await?;
        }
        match &mut self.latest {
            Some(latest) => latest.keep(&partition, records),
            None => {
                let start = self.out.written();
                let unwritten = self.writer.write(&partition, records, &mut self.out);
                let done = unwritten.as_ref().ok().map(|it| it.unwrap_or(done));
                if self.group.is_some() {
                    self.printed.push_back(Printed {
                        partition: partition.clone(),
                        start,
                        ends: self.writer.take_ends(),
                        done: done.map(|offset| position_at(&epochs, offset)),
                        epochs,
                    });
                    self.note_taken();
                }
                unwritten.map_err(CliError::Output)?;
            }
        }
        if position >= stop {
            self.consumer.remove(&partition);
        }
        Ok(())
    }

    /// Lets the group commit the records that the reader of the output has taken.
    fn note_taken(&mut self) {
        let Some(group) = &mut self.group else {
            return;
        };
        let taken = self.out.taken();
        while let Some(first) = self.printed.front() {
            let count = (first.ends).partition_point(|it| first.start + it.bytes <= taken);
            match first.done.filter(|_| count == first.ends.len()) {
                Some(done) => group.done(&first.partition, done),
                None => {
                    if let Some(last) = first.ends[..count].last() {
                        group.done(
                            &first.partition,
                            position_at(&first.epochs, last.offset + 1),
                        );
                    }
                    return;
                }
            }
            self.printed.pop_front();
        }
    }

    /// The group continues at another position, after the records that were printed so far.
    fn continue_at(&mut self, partition: &TopicPartition, position: Position) {
        if self.group.is_some() {
            self.printed.push_back(Printed {
                partition: partition.clone(),
                start: self.out.written(),
                ends: Vec::new(),
                epochs: Epochs::default(),
                done: Some(position),
            });
        }
    }

    fn write_latest(&mut self) -> Result {
        let Some(latest) = self.latest.take() else {
            return Ok(());
        };
        let records: Vec<_> = latest.into_records().collect();
        let written = self.writer.write_latest(records, &mut self.out);
        written.map_err(CliError::Output)
    }

    async fn on_truncated(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        end: Position,
    ) -> Result {
        warn_of_truncation(partition, offset, end);
        self.continue_at(partition, end);
        // The log may no longer reach the end of reading.
        if let Some(stop) = self
            .stop_at
            .as_mut()
            .and_then(|ends| ends.get_mut(partition))
        {
            let found = bounds(
                &self.client,
                std::slice::from_ref(partition),
                self.isolation,
            )
            .await?;
            *stop = found
                .get(partition)
                .map_or(*stop, |log| log.latest.min(*stop));
            if end.offset >= *stop {
                self.consumer.remove(partition);
            }
        }
        Ok(())
    }

    /// The offset is outside of the log, because records were deleted or the log was truncated.
    /// Continues at the nearest end of the log.
    async fn on_out_of_range(&mut self, partition: &TopicPartition, offset: Offset) -> Result {
        let found = bounds(
            &self.client,
            std::slice::from_ref(partition),
            self.isolation,
        )
        .await?;
        let Some(Bounds { earliest, latest }) = found.get(partition).copied() else {
            return Ok(());
        };
        let (next, why) = match offset {
            _ if offset < earliest => (earliest, "were deleted"),
            _ if offset > latest => (latest, "no longer exist"),
            // The records exist by now.
            _ => {
                self.consumer.seek(partition, offset);
                return Ok(());
            }
        };
        note(format!(
            "warning: records of {partition} from offset {offset} {why}; continuing at offset {next}"
        ));
        self.continue_at(partition, next.into());
        // The end of reading may have been deleted, too.
        match self.stop_at.as_ref().and_then(|ends| ends.get(partition)) {
            Some(stop) if next >= *stop => self.consumer.remove(partition),
            _ => self.consumer.seek(partition, next),
        }
        Ok(())
    }

    async fn join(&mut self) -> Result {
        // Reading continues at the committed offsets, so it would print the records in the pipe again.
        self.out.drained().await?;
        self.commit().await?;
        let Some(group) = &mut self.group else {
            return Ok(());
        };
        let Assigned { positions, bounds } = group.join().await?;
        if self.exit_at_end {
            self.stop_at = Some(
                bounds
                    .iter()
                    .map(|(partition, bounds)| (partition.clone(), bounds.latest))
                    .collect(),
            );
        }
        self.assign(positions);
        Ok(())
    }

    /// Reads these partitions, except those that were already read completely.
    pub fn assign(&mut self, positions: BTreeMap<TopicPartition, impl Into<Position>>) {
        let ends = self.stop_at.as_ref();
        let open = |partition: &TopicPartition, position: Offset| {
            ends.is_none_or(|ends| ends.get(partition).is_some_and(|end| position < *end))
        };
        self.consumer.assign(
            positions
                .into_iter()
                .map(|(partition, position)| (partition, position.into()))
                .filter(|(partition, position): &(_, Position)| open(partition, position.offset)),
        );
    }

    async fn commit(&mut self) -> Result {
        self.note_taken();
        match &mut self.group {
            Some(group) => group.commit().await,
            None => Ok(()),
        }
    }

    /// After an interrupt, waits only briefly.
    async fn leave(&mut self, mut interrupted: bool) -> Result {
        if self.group.is_some() && interrupted {
            let _ = timeout(LAST_READ, self.out.drained()).await;
        } else if self.group.is_some() {
            tokio::select! {
                _ = self.out.drained() => {}
                () = runtime::interrupted() => interrupted = true,
            }
        }
        self.note_taken();
        let Some(group) = &mut self.group else {
            return Ok(());
        };
        tokio::select! {
            left = group.leave() => return left,
            () = sleep(runtime::FAREWELL), if interrupted => {}
            () = runtime::interrupted() => {}
        }
        group.uncommitted()
    }
}

fn position_at(epochs: &Epochs, offset: Offset) -> Position {
    let epoch = epochs.before(offset).unwrap_or(NO_LEADER_EPOCH);
    Position { offset, epoch }
}

async fn grown(watch: &mut Option<TopicWatch>) -> PartitionCounts {
    match watch {
        Some(watch) => watch.grown().await,
        None => std::future::pending().await,
    }
}

async fn rebalance(group: &mut Option<Membership>) -> Result {
    match group {
        Some(group) => group.rebalance().await,
        None => std::future::pending().await,
    }
}
