//! `klamm group reset-offsets`: the function of `kafka-consumer-groups --reset-offsets`.

mod csv;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use serde::Serialize;

use self::csv::Plan;
use super::{chosen_groups, explain};
use crate::connect::meant_partitions;
use crate::error::{CliError, Result};
use crate::files::{self, read_text};
use crate::output::{Format, Table, note, or_dash, print, report};
use crate::partitions::TopicPartitions;
use crate::runtime;
use crate::when;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::time::Clock;
use klamm_base::units;
use klamm_base::visible::escaped;
use klamm_client::bounds::{bounds, offsets_at};
use klamm_client::group::describe::GroupDescription;
use klamm_client::group::offsets::CommittedOffset;
use klamm_client::group::reset::{Facts, Target};
use klamm_client::jobs::ResetEffect;
use klamm_client::name::NameOrPattern;
use klamm_client::offsets::IsolationLevel;
use klamm_client::{Client, PerPartition};
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(group = ArgGroup::new("what").args(["topic", "all_topics", "from_file"]).required(true).multiple(true))]
#[command(
    after_help = "Stop all members of the group first. Nothing is changed without --execute, or if a named topic does not exist.

After a reset, a share group delivers all jobs from the new offset on, including finished ones. To skip one job, use 'klamm share skip' instead.

In exported CSV, a name gets an apostrophe in front if a spreadsheet would take it for a formula, or if it has control characters, which are escaped. --from-file restores such names; Kafka's tool does not.

Examples:
  klamm group reset-offsets billing --all-topics --to-earliest
  klamm group reset-offsets billing --topic orders:0,2 --to-offset 1000 --execute
  klamm group reset-offsets billing --topic orders --to-datetime 2024-05-01T10:00:00 --execute
  klamm group reset-offsets billing --all-topics --by-duration PT2H --execute
  klamm group reset-offsets billing --all-topics --shift-by -10 --execute
  klamm group reset-offsets billing --all-topics --to-current --export > offsets.csv
  klamm group reset-offsets billing --from-file offsets.csv --execute"
)]
pub struct ResetOffsets {
    /// Groups to reset, names or patterns
    #[arg(required_unless_present = "all_groups", value_name = "GROUP")]
    groups: Vec<NameOrPattern>,
    /// Reset all groups
    #[arg(long, conflicts_with = "groups")]
    all_groups: bool,
    /// Topics, each with or without partitions
    #[arg(long, short, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<TopicPartitions>,
    /// All partitions of the topics in which the group has committed offsets
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    #[command(flatten)]
    to: To,
    /// Only move offsets backward, so that no record is skipped
    #[arg(long)]
    only_back: bool,
    /// Only show the new offsets; this is the default
    #[arg(long, conflicts_with_all = ["execute", "export"])]
    dry_run: bool,
    /// Apply the new offsets
    #[arg(long, conflicts_with = "export")]
    execute: bool,
    /// Only print the new offsets, as CSV for --from-file
    #[arg(long)]
    export: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
#[command(next_help_heading = "New offsets")]
struct To {
    /// Reset to the first record
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end, after the last record
    #[arg(long)]
    to_latest: bool,
    /// Keep the committed offset; partitions without one are set to the end
    #[arg(long)]
    to_current: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    to_offset: Option<Offset>,
    /// Move by N records, backwards if N is negative
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Reset to the first record at this time or later (default time zone: UTC)
    #[arg(long, value_name = "TIME", value_parser = when::moment)]
    to_datetime: Option<TimestampMs>,
    /// Reset to the first record within this time before now, for example PT2H or 2h
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    by_duration: Option<std::time::Duration>,
    /// Reset to the offsets in a file that --export has written
    #[arg(long, value_name = "FILE", value_parser = files::path(), conflicts_with_all = ["topic", "all_topics"])]
    from_file: Option<PathBuf>,
}

#[derive(Serialize)]
struct Row {
    group: String,
    topic: String,
    partition: i32,
    current_offset: Option<Offset>,
    new_offset: Option<Offset>,
    /// Only for a share group.
    #[serde(flatten)]
    effect: Option<ResetEffect>,
    /// Whether the new offset was committed.
    executed: bool,
    error: Option<String>,
}

impl ResetOffsets {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        if self.export && format.is_json() {
            return Err(CliError::Usage(
                "--export prints CSV, as --from-file reads it; leave out one of --export and --output json".into(),
            ));
        }
        let groups = chosen_groups(client, &self.groups, self.all_groups)
            .await?
            .groups;
        let target = self.target();
        let file = self.file(&groups)?;
        let mut rows = Vec::new();
        let mut errors = Vec::new();
        let resetting = groups
            .iter()
            .map(|group| self.reset(client, group, target, &file));
        for result in runtime::all(resetting).await {
            match result {
                Ok(more) => rows.extend(more),
                Err(error) => errors.push(error),
            }
        }
        if errors.len() == 1 && groups.len() == 1 {
            return Err(errors.remove(0));
        }
        if self.export {
            print(&csv::write(&plan_of(&rows), groups.len() == 1))?;
        } else {
            format.print(&rows, || table(&rows))?;
        }
        errors.iter().for_each(report);
        let failed = rows.iter().filter(|row| row.error.is_some()).count();
        match errors.len() + failed {
            0 => {
                if !self.execute && !self.export && !format.is_json() && !rows.is_empty() {
                    note("Nothing was changed. Pass --execute to apply the new offsets.");
                }
                Ok(())
            }
            n if n == groups.len().max(rows.len()) => {
                Err(CliError::failed("no offset was changed"))
            }
            n => Err(CliError::Partly {
                failed: n,
                all: groups.len().max(rows.len()),
                what: "offsets",
            }),
        }
    }

