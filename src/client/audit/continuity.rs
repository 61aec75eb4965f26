//! Finds repeated and missing records by their ids. Pure.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::line::{Id, Line};
use crate::times::shown;
use klamm_base::audit::{Class, LastStop, operations};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::visible::escaped;
use klamm_base::words::plural;

#[derive(Default)]
pub struct Continuity {
    /// Whether earlier records were not read, or have expired.
    pub(super) begins_late: bool,
    /// The processes of each node, in the order of their first records.
    nodes: BTreeMap<BrokerId, Vec<Process>>,
    reported: Vec<Gap>,
}

/// The end of the period in which records can be missing, and a sentence about it.
type Gap = (TimestampMs, String);

struct Process {
    incarnation: Uuid,
    /// Ranges without a hole, by their first sequence number: the last one, and the times of both.
    ranges: BTreeMap<u64, (u64, TimestampMs, TimestampMs)>,
    /// Set by the record of its start.
    last_stop: Option<Option<LastStop>>,
    /// What it has started without, if its only record says so.
    lacks: Option<&'static str>,
}

impl Process {
    /// `false` if the record is a repetition.
    fn add(&mut self, sequence: u64, time: TimestampMs) -> bool {
        match self.ranges.range_mut(..=sequence).next_back() {
            Some((_, (last, ..))) if sequence <= *last => return false,
            Some((_, (last, _, until))) if sequence == *last + 1 => {
                (*last, *until) = (sequence, time)
            }
            _ => drop(self.ranges.insert(sequence, (sequence, time, time))),
        }
        true
    }

    fn first_time(&self) -> TimestampMs {
        self.ranges.values().next().map_or(0, |(_, from, _)| *from)
    }

    /// The sequence number and the time of its last record.
    fn end(&self) -> (u64, TimestampMs) {
        self.ranges
            .values()
            .next_back()
            .map_or((0, 0), |(last, _, until)| (*last, *until))
    }
}

fn records(count: u64) -> String {
    plural(count as i64, "record")
}

impl Continuity {
    /// `false` if the record is a repetition.
    pub(super) fn add(&mut self, id: Id, line: &Line) -> bool {
        let Id {
            node,
            incarnation,
            sequence,
        } = id;
        let processes = self.nodes.entry(node).or_default();
        let process = match processes
            .iter()
            .rposition(|it| it.incarnation == incarnation)
        {
            Some(index) => &mut processes[index],
            None => processes.push_mut(Process {
                incarnation,
                ranges: BTreeMap::new(),
                last_stop: None,
                lacks: None,
            }),
        };
        if !process.add(sequence, line.time) {
            return false;
        }
        match line.operation() {
            operations::VARIOUS => {
                let count = plural(
                    line.count.unwrap_or(1) as i64,
                    &format!("{} record", line.class()),
                );
                let (user, time) = (escaped(line.user()), shown(line.time));
                let text = format!(
                    "Node {node} kept no details of at least {count} of the user {user} until {time}."
                );
                self.reported.push((line.time, text));
            }
            _ if !line.is(Class::Node) => {}
            operations::START => {
                process.last_stop = Some(line.unmapped.last_stop);
                process.lacks = (!line.unmapped.is_enabled).then_some("its audit log");
            }
            // With the record of its start, the buffer has got the others, too.
            operations::WITHOUT_BUFFER if process.last_stop.is_none() => {
                process.lacks = Some("a buffer for its audit log");
            }
            operations::DROP => {
                let count = records(line.count.unwrap_or(0));
                let [from, until] = [line.start_time, line.time].map(shown);
                let text = format!("Node {node} dropped {count} between {from} and {until}.");
                self.reported.push((line.time, text));
            }
            _ => {}
        }
        true
    }

    pub(super) fn add_unreadable(&mut self, offset: i64, time: TimestampMs) {
        let text = format!("The record at offset {offset} is not a record of the audit log.");
        self.reported.push((time, text));
    }

    /// Each node with the times of its first and its last record.
    pub fn periods(&self) -> impl Iterator<Item = (BrokerId, TimestampMs, TimestampMs)> {
        self.nodes
            .iter()
            .map(|(node, all)| (*node, all[0].first_time(), all[all.len() - 1].end().1))
    }

