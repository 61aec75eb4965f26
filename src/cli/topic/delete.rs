//! `klamm topic delete`.

use clap::Args;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use serde::Serialize;

use super::timeout_ms;
use crate::choice::{chosen_topics, confirm_deletion};
use crate::connect::missing_topic;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_client::Client;
use klamm_client::cluster::topic_name;
use klamm_client::name::NameOrPattern;
use klamm_network::connection::ClientError;

/// First version that can delete by id, and has the topic names in a different field.
const BY_STATE: i16 = 6;

#[derive(Args)]
#[command(
    after_help = "In a pattern, * matches any text and ? matches one character; a regular expression begins with ^. Patterns do not match internal topics. The command lists the matching topics and asks before it deletes them.

Examples:
  klamm topic delete orders
  klamm topic delete orders payments --if-exists
  klamm topic delete 'test-*'
  klamm topic delete 'test-*' --yes"
)]
pub struct Delete {
    /// Topics to delete, with all their records; names, or patterns such as 'test-*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Delete the topics that match a pattern without asking
    #[arg(long, short)]
    yes: bool,
    /// Skip topics that do not exist
    #[arg(long)]
    if_exists: bool,
    /// Also delete internal topics, with the offsets of all groups or the state of all transactions
    #[arg(long)]
    force: bool,
}

/// The consequences of deleting an internal topic. Brokers delete it like any other, and create it
/// again empty.
fn lost_with(name: &str) -> Option<Loss> {
    match name {
        CONSUMER_OFFSETS => Some(Loss {
            effect: "all groups would lose their offsets, and read from the end or the beginning",
            instead: "'klamm group delete GROUP' deletes the offsets of one group",
        }),
        TRANSACTION_STATE => Some(Loss {
            effect: "open transactions would hang, and commits in progress could not complete",
            instead: "'klamm transaction fence ID' aborts the transaction of one id",
        }),
        SHARE_GROUP_STATE => Some(Loss {
            effect: "all share groups would get no records until their offsets are reset",
            instead: "'klamm group delete GROUP' deletes the progress of one group",
        }),
        _ => None,
    }
}

struct Loss {
    effect: &'static str,
    /// A less destructive command that the user probably wants.
    instead: &'static str,
}

#[derive(Serialize)]
struct Deleted {
    deleted: bool,
}

impl Delete {
    /// The topics to delete. The user confirms those that a pattern matches.
    async fn chosen(&self, client: &Client) -> Result<Vec<String>> {
        if !self.topics.iter().any(NameOrPattern::is_pattern) {
            return Ok(self.topics.iter().map(ToString::to_string).collect());
        }
        let counts = match self.if_exists {
            true => client.partition_counts(&self.topics).await?,
            false => chosen_topics(client, &self.topics).await?,
        };
        let topics: Vec<String> = counts.into_keys().collect();
        confirm_deletion("topic", &topics, self.yes).await?;
        Ok(topics)
    }

    pub async fn run(self, client: &Client, format: Format) -> Result {
        let topics = self.chosen(client).await?;
        if topics.is_empty() {
            return conclude(format, "topics", Vec::new(), |_, _: &Deleted| String::new());
        }
        let own = topics
            .iter()
            .find_map(|name| Some((name, lost_with(name)?)));
        if let Some((name, lost)) = own.filter(|_| !self.force) {
            return Err(CliError::failed_with_tip(
                format!("topic {name} is internal: without it, {}", lost.effect),
                format!("nothing was deleted; {}", lost.instead),
            ));
        }
        let controller = client.controller().await?;
        let version = controller.version_of::<DeleteTopicsRequest>()?;
        let names = topics.iter().map(|name| topic_name(name));
        let request = DeleteTopicsRequest::default().with_timeout_ms(timeout_ms(client));
        let request = if version >= BY_STATE {
            request.with_topics(
                names
                    .map(|name| DeleteTopicState::default().with_name(Some(name)))
                    .collect(),
            )
        } else {
            request.with_topic_names(names.collect())
        };
        let response = controller.send_version(&request, version).await?;
        let outcome =
            |row: &kafka_protocol::messages::delete_topics_response::DeletableTopicResult| {
                let name = row
                    .name
                    .as_ref()
                    .map(|name| name.to_string())
                    .unwrap_or_default();
                let result = match row.error_code.err() {
                    None => Ok(Deleted { deleted: true }),
                    Some(ErrorCode::UnknownTopicOrPartition) if self.if_exists => {
                        Ok(Deleted { deleted: false })
                    }
                    Some(code) => Err(ClientError::refused_with(
                        format!("topic {name}"),
                        code,
                        row.error_message.as_deref(),
                    )),
                };
                Outcome { name, result }
            };
        let outcomes = response.responses.iter().map(outcome).collect();
        let concluded = conclude(format, "topics", outcomes, |name, done| {
            match done.deleted {
                true => format!("Deleted topic {name}."),
                false => format!("Topic {name} does not exist."),
            }
        });
        match concluded {
            Err(CliError::Client(error))
                if error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
            {
                Err(missing_topic(client, &topics[0]).await?)
            }
            other => other,
        }
    }
}
