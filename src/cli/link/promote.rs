//! `klamm link promote`.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::losses::{self, Loss};
use super::requests::{POLL, alter, describe, request, shortened, warn, with_notes};
use crate::error::{CliError, Result};
use crate::output::{Format, lines, note, report};
use crate::{runtime, when};
use klamm_client::Client;
use klamm_client::link::selection::Selection;
use klamm_client::link::status::{LinkStatus, NoteStatus};
use klamm_client::words::plural;
use klamm_client::words::span;
use klamm_protocol::links::{
    self, Action, AlterLinksRequest, DescribedLink, DescribedMirror, Note,
};

/// How long a node may not know a promotion that another one has confirmed.
const PROPAGATION: Duration = Duration::from_secs(2);
/// Most topics in the suggested rule.
const NAMED_TOPICS: usize = 5;
/// What else is missing after a forced promotion, as far as the link has last seen.
const FORCED_NOTES: [&str; 5] = [
    links::note::GROUP_MOVED,
    links::note::HIDDEN,
    links::note::NODE_SILENT,
    links::note::TOPIC_NOT_COPIED,
    links::note::WARNING,
];

#[derive(Args)]
#[command(
    after_help = "Migrate the consumers first. Then run this command, and restart the producers with the address of this cluster: they wait until the promotion is complete. It completes when the source has had no new record for --quiet-for and the mirrors have all records, so nothing is lost or repeated. Otherwise the topics stay mirrors.

Promote the topics of one application together, including the internal topics of Kafka Streams and Connect.

--force is for a lost source. It lists what is missing, and aborts the source's open transactions. A transaction may then be committed in one partition and aborted in another.

Examples:
  klamm link promote old
  klamm link promote old --topics 'orders.*' --quiet-for 1s
  klamm link promote old --force --dry-run"
)]
pub struct Promote {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    /// Only these topics, as regular expressions [default: all topics of the link, which then copies no new
    /// topics]
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    topics: Vec<String>,
    /// How long the source must have had no new record
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = when::seconds)]
    quiet_for: Duration,
    /// How much longer to wait before the topics return to mirroring
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = when::seconds)]
    max_wait: Duration,
    /// Do not ask the source; records that are not copied yet are lost
    #[arg(long, conflicts_with_all = ["quiet_for", "max_wait"])]
    force: bool,
    /// End a promotion whose command was killed; its topics are mirrors again
    #[arg(long, conflicts_with_all = ["topics", "quiet_for", "max_wait", "force", "dry_run"])]
    cancel: bool,
    /// Check whether the promotion would complete now; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Promoted {
    link: String,
    dry_run: bool,
    forced: bool,
    topics: Vec<String>,
    /// With `forced`: every partition, as it was just before.
    partitions: Vec<Loss>,
    offsets_age_seconds: Option<f64>,
    notes: Vec<NoteStatus>,
}

#[derive(Serialize)]
struct Cancelled<'a> {
    link: &'a str,
    topics: Vec<String>,
}