    /// A sentence for each loss that the records show, unless its period has ended before `since`.
    pub fn gaps(&self, since: Option<TimestampMs>) -> Vec<String> {
        let mut gaps = self.reported.clone();
        for (node, processes) in &self.nodes {
            for (index, process) in processes.iter().enumerate() {
                let is_cut_off = index == 0 && self.begins_late;
                let (earlier, later) = processes.split_at(index);
                gaps.extend(gaps_within(*node, process, is_cut_off));
                if earlier.last().is_some_and(|it| it.lacks.is_some()) {
                    continue;
                }
                gaps.extend(gaps_before(*node, process, earlier, is_cut_off));
                if let Some(what) = process.lacks {
                    let began = shown(process.first_time());
                    let text = format!("Node {node} started without {what} at {began}");
                    let next = later.iter().find(|it| it.lacks.is_none());
                    gaps.push(match next.map(Process::first_time) {
                        Some(end) => (end, format!("{text}, and with it at {}.", shown(end))),
                        None => (TimestampMs::MAX, format!("{text}.")),
                    });
                }
            }
        }
        gaps.retain(|(end, _)| since.is_none_or(|since| *end >= since));
        gaps.into_iter().map(|(_, text)| text).collect()
    }
}

fn gaps_within(node: BrokerId, process: &Process, is_cut_off: bool) -> Vec<Gap> {
    let (mut gaps, mut previous) = (Vec::new(), None);
    for (first, (last, from, until)) in &process.ranges {
        let (expected, after) = previous.unwrap_or((if is_cut_off { *first } else { 1 }, None));
        if *first > expected {
            let (count, after) = (
                records(first - expected),
                after.map_or("its start".into(), shown),
            );
            let text = format!(
                "The log lacks {count} of node {node} between {after} and {}.",
                shown(*from)
            );
            gaps.push((*from, text));
        }
        previous = Some((last + 1, Some(*until)));
    }
    gaps
}

