//! The latencies that the members of a group have measured themselves (KIP-714). Pure.

use std::collections::BTreeMap;

use crate::output::Table;
use klamm_base::metrics::clients::Report;
use klamm_client::group::describe::GroupMember;

/// Milliseconds by the name of the metric. Of several series of a metric, the highest counts.
pub fn of(member: &GroupMember, reports: &[Report]) -> BTreeMap<String, f64> {
    let is_own = |report: &&Report| match &report.member_id {
        Some(id) => *id == member.member_id,
        None => *report.client_id == member.client_id && report.host == member.host,
    };
    let points = reports.iter().filter(is_own).flat_map(|it| &it.points);
    let mut latencies = BTreeMap::new();
    for point in
        points.filter(|it| it.name.ends_with(".latency.avg") || it.name.ends_with(".latency.max"))
    {
        let name = point.name.trim_start_matches("org.apache.kafka.");
        let highest = latencies.entry(name.to_owned()).or_insert(point.value);
        *highest = point.value.max(*highest);
    }
    latencies
}

/// Empty if no member has sent any.
pub fn table<'a>(members: impl Iterator<Item = (&'a String, &'a BTreeMap<String, f64>)>) -> String {
    let (mut table, mut is_empty) = (
        Table::new(&["CONSUMER-ID", "MEASURED-BY-CLIENT", ">MS"]),
        true,
    );
    for (id, latencies) in members {
        for (name, ms) in latencies {
            table.row([id, name, &format!("{ms:.1}")]);
            is_empty = false;
        }
    }
    match is_empty {
        true => String::new(),
        false => format!("\n{}", table.render()),
    }
}