impl Promote {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let before =
            runtime::unless_interrupted(describe(client, &self.name, &self.topics)).await?;
        let mirrors: Vec<&DescribedMirror> = before
            .topics
            .iter()
            .filter(|it| !it.is_promoted())
            .collect();
        if self.cancel {
            return self.cancel(client, format, &mirrors).await;
        }
        if !self.force {
            self.check(&before, &mirrors)?;
        }
        let action = if self.force {
            Action::ForcePromotion
        } else {
            Action::BeginPromotion
        };
        let begun = alter(client, &self.request(action)).await?;
        let mut notes = begun.notes;
        notes.extend(
            before
                .notes_of(&FORCED_NOTES)
                .filter(|_| self.force)
                .cloned(),
        );
        notes.extend(before.notes_of(&[links::note::GROUP_NOT_COPIED]).cloned());
        warn(&notes);
        let mut topics: Vec<String> = begun.topics.into_iter().map(|it| it.name).collect();
        topics.sort();
        if !self.force && !self.dry_run && !topics.is_empty() {
            note(format!(
                "Waiting until the source has had no new record for {}. Producers can migrate now.",
                span(self.quiet_for.as_secs_f64())
            ));
            let after = self.complete(client, &topics).await?;
            // The source may have got topics meanwhile.
            let is_new = |name: &String| {
                before
                    .topics
                    .binary_search_by(|it| it.name.cmp(name))
                    .is_err()
            };
            let promoted = after
                .topics
                .into_iter()
                .filter(DescribedMirror::is_promoted);
            topics.extend(promoted.map(|it| it.name).filter(is_new));
            topics.sort();
            topics.dedup();
        }
        let promoted = Promoted {
            link: self.name.clone(),
            dry_run: self.dry_run,
            forced: self.force,
            topics,
            partitions: mirrors
                .iter()
                .filter(|_| self.force)
                .flat_map(|it| losses::of_topic(it))
                .collect(),
            offsets_age_seconds: before
                .commits_age_ms
                .and(LinkStatus::of(&before).offsets_age_seconds),
            notes: notes.iter().map(NoteStatus::of).collect(),
        };
        format.print(&promoted, || lines(&promoted.lines()))
    }

    async fn cancel(
        &self,
        client: &Client,
        format: Format,
        mirrors: &[&DescribedMirror],
    ) -> Result {
        alter(client, &self.request(Action::CancelPromotion)).await?;
        let after = describe(client, &self.name, &self.topics).await?;
        let was_promoting = |name: &String| {
            mirrors
                .binary_search_by(|it| it.name.cmp(name))
                .is_ok_and(|at| mirrors[at].state == "promoting")
        };
        let topics = after
            .topics
            .into_iter()
            .filter(|it| !it.is_promoted())
            .map(|it| it.name);
        let cancelled = Cancelled {
            link: &self.name,
            topics: topics.filter(was_promoting).collect(),
        };
        format.print(&cancelled, || {
            format!(
                "Canceled the promotion of {}.\n",
                plural(cancelled.topics.len() as i64, "topic")
            )
        })
    }

    fn request(&self, action: Action) -> AlterLinksRequest {
        AlterLinksRequest {
            is_dry_run: self.dry_run,
            topics: Some(self.topics.clone()).filter(|it| !it.is_empty()),
            quiet_ms: self.quiet_for.as_millis() as i64,
            ..request(action, &self.name)
        }
    }

    /// Producers that have moved would wait in vain.
    fn check(&self, link: &DescribedLink, mirrors: &[&DescribedMirror]) -> Result {
        let selection = Selection::of_topics(&link.link.topics).map_err(CliError::failed)?;
        let is_selected = selection.test();
        let promoted = mirrors
            .iter()
            .filter(|it| !self.topics.is_empty() || is_selected(&it.name));
        let stopped = promoted.flat_map(|topic| {
            let stopped = topic.partitions.iter().filter(|it| it.is_stopped);
            stopped.map(|it| {
                format!(
                    "Partition {}-{}: {}.",
                    topic.name,
                    it.partition,
                    it.problem.as_deref().unwrap_or_default()
                )
            })
        });
        let items: Vec<String> = shortened(stopped.collect());
        if items.is_empty() {
            return Ok(());
        }
        Err(CliError::Several {
            message: "partitions are stopped, so nothing was promoted".into(),
            items,
            tip: Some(format!(
                "copy their topics again with `klamm link recopy {} --topics TOPIC`, or keep them as they are with --force --topics TOPIC",
                self.name
            )),
        })
    }

    /// Waits for the promotion, and cancels it after a timeout, an interrupt or an error.
    async fn complete(&self, client: &Client, topics: &[String]) -> Result<DescribedLink> {
        let no_cause = "The source was not quiet for long enough, or has not answered.";
        let mut notes = vec![Note::new(links::note::WARNING, no_cause)];
        let error = match runtime::unless_interrupted(self.wait(client, topics, &mut notes)).await {
            Ok(Some(link)) => return Ok(link),
            other => other.err(),
        };
        match alter(client, &self.request(Action::CancelPromotion)).await {
            Ok(_) => {
                let link = describe(client, &self.name, &self.topics).await?;
                // It may have been completed at the last moment.
                if is_complete(&link, topics) {
                    return Ok(link);
                }
                let tip = "try again when the cause is gone, or with a longer --max-wait; --force is only for a lost source";
                let failure = with_notes(
                    "the promotion was not completed, so the topics are mirrors again".into(),
                    &notes,
                    Some(tip.into()),
                );
                if error.is_some() {
                    report(&failure);
                }
                Err(error.unwrap_or(failure))
            }
            Err(error) => Err(CliError::failed_with_tip(
                format!(
                    "the promotion could not be cancelled, and completes when the source is quiet: {error}"
                ),
                format!("`klamm link status {}` shows its state", self.name),
            )),
        }
    }

    /// Returns the link if the promotion is complete. `notes` gets the last reasons why it is not.
    async fn wait(
        &self,
        client: &Client,
        topics: &[String],
        notes: &mut Vec<Note>,
    ) -> Result<Option<DescribedLink>> {
        let began = Instant::now();
        while began.elapsed() < self.quiet_for + self.max_wait {
            sleep(POLL).await;
            let link = describe(client, &self.name, &self.topics).await?;
            if is_complete(&link, topics) {
                return Ok(Some(link));
            }
            if began.elapsed() > PROPAGATION && link.topics.iter().all(|it| it.state != "promoting")
            {
                *notes = vec![Note::new(
                    links::note::WARNING,
                    "Another command has cancelled it.",
                )];
                break;
            }
            let waits: Vec<Note> = link
                .notes
                .into_iter()
                .filter(|it| it.kind == links::note::PROMOTION_WAITS)
                .collect();
            if !waits.is_empty() {
                *notes = waits;
            }
        }
        Ok(None)
    }
}

/// A topic that matches and has appeared during a partial promotion is not a part of it.
fn is_complete(link: &DescribedLink, topics: &[String]) -> bool {
    let mut awaited = link
        .topics
        .iter()
        .filter(|it| topics.binary_search(&it.name).is_ok());
    awaited.all(DescribedMirror::is_promoted)
}

impl Promoted {
    fn lines(&self) -> Vec<String> {
        if self.topics.is_empty() {
            return vec![format!("Link {} has nothing left to promote.", self.link)];
        }
        let verb = if self.dry_run {
            "Would promote"
        } else {
            "Promoted"
        };
        let how = if self.forced { " by force" } else { "" };
        let mut lines = vec![format!(
            "{verb} {} of link {}{how}.",
            plural(self.topics.len() as i64, "topic"),
            self.link
        )];
        if self.forced {
            lines.extend(losses::describe(&self.partitions, self.offsets_age_seconds));
        } else if !self.dry_run {
            let topics = if self.topics.len() > NAMED_TOPICS {
                vec!["TOPIC".to_owned()]
            } else {
                self.topics.clone()
            };
            lines.push("Records that still reach the source would be missing here. A source with ACLs rejects them with this ACL, which you must remove to roll back:".into());
            lines.push(format!(
                "  kafka-acls.sh --bootstrap-server SOURCE --add --deny-principal 'User:*' --operation Write --topic {}",
                topics.join(" --topic ")
            ));
            lines.push(format!(
                "`klamm link status {}` reports such records until you delete the link.",
                self.link
            ));
        }
        lines
    }
}
