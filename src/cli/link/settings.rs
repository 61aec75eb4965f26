//! `klamm link create`, `alter`, `recopy` and `delete`.

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::requests::{POLL, alter, describe, request, warn};
use crate::connect::source::SourceOptions;
use crate::error::{CliError, Result};
use crate::output::Format;
use klamm_base::units;
use klamm_client::Client;
use klamm_client::link::status::NoteStatus;
use klamm_client::words::{plural, size};
use klamm_protocol::links::{self, Action, AlterLinksRequest, AlterLinksResponse};

/// The options of `create` and `alter`.
#[derive(Args)]
struct Settings {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    source: SourceOptions,
    /// Topics to leave out, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    exclude_topics: Option<Vec<String>>,
    /// Groups whose offsets are copied, as regular expressions [default: all]
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    groups: Option<Vec<String>>,
    /// Groups to leave out, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    exclude_groups: Option<Vec<String>>,
    /// Bytes per second that all nodes together fetch; 0 is no limit [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = units::size)]
    rate: Option<u64>,
    /// Forward produced records to the source, so that producers can migrate before the promotion
    #[arg(long)]
    forward_writes: bool,
    /// Check everything; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
#[command(
    after_help = "A node first checks the addresses of all source brokers, the permissions at the source, the topic names and the free disk space. The user at the source needs READ and DESCRIBE_CONFIGS on the topics, and DESCRIBE on the groups and on the cluster. The cluster stores the credentials and never shows them.

A pattern must match a whole name. A name that begins with __ matches only a pattern that begins with __. Matching topics that are created later are also copied.

Examples:
  klamm link create old --from old.example:9092 --topics '.*'
  klamm link create old --client-config old.properties --topics 'orders.*' _schemas --rate 50MiB
  klamm link create back --from second.example:9092 --topics '.*' --adopt --recopy"
)]
pub struct Create {
    #[command(flatten)]
    settings: Settings,
    /// Topics to copy, as regular expressions; '.*' is all
    #[arg(long, value_name = "PATTERN", num_args = 1.., required = true)]
    topics: Vec<String>,
    /// Turn existing topics into mirrors if their last batches equal the source's. The source's offsets of
    /// groups replace those here
    #[arg(long)]
    adopt: bool,
    /// Copy topics again if they cannot be adopted. Their existing records are quarantined for seven days
    #[arg(long, requires = "adopt")]
    recopy: bool,
}

#[derive(Args)]
#[command(
    after_help = "Use this command for a topic with a stopped partition. Stop the topic's consumers in this cluster first. Each node quarantines the existing records for seven days, and `klamm cluster status` shows where.

Examples:
  klamm link recopy old --topics orders --dry-run
  klamm link recopy old --topics orders"
)]
pub struct Recopy {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    /// Mirrors to copy again, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1.., required = true)]
    topics: Vec<String>,
    /// Check everything; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
#[command(
    after_help = "Each option replaces the previous value; an empty pattern matches nothing. A topic that no longer matches stays a mirror until you delete it, or promote it with --topics. A new address needs --client-config again.

Examples:
  klamm link alter old --pause
  klamm link alter old --rate 0 --resume
  klamm link alter old --client-config new-password.properties"
)]
pub struct Alter {
    #[command(flatten)]
    settings: Settings,
    /// Topics to copy, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    topics: Option<Vec<String>>,
    /// Stop forwarding, and reject produced records again
    #[arg(long, conflicts_with = "forward_writes")]
    no_forward_writes: bool,
    /// Stop copying; the mirrors stay readable
    #[arg(long)]
    pause: bool,
    /// Continue after a pause
    #[arg(long, conflicts_with = "pause")]
    resume: bool,
}

#[derive(Args)]
#[command(after_help = "Examples:
  klamm link delete old")]
pub struct Delete {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    /// Check that it can be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Changed {
    link: String,
    dry_run: bool,
    /// Those that the link begins to copy.
    topics: Vec<NewTopic>,
    notes: Vec<NoteStatus>,
}

#[derive(Serialize)]
struct NewTopic {
    name: String,
    partitions: i32,
    bytes: Option<i64>,
    adopted: bool,
    recopied: bool,
}

impl Settings {
    fn request(self, action: Action) -> Result<AlterLinksRequest> {
        let source = self.source.read()?;
        if action == Action::Create {
            source.check_address()?;
        }
        let servers: Vec<String> = source.servers.iter().map(ToString::to_string).collect();
        Ok(AlterLinksRequest {
            is_dry_run: self.dry_run,
            servers: Some(servers).filter(|it| !it.is_empty()),
            login: source.login(),
            excluded_topics: self.exclude_topics.map(without_empty),
            groups: self.groups.map(without_empty),
            excluded_groups: self.exclude_groups.map(without_empty),
            rate: self
                .rate
                .map(|rate| i64::try_from(rate).unwrap_or(i64::MAX)),
            forwards_writes: self.forward_writes.then_some(true),
            ..request(action, &self.name)
        })
    }
}

fn without_empty(mut patterns: Vec<String>) -> Vec<String> {
    patterns.retain(|it| !it.is_empty());
    patterns
}