/// Compares what a process has found on its disk with the records of its predecessors.
fn gaps_before(
    node: BrokerId,
    process: &Process,
    earlier: &[Process],
    is_cut_off: bool,
) -> Vec<Gap> {
    let (mut gaps, started) = (Vec::new(), shown(process.first_time()));
    match (process.last_stop, earlier.last()) {
        (None, _) | (Some(None), None) => {}
        (Some(None), Some(previous)) => {
            let after = shown(previous.end().1);
            gaps.push(format!(
                "Node {node} started at {started} with a new disk, so records after {after} can be missing."
            ));
        }
        (Some(Some(stop)), previous) => {
            let is_same = |it: &&Process| it.incarnation == stop.incarnation;
            let known = earlier.iter().rfind(is_same);
            let seen = known.map_or(0, |it| it.end().0);
            if seen < stop.sequence && !is_cut_off {
                let count = records(stop.sequence - seen);
                gaps.push(format!(
                    "The log lacks {count} of node {node} before its start at {started}."
                ));
            }
            let is_outdated =
                seen > stop.sequence || known.is_some() && previous.filter(is_same).is_none();
            if !stop.is_clean || is_outdated {
                gaps.push(format!(
                    "Node {node} did not stop cleanly before its start at {started}, so its last records and counts can be missing."
                ));
            }
        }
    }
    let dated = |text| (process.first_time(), text);
    gaps.into_iter().map(dated).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Each record is its process and its sequence number. The first record of a process is its start, with `last_stop`.
    fn read(begins_late: bool, records: &[(u128, u64)], last_stop: Value) -> (usize, Vec<String>) {
        let mut continuity = Continuity {
            begins_late,
            ..Continuity::default()
        };
        let new = records.iter().filter(|(process, sequence)| {
            let line: Line = serde_json::from_value(json!({
                "metadata": {"uid": format!("1.{process:032x}.{sequence}"), "event_code": "node"},
                "api": {"operation": match sequence { 0 => "StartWithoutBuffer", 1 => "Start", _ => "Other" }},
                "unmapped": {"audit.enable": true, "last_stop": if *process == 2 { &last_stop } else { &Value::Null }},
            }))
            .unwrap();
            continuity.add(line.id().unwrap(), &line)
        });
        (new.count(), continuity.gaps(None))
    }

    fn stop(sequence: u64, is_clean: bool) -> Value {
        json!(LastStop {
            incarnation: Uuid::from_u128(1),
            sequence,
            is_clean
        })
    }

    #[test]
    fn repeated_and_late_records_are_no_gap() {
        let records = [
            (1, 1),
            (1, 2),
            (1, 4),
            (1, 2),
            (1, 3),
            (1, 4),
            (2, 1),
            (1, 5),
        ];
        assert_eq!(read(false, &records, stop(5, true)), (6, vec![]));
        assert_eq!(
            read(true, &[(1, 4), (1, 5), (2, 1)], stop(5, true)),
            (3, vec![])
        );
        assert_eq!(read(true, &[(2, 1)], stop(5, true)), (1, vec![]));
        for late_buffer in [[(1, 0), (1, 1), (1, 2)], [(1, 1), (1, 0), (1, 2)]] {
            assert_eq!(read(false, &late_buffer, json!(null)), (3, vec![]));
        }
    }

    #[test]
    fn gap_counts_in_every_period_that_it_reaches() {
        let mut continuity = Continuity::default();
        let mut gaps_after_start = |time: i64, is_on: bool, since| {
            let line: Line = serde_json::from_value(json!({
                "time": time,
                "metadata": {"uid": format!("1.{time:032x}.1"), "event_code": "node"},
                "api": {"operation": "Start"},
                "unmapped": {"audit.enable": is_on},
            }))
            .unwrap();
            continuity.add(line.id().unwrap(), &line);
            continuity.gaps(Some(since)).len()
        };
        assert_eq!(gaps_after_start(10, false, 15), 1);
        assert_eq!(gaps_after_start(20, false, 0), 1);
        assert_eq!(gaps_after_start(30, true, 25), 1);
        assert_eq!(gaps_after_start(30, true, 35), 0);
        assert_eq!(gaps_after_start(40, true, 35), 1);
    }

    #[test]
    fn records_that_were_only_counted_are_a_gap() {
        for (class, operation) in [("denial", "api"), ("login", "auth_protocol")] {
            let mut line = json!({
                "metadata": {"uid": format!("1.{:032x}.1", 1), "event_code": class},
                "actor": {"user": {"name": "User:tool"}},
                "count": 7,
            });
            line[operation] = if class == "login" {
                json!("Various")
            } else {
                json!({"operation": "Various"})
            };
            let (line, mut continuity): (Line, _) =
                (serde_json::from_value(line).unwrap(), Continuity::default());
            continuity.add(line.id().unwrap(), &line);
            let gaps = continuity.gaps(None);
            assert!(
                gaps[0].contains(&format!("7 {class} records of the user tool")),
                "{gaps:?}"
            );
        }
    }

    #[test]
    fn every_loss_is_one_gap() {
        for (records, last_stop, gap) in [
            (
                &[(1, 1), (1, 4)][..],
                json!(null),
                "lacks 2 records of node 1 between",
            ),
            (
                &[(1, 3)],
                json!(null),
                "lacks 2 records of node 1 between its start",
            ),
            (
                &[(1, 1), (2, 1)],
                stop(2, true),
                "lacks 1 record of node 1 before its start",
            ),
            (&[(2, 1)], stop(2, true), "lacks 2 records"),
            (&[(1, 1), (2, 1)], stop(1, false), "did not stop cleanly"),
            (&[(1, 1), (3, 1)], json!(null), "with a new disk"),
            (&[(3, 0), (2, 1)], json!(null), "without a buffer"),
            (&[(1, 1), (3, 0), (2, 1)], stop(1, true), "without a buffer"),
            (
                &[(1, 1), (1, 2), (2, 1)],
                stop(1, true),
                "did not stop cleanly",
            ),
        ] {
            let (_, gaps) = read(false, records, last_stop);
            assert!(gaps.len() == 1 && gaps[0].contains(gap), "{gap}: {gaps:?}");
        }
    }
}
