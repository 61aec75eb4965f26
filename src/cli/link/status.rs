//! `klamm link list` and `status`.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::requests::{POLL, ask, describe, shortened, with_notes};
use crate::error::{CliError, Result};
use crate::output::{Format, Table, lines, or_dash};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::link::status::{LinkStatus, MirrorStatus, NoteStatus};
use klamm_client::words::span;
use klamm_client::words::{plural, size};
use klamm_protocol::links::DescribeLinksRequest;

/// How long the offsets of a stopped group may take to arrive.
const GROUP_WAIT: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(after_help = "Examples:
  klamm link list")]
pub struct List {}

#[derive(Args)]
#[command(
    after_help = "The lag counts offsets, including transaction markers. The time lag shows how far the mirror is behind the source.

With --group, the exit code is 0 if the group can migrate: it has no members, and has the source's offsets here. The command waits up to five seconds for the last offsets.

Examples:
  klamm link status old
  klamm link status old --topics 'orders.*' --partitions
  klamm link status old --group billing"
)]
pub struct Status {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    /// Only these topics, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    topics: Vec<String>,
    /// Show each partition
    #[arg(long)]
    partitions: bool,
    /// Check whether this group can migrate to this cluster now
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["topics", "partitions"])]
    group: Option<String>,
    /// Exit with 1 if the link is paused, cannot reach the source, or does not copy a topic, partition or group
    #[arg(long, conflicts_with = "group")]
    exit_code: bool,
}

#[derive(Serialize)]
struct Movable<'a> {
    group: &'a str,
    can_move: bool,
    obstacles: Vec<NoteStatus>,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let described = ask(client, &DescribeLinksRequest::default()).await?.links;
        let links: Vec<LinkStatus> = described.iter().map(LinkStatus::of).collect();
        format.print(&links, || {
            let mut table = Table::new(&[
                "LINK", "STATE", "SOURCE", ">TOPICS", ">LAG", ">TIME", ">STOPPED",
            ]);
            for link in &links {
                table.row([
                    link.name.clone(),
                    link.state.to_owned(),
                    link.source.join(","),
                    link.topics.len().to_string(),
                    link.lag.to_string(),
                    span(link.lag_seconds),
                    link.stopped_partitions.to_string(),
                ]);
            }
            table.render()
        })
    }
}

impl Status {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        if let Some(group) = &self.group {
            return check_group(client, format, &self.name, group).await;
        }
        let link = LinkStatus::of(&describe(client, &self.name, &self.topics).await?);
        format.print(&link, || {
            let table = if self.partitions {
                partitions(&link)
            } else {
                topics(&link)
            };
            let problems = lines(&problems(&link));
            let parts = [lines(&summary(&link)), table, problems];
            parts
                .into_iter()
                .filter(|it| !it.is_empty())
                .collect::<Vec<String>>()
                .join("\n")
        })?;
        match self.exit_code && !link.copies_everything() {
            true => Err(CliError::failed(format!(
                "link {} does not copy everything now",
                link.name
            ))),
            false => Ok(()),
        }
    }
}

async fn check_group(client: &Client, format: Format, link: &str, group: &str) -> Result {
    let request = DescribeLinksRequest {
        link: Some(link.to_owned()),
        group: Some(group.to_owned()),
        ..DescribeLinksRequest::default()
    };
    let deadline = Instant::now() + GROUP_WAIT;
    let obstacles = loop {
        let verdict = ask(client, &request).await?.verdict;
        let verdict =
            verdict.ok_or_else(|| CliError::failed(format!("link {link} was deleted")))?;
        if !verdict.is_only_behind || Instant::now() >= deadline {
            break verdict.obstacles;
        }
        sleep(2 * POLL).await;
    };
    let can_move = obstacles.is_empty();
    let answer = Movable {
        group,
        can_move,
        obstacles: obstacles.iter().map(NoteStatus::of).collect(),
    };
    let text = format!(
        "Group {} can migrate. Start its consumers with the address of this cluster.\n",
        escaped(group)
    );
    format.print(&answer, || if can_move { text } else { String::new() })?;
    if can_move {
        return Ok(());
    }
    Err(with_notes(
        format!("group {group} cannot migrate now"),
        &obstacles,
        None,
    ))
}

