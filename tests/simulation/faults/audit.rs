//! Compares the audit log at the end of a run with the changes that the clients have seen (docs/audit.md).

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::clients::admin::FIRST_SETTING;
use super::cluster::Cluster;
use super::commands::klamm;
use super::generator::{self, Fault};
use super::history::Register;
use super::plan::{Plan, Workload};

/// The ring is so small that it wraps.
pub const SETTINGS: [&str; 2] = ["audit.enable=true", "audit.buffer.bytes=1MiB"];

/// No disk is lost in them.
const FAULTS: [Fault; 9] = [
    Fault::Kill,
    Fault::KillAll,
    Fault::StopAll,
    Fault::RollingRestart,
    Fault::PowerOne,
    Fault::PowerTwo,
    Fault::PowerAll,
    Fault::CrashLoop,
    Fault::InterruptedStop,
];

/// `None` for a seed with two clusters.
pub fn plan(seed: u64) -> Option<Plan> {
    let mut plan = generator::plan(seed, &FAULTS);
    for workload in [Workload::Audit, Workload::Settings] {
        if !plan.has(workload) {
            plan.workloads.push(workload);
        }
    }
    plan.link.is_none().then_some(plan)
}

pub async fn inspect(cluster: &Cluster) -> Result<(), String> {
    let mut expected =
        BTreeSet::from_iter(cluster.plan.topics().iter().map(|it| it.name().to_owned()));
    {
        let history = cluster.operator.recorder.history();
        let updates = history
            .updates
            .iter()
            .filter(|it| it.span.until.is_some())
            .map(|it| (it.register, it.value));
        let seen = updates.chain(history.lookups.iter().map(|it| (it.register, it.value)));
        let applied = seen
            .filter(|(register, value)| *register == Register::Setting && *value != FIRST_SETTING);
        expected.extend(applied.map(|(_, value)| format!("set max.message.bytes={value}")));
    }
    let mut missing = Vec::new();
    // A node that has just started copies its buffer within moments.
    for _ in 0..60 {
        let output = klamm(format!("klamm audit --output json {}", cluster.options())).await;
        let recorded = requested_changes(&output);
        missing = Vec::from_iter(expected.difference(&recorded).cloned());
        let check = klamm(format!("klamm audit --check {}", cluster.options())).await;
        let gaps = check
            .lines()
            .filter(|it| it.starts_with("Gap:") && !it.contains("did not stop cleanly"));
        missing.extend(gaps.map(str::to_owned));
        if missing.is_empty() {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
    Err(format!("the audit log lacks: {missing:?}"))
}

/// The names of the created topics, and the changes of configs.
fn requested_changes(output: &str) -> BTreeSet<String> {
    let records = output
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut changes = BTreeSet::new();
    for record in records.filter(|it| it["status"] == "Unknown") {
        for resource in record["resources"].as_array().into_iter().flatten() {
            let is_creation = record["api"]["operation"] == "CreateTopics";
            let named = if is_creation {
                &resource["name"]
            } else {
                &resource["data"]["change"]
            };
            changes.extend(named.as_str().map(str::to_owned));
        }
    }
    changes
}
