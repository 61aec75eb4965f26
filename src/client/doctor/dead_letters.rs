//! Finds new dead letters that were not sent back. That needs their headers, so the caller reads them
//! with its own rights.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::timeout;

use super::diagnosis::Diagnosis;
use crate::Client;
use crate::bounds::offsets_at;
use crate::cluster::Topics;
use crate::offsets::IsolationLevel;
use crate::redrive::{Newest, Redrive, RedriveError, RedriveOptions};
use crate::words::{argument, duration, plural};
use klamm_base::findings::{Finding, Kind};
use klamm_base::ids::{TimestampMs, TopicPartition};
use klamm_protocol::doctor::DeadLetterQueue;

/// Older letters are taken to be known.
const NEW_MS: i64 = 86_400_000;
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum decompressed size of a batch.
const READ_BYTES: usize = 16 << 20;

impl Diagnosis {
    pub fn has_dead_letter_queues(&self) -> bool {
        !self.dead_letter_queues.is_empty()
    }

    /// It decompresses records, so a node must give it a thread.
    pub fn add_dead_letters(&mut self, client: Arc<Client>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            if !self.has_dead_letter_queues() {
                return;
            }
            let why = match timeout(TIMEOUT, self.count_dead_letters(client)).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "that takes too long for all groups together".into(),
            };
            self.gaps
                .push(format!("Not all dead letters were counted: {why}."));
        })
    }

    async fn count_dead_letters(&mut self, client: Arc<Client>) -> Result<(), RedriveError> {
        let queues = std::mem::take(&mut self.dead_letter_queues);
        let names = Vec::from_iter(queues.iter().map(|it| it.topic.as_str()));
        let mut topics = client.metadata(Topics::Named(&names), false).await?.topics;
        let mut partitions = Vec::new();
        for (name, topic) in &mut topics {
            // The status reports offline partitions.
            topic.partitions.retain(|it| it.leader.is_some());
            partitions.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| TopicPartition::new(&**name, it.partition)),
            );
        }
        let firsts = offsets_at(
            &client,
            &partitions,
            self.now - NEW_MS,
            IsolationLevel::ReadUncommitted,
        )
        .await?;
        let with_new = firsts.iter().filter(|(_, offset)| **offset >= 0);
        let with_new = with_new.map(|(it, _)| &*it.topic).collect::<BTreeSet<_>>();
        for queue in queues
            .iter()
            .filter(|it| with_new.contains(it.topic.as_str()))
        {
            let options = RedriveOptions {
                selection: None,
                group: queue.group.to_string(),
                execute: false,
                forget_skipped: false,
                read_max_bytes: READ_BYTES,
                skipped_jobs: false,
            };
            let run = Redrive::open(client.clone(), &topics[queue.topic.as_str()], options).await?;
            if let Some(finding) = finding(queue, &run.newest().await?, self.now) {
                self.insert(finding);
            }
        }
        Ok(())
    }
}

fn finding(queue: &DeadLetterQueue, letters: &Newest, now: TimestampMs) -> Option<Finding> {
    let age = Some(now.saturating_sub(letters.timestamp?)).filter(|age| *age < NEW_MS)?;
    let cause = format!(
        "The group has {}{} in {}. The newest is {} old.",
        if letters.has_more { "at least " } else { "" },
        plural(letters.count as i64, "dead letter"),
        queue.topic,
        duration(age)
    );
    let advice = format!(
        "Remove the cause, and send them back with `klamm share redrive {} --execute`.",
        argument(&queue.group, "GROUP")
    );
    Some(
        Finding::new(Kind::DeadLetters, cause, advice)
            .group(&queue.group)
            .topic(&queue.topic)
            .count(letters.count)
            .at(now),
    )
}
