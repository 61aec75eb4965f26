//! Reads the audit log up to its present end, for `klamm audit`.

mod continuity;
mod line;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

pub use self::continuity::Continuity;
pub use self::line::Filter;
use self::line::{HEADING, Line};
use crate::bounds::{bounds, offsets_at};
use crate::consumer::{ConsumerOptions, Polled};
use crate::every_node::{NodeResponse, ask_every_node};
use crate::times::shown;
use crate::{Client, Consumer};
use klamm_base::audit::topic::{AUDIT, SINCE_LEVEL, is_audit_log};
use klamm_base::ids::{BrokerId, Offset, TopicPartition};
use klamm_base::{ErrorCode, visible};
use klamm_network::connection::ClientError;
use klamm_protocol::node_state::{
    AUDIT_BUFFER, AUDIT_TOPIC, DescribeNodeRequest, DescribeNodeResponse,
};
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
        let position = match filter.since {
            Some(since) => offsets_at(&client, only, since, options.isolation).await?[&partition],
            None => stored.earliest,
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
                Polled::OutOfRange { .. } => {
                    let message = "the oldest records expired while they were read; try again";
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

    fn add(&mut self, record: &Record, lines: &mut String) {
        let json = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
        let line: Line = serde_json::from_str(&json).unwrap_or_default();
        let Some(id) = line.id() else {
            return self.continuity.add_unreadable(record.offset);
        };
        if !self.continuity.add(id, &line) || !line.passes(&self.filter) {
            return;
        }
        self.count += 1;
        let heading = if self.count == 1 { HEADING } else { "" };
        let written = match self.form {
            Form::Text => write!(lines, "{heading}{line}"),
            Form::Json => writeln!(lines, "{}", visible::json(&json)),
            Form::Nothing => Ok(()),
        };
        written.expect("a string takes any text");
    }
}

impl NodeResponse for DescribeNodeResponse {
    const SUBJECT: &str = "the state of the nodes";
    const LEVEL: i16 = SINCE_LEVEL;
    const PATIENCE: Duration = Duration::from_secs(5);

    fn sender(&self) -> (&str, BrokerId) {
        (&self.cluster_id, self.node_id)
    }

    fn error_code(&self) -> i16 {
        self.error_code
    }
}

/// A sentence for each node whose latest records the topic may lack. No later record can show that.
pub async fn open_ends(
    client: &Client,
    continuity: &Continuity,
) -> Result<Vec<String>, ClientError> {
    let (mut ends, mut members) = (Vec::new(), BTreeSet::new());
    let add = |node: DescribeNodeResponse| {
        members.insert(node.node_id);
        let concerns = node
            .concerns
            .iter()
            .filter(|it| [AUDIT_BUFFER, AUDIT_TOPIC].contains(&&*it.kind));
        ends.extend(concerns.map(|it| it.problem.to_string()));
    };
    let unanswered = ask_every_node(client, &DescribeNodeRequest {}, add).await?;
    let recorded = BTreeSet::from_iter(continuity.periods().map(|(node, ..)| node));
    if !continuity.begins_late {
        ends.extend(
            members
                .difference(&recorded)
                .map(|node| format!("The log has no record of node {node}.")),
        );
    }
    members.extend(unanswered.nodes());
    ends.extend(unanswered.notes(|_, nodes| {
        format!("There is no answer from {nodes}, so the latest records can be missing.")
    }));
    for (node, _, until) in continuity
        .periods()
        .filter(|(node, ..)| !members.contains(node))
    {
        ends.push(format!(
            "Node {node} has left the cluster, so its records after {} can be missing.",
            shown(until)
        ));
    }
    Ok(ends)
}
