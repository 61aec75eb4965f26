//! Reads the audit log up to its present end, for `klamm audit`.

mod continuity;
mod line;
mod nodes;

use std::fmt::Write;
use std::sync::Arc;

use futures_util::future::BoxFuture;

pub use self::continuity::Continuity;
pub use self::line::Filter;
use self::line::{HEADING, Line};
pub use self::nodes::Nodes;
use crate::bounds::{bounds, offsets_at};
use crate::consumer::{ConsumerOptions, Polled};
use crate::{Client, Consumer};
use klamm_base::audit::topic::{AUDIT, is_audit_log};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::{ErrorCode, visible};
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned::Record;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Text,
    /// Each record as it is stored, on one line.
    Json,
    /// Only finds the gaps.
    Nothing,
}

pub struct AuditReader {
    consumer: Consumer,
    position: Offset,
    end: Offset,
    filter: Filter,
    form: Form,
    /// The records that have passed the filter.
    pub count: u64,
    pub continuity: Continuity,
}

impl AuditReader {
    /// `None` if the cluster has no audit log.
    pub async fn open(
        client: Arc<Client>,
        filter: Filter,
        form: Form,
    ) -> Result<Option<Self>, ClientError> {
        match client.topic(AUDIT, false).await {
            Ok(topic) if is_audit_log(AUDIT, topic.id) => {}
            Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
                return Err(error);
            }
            _ => return Ok(None),
        }
        let (options, partition) = (ConsumerOptions::default(), TopicPartition::new(AUDIT, 0));
        let only = std::slice::from_ref(&partition);
        let stored = bounds(&client, only, options.isolation).await?[&partition];
        // A gap can begin long before the period, and only the records before it show that.
        let position = match filter.since.filter(|_| form != Form::Nothing) {
            Some(since) => offsets_at(&client, only, since, options.isolation).await?[&partition],
            None => stored.earliest,
        };
        // No record is so new.
        let position = if position < 0 {
            stored.latest
        } else {
            position
        };
        let mut consumer = Consumer::new(client, options).with_end(true);
        consumer.add(partition, position);
        let mut continuity = Continuity::default();
        continuity.begins_late = position > 0;
        Ok(Some(Self {
            consumer,
            position,
            end: stored.latest,
            filter,
            form,
            count: 0,
            continuity,
        }))
    }

    /// The next part of the output; `None` at the end.
    pub fn next_lines(&mut self) -> BoxFuture<'_, Result<Option<String>, ClientError>> {
        Box::pin(async move {
            if self.position >= self.end {
                return Ok(None);
            }
            let fetched = match self.consumer.poll().await? {
                Polled::Records(fetched) => fetched,
                Polled::OutOfRange { .. } | Polled::Truncated { .. } => {
                    let message =
                        "records expired or were truncated while they were read; try again";
                    return Err(ClientError::refused_with(
                        AUDIT,
                        ErrorCode::OffsetOutOfRange,
                        Some(message),
                    ));
                }
            };
            self.position = fetched.position;
            let mut lines = String::new();
            for record in &fetched.records {
                self.add(record, &mut lines);
            }
            Ok(Some(lines))
        })
    }

    /// A sentence for each loss in the period.
    pub fn gaps(&self) -> Vec<String> {
        self.continuity.gaps(self.filter.since)
    }

    fn add(&mut self, record: &Record, lines: &mut String) {
        let json = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
        let mut line: Line = serde_json::from_str(&json).unwrap_or_default();
        let Some(id) = line.id() else {
            return self
                .continuity
                .add_unreadable(record.offset, record.timestamp);
        };
        if !self.continuity.add(id, &line) || !line.passes(&self.filter) {
            return;
        }
        self.count += 1;
        line.drop_other_topics(&self.filter);
        let heading = if self.count == 1 { HEADING } else { "" };
        let written = match self.form {
            Form::Text => write!(lines, "{heading}{line}"),
            Form::Json => writeln!(lines, "{}", visible::json(&json)),
            Form::Nothing => Ok(()),
        };
        written.expect("a string takes any text");
    }
}