    fn target(&self) -> Target {
        let To {
            to_earliest,
            to_latest,
            to_current,
            to_offset,
            shift_by,
            to_datetime,
            by_duration,
            from_file,
        } = &self.to;
        match (to_offset, shift_by, to_datetime, by_duration) {
            (Some(offset), ..) => Target::Offset(*offset),
            (_, Some(by), ..) => Target::ShiftBy(*by),
            (_, _, Some(at), _) => Target::Time(*at),
            (_, _, _, Some(ago)) => {
                let ago = i64::try_from(ago.as_millis()).unwrap_or(i64::MAX);
                Target::Time(Clock::system().wall_ms() - ago)
            }
            _ if *to_earliest => Target::Earliest,
            _ if *to_latest => Target::Latest,
            _ if *to_current => Target::Current,
            _ => {
                assert!(from_file.is_some(), "clap lets one of the targets through");
                Target::File
            }
        }
    }

    fn file(&self, groups: &[String]) -> Result<Plan> {
        let Some(path) = &self.to.from_file else {
            return Ok(Plan::new());
        };
        let text = read_text(path)?;
        let single = match groups {
            [single] => Some(single.as_str()),
            _ => None,
        };
        let plan = csv::read(&text, single)
            .map_err(|why| CliError::Usage(format!("{}: {why}", path.display())))?;
        for other in plan.keys().filter(|group| !groups.contains(group)) {
            note(format!(
                "warning: {} also has offsets of group {other:?}, which is not reset",
                path.display()
            ));
        }
        Ok(plan)
    }

    async fn reset(
        &self,
        client: &Client,
        group: &str,
        target: Target,
        file: &Plan,
    ) -> Result<Vec<Row>> {
        let share = refuse_if_active(client, group)
            .await?
            .filter(|it| it.is_share());
        let is_share = share.is_some();
        let committed = match is_share {
            true => client.share_offsets(group).await?.starts,
            false => client.committed_offsets(group).await?,
        };
        let in_file = file.get(group);
        if target == Target::File && in_file.is_none() {
            return Err(CliError::failed(format!(
                "the file has no offsets for group {group}"
            )));
        }
        if self.all_topics && !self.all_groups && in_file.is_none() && committed.is_empty() {
            let message = format!("group {group} has committed no offsets");
            return Err(CliError::failed_with_tip(
                message,
                "specify topics with --topic; 'klamm group list' shows all groups",
            ));
        }
        let partitions = self.partitions(client, &committed, in_file, target).await?;
        let bounds = bounds(client, &partitions, IsolationLevel::ReadUncommitted).await?;
        let at_time = match target {
            Target::Time(at) => {
                offsets_at(client, &partitions, at, IsolationLevel::ReadUncommitted).await?
            }
            _ => BTreeMap::new(),
        };
        let mut new = BTreeMap::new();
        let mut rows = Vec::new();
        for (partition, bounds) in bounds {
            let current_offset = committed.get(&partition).map(|committed| committed.offset);
            let (at_time, in_file) = (
                at_time.get(&partition).copied(),
                in_file.and_then(|file| file.get(&partition)).copied(),
            );
            let found = target.new_offset(Facts {
                bounds,
                committed: current_offset,
                at_time,
                in_file,
            });
            if self.only_back
                && found.is_ok_and(|new| current_offset.is_none_or(|it| new.offset >= it))
            {
                continue;
            }
            let row = Row {
                group: group.to_owned(),
                topic: partition.topic.to_string(),
                partition: partition.partition,
                current_offset,
                new_offset: found.ok().map(|new| new.offset),
                effect: None,
                executed: false,
                error: found.err().map(str::to_owned),
            };
            if let Ok(found) = found {
                if let Some(asked) = found.instead_of {
                    note(format!(
                        "warning: {partition} has no offset {asked}; using {} instead",
                        found.offset
                    ));
                }
                new.insert(partition, found.offset);
            }
            rows.push(row);
        }
        if let Some(share) = share
            && !self.export
            && target != Target::Current
        {
            warn_of_jobs(client, &share, &mut rows).await?;
        }
        if self.execute && !new.is_empty() {
            let answers = match is_share {
                true => {
                    // Setting an offset forgets which of the later records are finished.
                    let stays = |partition: &TopicPartition, offset: &mut Offset| {
                        target == Target::Current
                            && committed
                                .get(partition)
                                .is_some_and(|it| it.offset == *offset)
                    };
                    let mut answers: PerPartition<()> = new
                        .extract_if(.., stays)
                        .map(|(it, _)| (it, Ok(())))
                        .collect();
                    if !new.is_empty() {
                        answers.extend(client.set_share_offsets(group, &new).await?);
                    }
                    answers
                }
                false => client.reset_offsets(group, &new).await?,
            };
            add_results(&answers, &mut rows);
        }
        Ok(rows)
    }

