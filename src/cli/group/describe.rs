//! `klamm group describe`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;

use super::{chosen_groups, explain, latencies};
use crate::doctor::mark_of;
use crate::error::Result;
use crate::outcome::show;
use crate::output::{Format, Table, note, or_dash};
use klamm_base::findings::Kind;
use klamm_base::lag::Age;
use klamm_base::metrics::clients::Report;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::doctor::GroupDiagnosis;
use klamm_client::doctor::Listed;
use klamm_client::group::describe::GroupMember;
use klamm_client::group::lag::{Progress, total, unaccepted, unknown};
use klamm_client::group::progress::WithProgress;
use klamm_client::name::NameOrPattern;
use klamm_client::words::{duration, list, plural};

#[derive(Args)]
#[command(after_help = "Examples:
  klamm group describe billing
  klamm group describe billing --members
  klamm group describe 'billing-*' --state
  klamm group describe --all-groups --output json")]
pub struct Describe {
    /// Groups to show, names or patterns such as 'billing-*'
    #[arg(required_unless_present = "all_groups", value_name = "GROUP")]
    groups: Vec<NameOrPattern>,
    /// Show all groups that read partitions
    #[arg(long, conflicts_with = "groups")]
    all_groups: bool,
    /// Show the members instead of the partitions, with the latencies that they report
    #[arg(long)]
    members: bool,
    /// Show only the summary of each group
    #[arg(long, conflicts_with = "members")]
    state: bool,
}

#[derive(Serialize)]
struct Described {
    group: String,
    state: String,
    #[serde(rename = "type")]
    group_type: &'static str,
    assignor: String,
    coordinator: String,
    /// Null if the lag of no partition is known.
    total_lag: Option<i64>,
    /// Partitions with an offset whose lag is unknown.
    unknown_partitions: usize,
    #[serde(flatten)]
    age: LagSeconds,
    /// The records that a share group has ended without accepting them, by their reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unaccepted: BTreeMap<&'static str, i64>,
    /// Those that the coordinator knows of, with its notes. Null if it does not tell.
    problems: Option<Vec<Listed>>,
    member_count: usize,
    /// Omitted with --state.
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<Vec<Member>>,
    /// Omitted with --state and --members.
    #[serde(skip_serializing_if = "Option::is_none")]
    offsets: Option<Vec<Row>>,
}

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    progress: Progress,
    #[serde(flatten)]
    age: LagSeconds,
}

#[derive(Serialize)]
struct LagSeconds {
    /// The age of the oldest unread record; 0 without one, and null if it is unknown.
    lag_seconds: Option<i64>,
    is_lag_seconds_exact: bool,
    #[serde(skip)]
    age: Age,
}

impl LagSeconds {
    fn new(age: Option<Age>) -> Self {
        let age = age.unwrap_or(Age::Unknown);
        Self {
            lag_seconds: age.least_ms().map(|ms| ms / 1000),
            is_lag_seconds_exact: age.is_known(),
            age,
        }
    }

    /// Without blanks, for a table.
    fn cell(&self) -> String {
        match self.age {
            Age::AtLeast(ms) => format!("{}+", ms / 1000),
            _ => or_dash(self.lag_seconds),
        }
    }
}

#[derive(Serialize)]
struct Member {
    consumer_id: String,
    group_instance_id: Option<String>,
    client_id: String,
    host: String,
    assignment: BTreeMap<String, Vec<i32>>,
    /// With --members, if the client sends its metrics.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    latencies_ms: BTreeMap<String, f64>,
}

impl Member {
    fn new(member: &GroupMember, reports: &[Report]) -> Self {
        let mut assignment = BTreeMap::<String, Vec<i32>>::new();
        for partition in &member.assignment {
            assignment
                .entry(partition.topic.to_string())
                .or_default()
                .push(partition.partition);
        }
        Self {
            consumer_id: member.member_id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            assignment,
            latencies_ms: latencies::of(member, reports),
        }
    }
}

