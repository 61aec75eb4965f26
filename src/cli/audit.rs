//! `klamm audit`.

use clap::Args;
use serde::Serialize;

use crate::connect::Connect;
use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::{runtime, when};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::access::principals::from_typed;
use klamm_base::visible::escaped;
use klamm_base::words::plural;
use klamm_client::audit::{AuditReader, Filter, Form, Nodes};
use klamm_client::times;

#[derive(Args)]
#[command(
    after_help = "Shows the records in the order in which the nodes have copied them to the log. With --output json, each line is one record in OCSF. The user must be a super user, or have a literal READ ACL on __audit. --check also needs DESCRIBE on the cluster.

Examples:
  klamm audit --since 1d --principal ann
  klamm audit --topic salaries --denied --output json
  klamm audit --check --since 1d"
)]
pub struct AuditArgs {
    /// Only records from this time on, such as 2h, 1d or 2026-05-01T10:00
    #[arg(long, value_name = "TIME", value_parser = when::past)]
    since: Option<TimestampMs>,
    /// Only the records of this user
    #[arg(long, value_name = "USER")]
    principal: Option<String>,
    /// Only the records about this topic
    #[arg(long, short, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only denied requests and failed authentications
    #[arg(long)]
    denied: bool,
    /// List the gaps in the audit log instead of its records, and fail if there is one
    #[arg(long, conflicts_with_all = ["principal", "topic", "denied"])]
    check: bool,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Serialize)]
struct Check {
    records: u64,
    nodes: Vec<Period>,
    gaps: Vec<String>,
}

#[derive(Serialize)]
struct Period {
    node: BrokerId,
    first_record: TimestampMs,
    last_record: TimestampMs,
}

pub fn run(args: AuditArgs) -> Result {
    let client = args.connect.client();
    let filter = Filter {
        since: args.since,
        principal: args.principal.as_deref().map(from_typed),
        topic: args.topic,
        is_denied: args.denied,
    };
    let form = match (args.check, args.format.is_json()) {
        (true, _) => Form::Nothing,
        (false, true) => Form::Json,
        (false, false) => Form::Text,
    };
    runtime::run(async {
        let nodes = match args.check {
            true => Some(Nodes::ask(&client).await?),
            false => None,
        };
        let Some(mut reader) = AuditReader::open(client.clone(), filter, form).await? else {
            return Err(CliError::failed_with_tip(
                "this cluster has no audit log",
                "set audit.enable=true on all nodes and restart them; if it is set, 'klamm cluster status' shows the cause",
            ));
        };
        while let Some(lines) = reader.next_lines().await? {
            print(&lines)?;
        }
        if let Some(nodes) = nodes {
            return check(nodes, &reader, args.format);
        }
        if reader.count == 0 && form == Form::Text {
            note("No record matches.");
        }
        if !reader.gaps().is_empty() {
            note(
                "warning: records can be missing in this period; 'klamm audit --check' lists the gaps",
            );
        }
        Ok(())
    })
}

fn check(nodes: Nodes, reader: &AuditReader, format: Format) -> Result {
    let periods = reader.continuity.periods();
    let mut check = Check {
        records: reader.count,
        nodes: periods
            .map(|(node, first_record, last_record)| Period {
                node,
                first_record,
                last_record,
            })
            .collect(),
        gaps: reader.gaps(),
    };
    check.gaps.extend(nodes.gaps(reader));
    format.print(&check, || {
        let periods = check.nodes.iter().map(|it| {
            let [first, last] = [it.first_record, it.last_record].map(times::shown);
            format!("Node {} has records from {first} to {last}.\n", it.node)
        });
        let gaps = check
            .gaps
            .iter()
            .map(|it| format!("Gap: {}\n", escaped(it)));
        let end = check.gaps.is_empty().then(|| {
            format!(
                "There is no gap in {}.\n",
                plural(check.records as i64, "record")
            )
        });
        periods.chain(gaps).chain(end).collect()
    })?;
    match check.gaps.len() {
        0 => Ok(()),
        count => Err(CliError::failed(format!(
            "the audit log has {}",
            plural(count as i64, "gap")
        ))),
    }
}
