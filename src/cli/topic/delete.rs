//! `klamm topic delete`.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;

use super::trash::{check_places, confirm_with_trash, tell_of_undo};
use crate::choice::{chosen_topics, confirm_deletion};
use crate::connect::missing_topic;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_base::own_topics::is_own;
use klamm_client::Client;
use klamm_client::erasure::Erased;
use klamm_client::name::NameOrPattern;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(
    after_help = "A deleted topic stays in the trash for a day, and 'klamm topic restore' brings it back. --permanent erases it from every disk, together with the deleted topics that had its name. If the data may still exist somewhere, such as on a stopped node or in the bucket, the command reports where and exits with 1.

In a pattern, * matches any text and ? matches one character; a regular expression begins with ^. Patterns do not match internal topics. The command lists the matching topics and asks before it deletes them.

Examples:
  klamm topic delete orders
  klamm topic delete orders payments --if-exists
  klamm topic delete 'test-*' --dry-run
  klamm topic delete 'test-*' --yes
  klamm topic delete orders --permanent
  klamm topic delete '*' --deleted --permanent    # empties the trash of all topics"
)]
pub struct Delete {
    /// Topics to delete, with all their records; names, or patterns such as 'test-*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Do not ask for confirmation. A script needs this only for patterns
    #[arg(long, short)]
    yes: bool,
    /// Skip topics that do not exist
    #[arg(long)]
    if_exists: bool,
    /// Skip the trash, and erase the topics from every disk
    #[arg(long)]
    permanent: bool,
    /// With --permanent: erase only deleted topics, and keep those that exist
    #[arg(long, requires = "permanent")]
    deleted: bool,
    /// Also delete internal topics, with all schemas, the offsets of all groups or the state of all transactions
    #[arg(long)]
    force: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Deleted {
    /// False if the topic does not exist, and for a dry run.
    deleted: bool,
    existed: bool,
    /// Only with --permanent.
    #[serde(flatten)]
    erased: Option<Erased>,
}

impl Delete {
    /// The topics to delete.
    async fn chosen(&self, client: &Client) -> Result<Vec<String>> {
        if !self.topics.iter().any(NameOrPattern::is_pattern) {
            return Ok(self.topics.iter().map(ToString::to_string).collect());
        }
        let mut counts = match self.if_exists {
            true => client.partition_counts(&self.topics).await?,
            false => chosen_topics(client, &self.topics).await?,
        };
        let registry_topic = client.registry_topic().await?;
        let is_named = |name: &str| self.topics.iter().any(|it| it.text() == name);
        counts.retain(|name, _| is_named(name) || !is_own(name, &registry_topic));
        let topics: Vec<String> = counts.into_keys().collect();
        Ok(topics)
    }

    /// The deleted topics that the arguments name. A name counts even if its topic has left the trash.
    async fn chosen_in_trash(&self, client: &Client) -> Result<BTreeSet<String>> {
        let trashed = client
            .trash()
            .await?
            .topics
            .into_iter()
            .filter(|it| it.is_topic());
        let matching = trashed
            .map(|it| it.name)
            .filter(|name| self.topics.iter().any(|it| it.matches(name)));
        let named = self.topics.iter().filter(|it| !it.is_pattern());
        Ok(matching.chain(named.map(ToString::to_string)).collect())
    }

    pub async fn run(self, client: &Client, format: Format) -> Result {
        if self.permanent {
            client.check_erasure().await?;
        }
        let topics = match self.deleted {
            true => Vec::from_iter(self.chosen_in_trash(client).await?),
            false => self.chosen(client).await?,
        };
        if topics.is_empty() {
            if self.deleted {
                note("The trash has no matching topics.");
            }
            return conclude(format, "topics", Vec::new(), |_, _: &Deleted| String::new());
        }
        let names: Vec<&str> = topics.iter().map(String::as_str).collect();
        let has_pattern = self.topics.iter().any(NameOrPattern::is_pattern);
        let yes = self.yes || self.dry_run;
        let existing = if self.deleted { &[][..] } else { &names };
        let trash = confirm_with_trash(
            client,
            client.loss_of_topics(existing),
            self.permanent,
            yes || has_pattern,
        )
        .await?;
        confirm_deletion(
            if self.deleted {
                "deleted topic"
            } else {
                "topic"
            },
            &topics,
            yes || !has_pattern,
        )
        .await?;
        let own = super::own_topics(self.force);
        let results = if self.deleted {
            names.iter().map(|_| Ok(())).collect()
        } else if self.dry_run {
            client.preview_deletion_of_topics(&names, own).await?
        } else {
            client.delete_topics(&names, own).await?
        };
        let mut outcomes = Vec::new();
        for (name, result) in topics.iter().cloned().zip(results) {
            let result = self.finish(client, &name, result).await;
            outcomes.push(Outcome { name, result });
        }
        let done = || {
            outcomes
                .iter()
                .filter_map(|it| Some((&*it.name, it.result.as_ref().ok()?)))
        };
        let undoable = Vec::from_iter(
            done()
                .filter(|(_, it)| it.deleted)
                .map(|(name, _)| name.to_owned()),
        );
        let places = Vec::from_iter(
            done()
                .flat_map(|(_, it)| &it.erased)
                .flat_map(|it| it.remaining.clone()),
        );
        let concluded = conclude(format, "topics", outcomes, |name, done| {
            done.line(name, self.deleted)
        });
        tell_of_undo(
            trash,
            format,
            &Vec::from_iter(undoable.iter().map(String::as_str)),
        );
        let checked = check_places(&places);
        match concluded {
            Err(CliError::Client(error))
                if error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
            {
                Err(missing_topic(client, &topics[0]).await?)
            }
            other => other.and(checked),
        }
    }

    /// With --permanent, a topic that does not exist is still erased, so that the command can be repeated.
    async fn finish(
        &self,
        client: &Client,
        name: &str,
        deletion: Result<(), ClientError>,
    ) -> Result<Deleted, ClientError> {
        let is_missing =
            |error: &ClientError| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        let mut existed = match deletion {
            Err(error) if is_missing(&error) && (self.if_exists || self.permanent) => false,
            other => other.map(|()| !self.deleted)?,
        };
        let erased = match self.permanent && !self.dry_run {
            true => Some(client.erase_deleted_topics(name).await?),
            false => None,
        };
        if self.permanent && self.dry_run && !existed {
            existed = client
                .trash()
                .await?
                .topics
                .iter()
                .any(|it| it.is_topic() && it.name == name);
        }
        existed |= erased.as_ref().is_some_and(|it| it.emptied_topics > 0);
        Ok(Deleted {
            deleted: existed && !self.dry_run,
            existed,
            erased,
        })
    }
}

impl Deleted {
    fn line(&self, name: &str, is_of_trash: bool) -> String {
        let topic = if is_of_trash {
            "the deleted topic"
        } else {
            "topic"
        };
        match (&self.erased, self.existed) {
            (Some(erased), true) if erased.remaining.is_empty() => {
                format!("Erased {topic} {name}. No disk has it any more.")
            }
            (Some(_), true) if is_of_trash => format!("Removed {topic} {name} from the trash."),
            (Some(erased), false) if erased.remaining.is_empty() => format!(
                "Found no topic {name} to delete. No disk has a deleted topic with this name."
            ),
            (Some(_), false) => format!("Found no topic {name} to delete."),
            (_, true) if self.deleted => format!("Deleted topic {name}."),
            (_, true) => format!("Would delete {topic} {name}."),
            (None, false) => format!("Topic {name} does not exist."),
        }
    }
}
