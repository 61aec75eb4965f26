//! Evens out the numbers of replicas. Each step moves a replica from the host with the most to the host
//! with the fewest, so no replica is copied in vain.

use std::cmp::Reverse;

use super::layout::Layout;
use super::ring::Ring;

/// A host that may give replicas away.
struct Source {
    host: usize,
    ring: Ring,
    /// By host: none of the replicas may move there. Empty until that happens.
    blocked: Vec<bool>,
}

/// Evens out the replicas of the partitions in `scope`: those of one topic, or all. Returns whether one
/// has moved.
pub fn even_out(layout: &mut Layout, scope: &[usize], is_topic: bool) -> bool {
    if is_topic {
        // The placement of a new topic leaves differences up to its number of replicas. They are not
        // worth a copy.
        let slack = layout.partitions[scope[0]].hosts.len().max(1);
        return level(layout, scope, slack, 1);
    }
    // First the moves that also make their topic more even.
    let has_improved_topics = level(layout, scope, 1, 2);
    level(layout, scope, 1, 1) || has_improved_topics
}

/// Moves replicas between hosts that differ by more than `slack`. A replica moves only if its old host
/// has at least `topic_gap` more replicas of its topic than the new one.
fn level(layout: &mut Layout, scope: &[usize], slack: usize, topic_gap: usize) -> bool {
    let mut counts = vec![0; layout.hosts.len()];
    for host in scope.iter().flat_map(|p| &layout.partitions[*p].hosts) {
        counts[*host] += 1;
    }
    let open = (0..counts.len()).filter(|host| layout.is_open(*host));
    let targets: Vec<usize> = open.collect();
    let Some(fewest) = targets.iter().map(|host| counts[*host]).min() else {
        return false;
    };
    let mut sources = sources(layout, scope, |host| counts[host] > fewest + slack);
    let mut has_changed = false;
    loop {
        let load = |host: usize| (counts[host], layout.hosts[host].replicas);
        let Some(at) = (0..sources.len()).max_by_key(|at| load(sources[*at].host)) else {
            return has_changed;
        };
        let source = &mut sources[at];
        let from = source.host;
        let is_target = |to: &usize| {
            counts[*to] + slack < counts[from]
                && source.blocked.get(*to) != Some(&true)
                && layout.is_open(*to)
        };
        let fit = targets.iter().copied().filter(is_target);
        let Some(to) = fit.min_by_key(|to| load(*to)) else {
            sources.swap_remove(at);
            continue;
        };
        let is_fit = |p| layout.may_move(p, from, to) && layout.topic_gap(p, from, to) >= topic_gap;
        match source
            .ring
            .take(|p| is_fit(p).then(|| cost(layout, p, from, to)))
        {
            Some(p) => {
                layout.put(p, Some(from), to);
                counts[from] -= 1;
                counts[to] += 1;
                has_changed = true;
            }
            None => {
                source.blocked.resize(counts.len(), false);
                source.blocked[to] = true;
            }
        }
    }
}

fn sources(layout: &Layout, scope: &[usize], is_source: impl Fn(usize) -> bool) -> Vec<Source> {
    let hosts = 0..layout.hosts.len();
    if !hosts.clone().any(&is_source) {
        return Vec::new();
    }
    let mut rings = vec![Ring::default(); hosts.len()];
    for &p in scope {
        let given = layout.partitions[p]
            .hosts
            .iter()
            .filter(|it| is_source(**it));
        given.for_each(|host| rings[*host].partitions.push(p));
    }
    let rings = hosts.zip(rings);
    let source = |(host, mut ring): (usize, Ring)| {
        // The first ones are cheap: they are not on this host yet.
        let is_there = |p: &usize| layout.partitions[*p].original.contains(&host);
        ring.partitions.sort_by_key(is_there);
        let blocked = Vec::new();
        Source {
            host,
            ring,
            blocked,
        }
    };
    let given = rings.filter(|(_, ring)| !ring.partitions.is_empty());
    given.map(source).collect()
}

/// First the number of copies that the move adds to the plan. Then how far the size is from the one
/// that evens out the bytes together with the counts. Among similar sizes, the leads decide.
fn cost(layout: &Layout, p: usize, from: usize, to: usize) -> impl Ord + use<> {
    let partition = &layout.partitions[p];
    let copies =
        u8::from(partition.original.contains(&from)) + u8::from(!partition.original.contains(&to));
    let gain = layout.gain_for_leads(p, from, to);
    let (from, to) = (&layout.hosts[from], &layout.hosts[to]);
    let replicas = from.replicas.saturating_sub(to.replicas).max(1);
    let ideal = from.bytes.saturating_sub(to.bytes) / replicas as u64;
    let distance = partition.bytes.abs_diff(ideal);
    let eighths = distance / (ideal / 8).max(1);
    (copies, eighths, Reverse(gain), distance)
}