    async fn partitions(
        &self,
        client: &Client,
        committed: &BTreeMap<TopicPartition, CommittedOffset>,
        in_file: Option<&BTreeMap<TopicPartition, Offset>>,
        target: Target,
    ) -> Result<Vec<TopicPartition>> {
        if let Some(in_file) = in_file {
            return Ok(in_file.keys().cloned().collect());
        }
        if self.all_topics {
            let mut all = BTreeSet::from_iter(committed.keys().cloned());
            // Unlike Kafka's tool. Consumers would skip the records of a partition that is left without an offset.
            if !matches!(target, Target::Current | Target::ShiftBy(_)) {
                let names = BTreeSet::from_iter(committed.keys().map(|it| &*it.topic));
                for topic in client.topics(&Vec::from_iter(names)).await {
                    let topic = topic?;
                    all.extend(
                        topic
                            .partitions
                            .iter()
                            .map(|it| TopicPartition::new(&*topic.name, it.partition)),
                    );
                }
            }
            return Ok(all.into_iter().collect());
        }
        let unique: BTreeSet<_> = meant_partitions(client, &self.topic)
            .await?
            .into_iter()
            .collect();
        Ok(unique.into_iter().collect())
    }
}

/// Active members would keep their positions and overwrite the new offsets. A group that does not
/// exist yet may get initial offsets. Returns the group if it exists.
async fn refuse_if_active(client: &Client, group: &str) -> Result<Option<GroupDescription>> {
    match client.describe_group(group).await {
        Ok(description) if !description.is_active() => Ok(Some(description)),
        Ok(description) => Err(CliError::failed_with_tip(
            format!(
                "cannot reset the offsets of group {group}: its state is {}",
                description.state
            ),
            format!("stop its members first; 'klamm group describe {group} --members' shows them"),
        )),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        Err(error) => Err(explain(client, group, error).await),
    }
}

/// Says how many jobs a share group repeats or drops, and adds that to the rows.
async fn warn_of_jobs(client: &Client, group: &GroupDescription, rows: &mut [Row]) -> Result {
    let progress = client.group_progress(group).await?;
    let progress = BTreeMap::from_iter(progress.iter().map(|it| ((&it.topic, it.partition), it)));
    let mut all = ResetEffect::default();
    for row in rows {
        let known = progress
            .get(&(&row.topic, row.partition))
            .zip(row.new_offset);
        let effect = known.map(|(progress, new)| ResetEffect::of(progress, new));
        all.add(*row.effect.insert(effect.unwrap_or_default()));
    }
    if let Some(warning) = all.warning(&group.group) {
        note(format!("warning: {}", escaped(&warning)));
    }
    if all.repeated_jobs > 0 && all.dropped_jobs > 0 {
        note("'klamm share skip' drops one job, and repeats none.");
    }
    Ok(())
}

fn add_results(answers: &PerPartition<()>, rows: &mut [Row]) {
    for row in rows.iter_mut().filter(|row| row.new_offset.is_some()) {
        let partition = TopicPartition::new(row.topic.as_str(), row.partition);
        match answers.get(&partition) {
            Some(Ok(())) => row.executed = true,
            Some(Err(code)) => {
                row.error = Some(ClientError::refused(partition.to_string(), *code).to_string())
            }
            None => row.error = Some("the broker did not return a result for it".into()),
        }
    }
}

fn plan_of(rows: &[Row]) -> Plan {
    let mut plan = Plan::new();
    for row in rows {
        if let Some(offset) = row.new_offset {
            let partition = TopicPartition::new(row.topic.as_str(), row.partition);
            plan.entry(row.group.clone())
                .or_default()
                .insert(partition, offset);
        }
    }
    plan
}

fn table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return "There are no offsets to reset.\n".into();
    }
    let mut table = Table::new(&[
        "GROUP",
        "TOPIC",
        ">PARTITION",
        ">CURRENT-OFFSET",
        ">NEW-OFFSET",
        "ERROR",
    ]);
    for row in rows {
        table.row([
            row.group.clone(),
            row.topic.clone(),
            row.partition.to_string(),
            or_dash(row.current_offset),
            or_dash(row.new_offset),
            row.error.clone().unwrap_or_default(),
        ]);
    }
    table.render()
}