impl Describe {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let groups = chosen_groups(client, &self.groups, self.all_groups)
            .await?
            .groups;
        let reports = match self.members {
            true => client.client_metrics().await?,
            false => Vec::new(),
        };
        let (mut described, mut errors) = (Vec::new(), Vec::new());
        let (names, asked) = (
            Vec::from_iter(groups.iter().map(String::as_str)),
            client.groups(),
        );
        let found = asked.describe_with_progress(&names).await?;
        let complete = Vec::from_iter(found.iter().flatten());
        let mut diagnoses = asked.diagnose(&complete).await.into_iter();
        for (name, found) in names.iter().zip(found) {
            match found {
                Ok(found) => {
                    let coordinator = asked
                        .coordinator_of(name)
                        .and_then(|id| client.address_of(id));
                    let one = describe(
                        found,
                        or_dash(coordinator),
                        diagnoses.next().flatten(),
                        &reports,
                    );
                    described.push(self.asked_for(one));
                }
                Err(error) => errors.push(explain(client, name, error).await),
            }
        }
        if groups.is_empty() && !format.is_json() {
            note("There are no groups.");
        }
        let text = || {
            described
                .iter()
                .map(Self::text)
                .collect::<Vec<_>>()
                .join("\n")
        };
        show(format, &described, text, errors, groups.len(), "groups")
    }

    fn asked_for(&self, described: Described) -> Described {
        Described {
            members: described.members.filter(|_| !self.state),
            offsets: described.offsets.filter(|_| !self.state && !self.members),
            ..described
        }
    }

    fn text(described: &Described) -> String {
        let Described {
            group,
            state,
            group_type,
            assignor,
            coordinator,
            total_lag,
            unknown_partitions,
            age,
            unaccepted,
            problems,
            member_count,
            members,
            offsets,
        } = described;
        let [group, state, assignor] = [group, state, assignor].map(|it| escaped(it));
        let mut summary = format!(
            "{group}\n  state        {state}\n  type         {group_type}\n  assignor     {}\n  coordinator  {coordinator}\n  \
             members      {}\n  lag          {}\n",
            if assignor.is_empty() { "-" } else { &assignor },
            member_count,
            or_dash(*total_lag),
        );
        if *unknown_partitions > 0 {
            let partitions = plural(*unknown_partitions as i64, "partition");
            summary += &format!("  unknown      the lag in {partitions}\n");
        }
        match age.age {
            Age::Exactly(ms) => summary += &format!("  oldest       {}\n", duration(ms)),
            Age::AtLeast(ms) => summary += &format!("  oldest       at least {}\n", duration(ms)),
            Age::NoRecord | Age::Unknown => {}
        }
        if !unaccepted.is_empty() {
            let counts = unaccepted
                .iter()
                .map(|(reason, count)| format!("{count} {reason}"));
            summary += &format!("  archived     {}\n", Vec::from_iter(counts).join(", "));
        }
        let table = match (offsets, members) {
            (Some(offsets), _) => offsets_table(offsets),
            (None, Some(members)) => {
                members_table(members)
                    + &latencies::table(
                        members.iter().map(|it| (&it.consumer_id, &it.latencies_ms)),
                    )
            }
            (None, None) => String::new(),
        };
        // The summary shows the lag already.
        let problems = problems
            .iter()
            .flatten()
            .filter(|it| it.kind != Kind::Lagging);
        let problems = problems.map(|it| {
            format!(
                "{}{}\n  {}\n",
                mark_of(it),
                escaped(&it.message),
                escaped(&it.advice)
            )
        });
        let parts = [summary, table, problems.collect()];
        Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join("\n")
    }
}

fn describe(
    (description, offsets): WithProgress,
    coordinator: String,
    diagnosis: Option<GroupDiagnosis>,
    reports: &[Report],
) -> Described {
    let row = |progress: Progress| Row {
        age: LagSeconds::new(
            progress
                .lag
                .and(diagnosis.as_ref())
                .map(|it| it.age(&progress)),
        ),
        progress,
    };
    Described {
        group: description.group,
        state: description.state,
        group_type: description.group_type,
        assignor: description.assignor,
        coordinator,
        total_lag: total(&offsets),
        unknown_partitions: unknown(&offsets),
        age: LagSeconds::new(
            total(&offsets)
                .and(diagnosis.as_ref())
                .map(|it| it.oldest(&offsets)),
        ),
        unaccepted: unaccepted(&offsets),
        member_count: description.members.len(),
        members: Some(
            description
                .members
                .iter()
                .map(|it| Member::new(it, reports))
                .collect(),
        ),
        offsets: Some(offsets.into_iter().map(row).collect()),
        problems: diagnosis.map(|it| it.findings),
    }
}

fn offsets_table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return "The group has committed no offsets and has no partitions.\n".into();
    }
    // Shown only if it explains the lag: records were deleted before the group read them.
    let shows_start = rows
        .iter()
        .any(|row| row.progress.current_offset < row.progress.log_start_offset);
    let start = |cell| shows_start.then_some(cell);
    let headings = [
        Some("TOPIC"),
        Some(">PARTITION"),
        Some(">CURRENT-OFFSET"),
        start(">LOG-START-OFFSET"),
        Some(">LOG-END-OFFSET"),
        Some(">LAG"),
        Some("CONSUMER-ID"),
        Some("HOST"),
        Some("CLIENT-ID"),
        // Scripts find the other columns by their positions.
        Some(">LAG-SECONDS"),
    ];
    let mut headings: Vec<&str> = headings.into_iter().flatten().collect();
    let shows_held = rows.iter().any(|row| row.progress.held.is_some());
    if shows_held {
        headings.extend([">SCHEDULED", ">WAITING-FOR-KEY", ">BLOCKING-OFFSET"]);
    }
    let mut table = Table::new(&headings);
    for Row { progress: row, age } in rows {
        let before = [
            row.topic.clone(),
            row.partition.to_string(),
            or_dash(row.current_offset),
        ];
        let after = [
            or_dash(row.log_end_offset),
            or_dash(row.lag),
            or_dash(row.consumer_id.as_ref()),
            or_dash(row.host.as_ref()),
            or_dash(row.client_id.as_ref()),
            age.cell(),
        ];
        let start = shows_start.then(|| or_dash(row.log_start_offset));
        let held = [
            row.held.map(|it| it.scheduled),
            row.held.map(|it| it.waiting_for_key),
            row.held.and_then(|it| it.blocking_offset),
        ];
        let held = held.into_iter().filter(|_| shows_held).map(or_dash);
        table.row(before.into_iter().chain(start).chain(after).chain(held));
    }
    table.render()
}

fn members_table(members: &[Member]) -> String {
    if members.is_empty() {
        return "The group has no members.\n".into();
    }
    let mut table = Table::new(&[
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
        "INSTANCE-ID",
        ">PARTITIONS",
        "ASSIGNMENT",
    ]);
    for member in members {
        let count: usize = member.assignment.values().map(Vec::len).sum();
        let assignment = member
            .assignment
            .iter()
            .map(|(topic, partitions)| format!("{topic}({})", list(partitions)));
        table.row([
            member.consumer_id.clone(),
            member.host.clone(),
            member.client_id.clone(),
            or_dash(member.group_instance_id.as_ref()),
            count.to_string(),
            list(assignment),
        ]);
    }
    table.render()
}