impl Create {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let request = AlterLinksRequest {
            topics: Some(without_empty(self.topics)),
            adopts: self.adopt,
            recopies: self.recopy,
            ..self.settings.request(Action::Create)?
        };
        change(client, format, &request, ["Created", "Would create"]).await
    }
}

impl Alter {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut request = self.settings.request(Action::Alter)?;
        request.topics = self.topics.map(without_empty);
        request.is_paused = (self.pause || self.resume).then_some(self.pause);
        request.forwards_writes = request
            .forwards_writes
            .or(self.no_forward_writes.then_some(false));
        let unchanged = AlterLinksRequest {
            is_dry_run: request.is_dry_run,
            ..super::requests::request(Action::Alter, &request.link)
        };
        if request == unchanged {
            return Err(CliError::Usage(
                "specify a change, such as --pause or --topics".into(),
            ));
        }
        change(client, format, &request, ["Changed", "Would change"]).await
    }
}

impl Recopy {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let request = AlterLinksRequest {
            is_dry_run: self.dry_run,
            topics: Some(self.topics),
            ..request(Action::Recopy, &self.name)
        };
        change(client, format, &request, ["Changed", "Would change"]).await
    }
}

impl Delete {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let request = AlterLinksRequest {
            is_dry_run: self.dry_run,
            ..request(Action::Delete, &self.name)
        };
        change(client, format, &request, ["Deleted", "Would delete"]).await
    }
}

/// `verbs` are for a change and for a dry run.
async fn change(
    client: &Client,
    format: Format,
    request: &AlterLinksRequest,
    verbs: [&str; 2],
) -> Result {
    let mut response = alter(client, request).await?;
    let link = &request.link;
    if !request.is_dry_run {
        let problems = await_topics(client, link, &response).await?;
        response.notes.extend(problems);
    }
    warn(&response.notes);
    let topics = response.topics.iter().map(|topic| NewTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        bytes: Some(topic.bytes).filter(|bytes| *bytes >= 0),
        adopted: topic.is_adopted,
        recopied: topic.is_recopied,
    });
    let changed = Changed {
        link: link.clone(),
        dry_run: request.is_dry_run,
        topics: topics.collect(),
        notes: response.notes.iter().map(NoteStatus::of).collect(),
    };
    format.print(&changed, || {
        let mut text = format!("{} link {link}.\n", verbs[usize::from(changed.dry_run)]);
        if !changed.topics.is_empty() {
            text += &format!("{}\n", changed.summary());
        }
        text
    })
}

impl Changed {
    fn summary(&self) -> String {
        let (adopted, new): (Vec<&NewTopic>, Vec<&NewTopic>) =
            self.topics.iter().partition(|it| it.adopted);
        let (again, new): (Vec<&NewTopic>, Vec<&NewTopic>) =
            new.into_iter().partition(|it| it.recopied);
        let [copies, adopts] = if self.dry_run {
            ["would copy", "would adopt"]
        } else {
            ["copies", "adopts"]
        };
        let mut parts = Vec::new();
        if !new.is_empty() {
            let bytes: Option<i64> = new.iter().map(|it| it.bytes).sum();
            parts.push(format!(
                "{copies} {} with {}{}",
                plural(new.len() as i64, "new topic"),
                plural(
                    new.iter().map(|it| i64::from(it.partitions)).sum::<i64>(),
                    "partition"
                ),
                bytes.map_or(String::new(), |bytes| format!(" and {}", size(bytes))),
            ));
        }
        if !again.is_empty() {
            parts.push(format!(
                "{copies} {} again",
                plural(again.len() as i64, "topic")
            ));
        }
        if !adopted.is_empty() {
            parts.push(format!(
                "{adopts} {}",
                plural(adopted.len() as i64, "topic")
            ));
        }
        let text = format!("It {}", parts.join(", and "));
        if self.dry_run {
            return text + ".";
        }
        let aside = if again.is_empty() {
            ""
        } else {
            " `klamm cluster status` shows where the former records are quarantined."
        };
        text + &format!(
            ". `klamm link status {}` shows the progress.{aside}",
            self.link
        )
    }
}

/// Waits until the new mirrors exist, so that a client cannot create topics with their names. Returns what
/// the link has found about them.
async fn await_topics(
    client: &Client,
    link: &str,
    response: &AlterLinksResponse,
) -> Result<Vec<links::Note>> {
    let deadline = Instant::now() + client.options().operation_timeout;
    while !response.topics.is_empty() {
        let described = describe(client, link, &[]).await?;
        let exists = |name: &String| {
            described
                .topics
                .binary_search_by(|it| it.name.cmp(name))
                .is_ok()
        };
        let has_failed = described
            .notes
            .iter()
            .any(|it| it.kind == links::note::TOPIC_NOT_COPIED);
        if has_failed
            || described.link.is_paused
            || Instant::now() >= deadline
            || response.topics.iter().all(|it| exists(&it.name))
        {
            let kinds = [
                links::note::TOPIC_NOT_COPIED,
                links::note::UNSUPPORTED_KEYS,
                links::note::SOURCE_UNREACHABLE,
            ];
            return Ok(described
                .notes
                .into_iter()
                .filter(|it| kinds.contains(&&*it.kind))
                .collect());
        }
        sleep(POLL).await;
    }
    Ok(Vec::new())
}