fn summary(link: &LinkStatus) -> Vec<String> {
    let mut first = format!(
        "Link {} is {}. Its source is {}",
        link.name,
        link.state,
        link.source.join(",")
    );
    if let Some(rate) = link.bytes_per_second {
        first += &format!(", at up to {}/s", size(rate));
    }
    first += if link.forwards_writes {
        ", and it forwards writes there."
    } else {
        "."
    };
    let mut lines = vec![first];
    if link.state == "paused" {
        lines.push("Its lag is unknown while it is paused.".into());
        return lines;
    }
    if link.state == "promoting" {
        lines.push(format!(
            "Producers wait for the promotion. `klamm link promote {} --cancel` ends it.",
            link.name
        ));
    }
    if link.state != "promoted" {
        let mut partitions = link.topics.iter().flat_map(|it| &it.partitions);
        let is_known = link.bytes_per_second.is_none() && partitions.all(|it| it.problem.is_none());
        lines.push(format!(
            "The lag is {}{}, and the largest delay is {}.",
            if is_known { "" } else { "at least " },
            plural(link.lag, "record"),
            span(link.lag_seconds)
        ));
        lines.push(
            match (
                link.is_first_copy_complete,
                link.seconds_left.filter(|it| *it > 0),
            ) {
                (true, _) => "The first copy is complete.".into(),
                (false, Some(left)) => {
                    format!("The first copy needs about {} more.", span(left as f64))
                }
                (false, None) if link.topics.iter().all(|it| it.is_first_copy_complete) => {
                    "The first copy of these topics has ended, but other topics or groups may be missing.".into()
                }
                (false, None) => {
                    "The first copy is not complete, and its end is not known yet.".into()
                }
            },
        );
    }
    if let Some(age) = link.offsets_age_seconds {
        lines.push(format!(
            "The offsets of {} are from {} ago.",
            plural(link.groups, "group"),
            span(age)
        ));
    }
    lines
}

fn state_of(topic: &MirrorStatus) -> &str {
    match &*topic.state {
        _ if topic.stopped_partitions > 0 => "stopped",
        "mirroring" if !topic.is_first_copy_complete => "first copy",
        state => state,
    }
}

fn topics(link: &LinkStatus) -> String {
    let mut table = Table::new(&["TOPIC", "STATE", ">PARTITIONS", ">LAG", ">TIME"]);
    for topic in &link.topics {
        let is_known = topic.partitions.iter().any(|it| it.lag.is_some());
        table.row([
            topic.name.clone(),
            state_of(topic).to_owned(),
            topic.partition_count.to_string(),
            or_dash(is_known.then_some(topic.lag)),
            or_dash((is_known || topic.lag_seconds > 0.0).then(|| span(topic.lag_seconds))),
        ]);
    }
    if link.topics.is_empty() {
        String::new()
    } else {
        table.render()
    }
}

fn partitions(link: &LinkStatus) -> String {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        ">SOURCE-END",
        ">END",
        ">LAG",
        ">TIME",
    ]);
    for topic in &link.topics {
        for partition in &topic.partitions {
            table.row([
                topic.name.clone(),
                partition.partition.to_string(),
                or_dash(partition.source_end),
                partition.end.to_string(),
                or_dash(partition.lag),
                span(partition.lag_seconds),
            ]);
        }
    }
    table.render()
}

fn problems(link: &LinkStatus) -> Vec<String> {
    let mut of_partitions = Vec::new();
    for is_stopped in [true, false] {
        for topic in &link.topics {
            for partition in topic
                .partitions
                .iter()
                .filter(|it| it.is_stopped == is_stopped)
            {
                let (name, verb) = (&topic.name, if is_stopped { "is stopped" } else { "waits" });
                of_partitions.extend(
                    partition.problem.as_ref().map(|why| {
                        format!("Partition {name}-{} {verb}: {why}.", partition.partition)
                    }),
                );
            }
        }
    }
    for topic in link.topics.iter().filter(|it| it.state != "promoted") {
        let unknown = i64::from(topic.partition_count) - topic.partitions.len() as i64;
        of_partitions.extend((unknown > 0).then(|| {
            format!(
                "Topic {} has {} without a leader that answers.",
                topic.name,
                plural(unknown, "partition")
            )
        }));
    }
    let mut lines = shortened(of_partitions);
    if link.stopped_partitions > 0 {
        lines.push(format!(
            "A stopped partition keeps its records. To copy its topic again, run `klamm link recopy {0} --topics TOPIC`. To keep it as it is, run `klamm link promote {0} --force --topics TOPIC`.",
            link.name
        ));
    }
    for same in link.notes.chunk_by(|a, b| a.kind == b.kind) {
        lines.extend(shortened(same.iter().map(|it| it.text.clone()).collect()));
    }
    lines
}
