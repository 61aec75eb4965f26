//! Evens out the preferred leaders. A lead can go only to another replica of its partition, so some
//! hosts are reached only through a chain of several partitions.

use std::collections::VecDeque;

use super::layout::Layout;
use super::ring::Ring;

/// Evens out the leads of the partitions in `scope`: those of one topic, or all. Returns whether a lead
/// has changed.
pub fn even_out(layout: &mut Layout, scope: &[usize], is_topic: bool) -> bool {
    let mut led = vec![Ring::default(); layout.hosts.len()];
    for &p in scope {
        if let Some(leader) = layout.partitions[p].hosts.first() {
            led[*leader].partitions.push(p);
        }
    }
    let holders = layout.holders();
    let mut leads = Leads {
        layout,
        led,
        is_topic,
        has_changed: false,
    };
    // Hosts below the average come first. Others would have to pass their new leads on.
    for below in [
        scope.len() / holders,
        scope.len().div_ceil(holders),
        usize::MAX,
    ] {
        leads.pass_directly(below);
    }
    while leads.pass_along_chains() {}
    leads.has_changed
}

struct Leads<'a> {
    layout: &'a mut Layout,
    /// By host, the partitions of the scope that it leads.
    led: Vec<Ring>,
    is_topic: bool,
    has_changed: bool,
}

impl Leads<'_> {
    fn count(&self, host: usize) -> usize {
        self.led[host].partitions.len()
    }

    fn load(&self, host: usize) -> (usize, usize) {
        (self.count(host), self.layout.hosts[host].leads)
    }

    /// The hosts that have at least two leads more than another one.
    fn sources(&self) -> Vec<usize> {
        let hosts = 0..self.led.len();
        let holders = hosts
            .clone()
            .filter(|it| self.layout.hosts[*it].holds_partitions);
        let fewest = holders.map(|host| self.count(host)).min().unwrap_or(0);
        hosts
            .filter(|host| self.count(*host) > fewest + 1)
            .collect()
    }

    /// The replicas that may take the lead of a partition, without making its topic less even.
    fn successors(&self, p: usize) -> impl Iterator<Item = usize> {
        let partition = &self.layout.partitions[p];
        let leads = move |host| self.layout.tally(partition.topic, host).leads;
        partition.hosts[1..].iter().copied().filter(move |to| {
            self.layout.may_lead(p, *to)
                && (self.is_topic || leads(partition.hosts[0]) > leads(*to))
        })
    }

    fn pass(&mut self, p: usize, to: usize) {
        self.layout.lead(p, to);
        self.led[to].partitions.push(p);
        self.has_changed = true;
    }

    /// Passes leads to hosts that have fewer than `below`.
    fn pass_directly(&mut self, below: usize) {
        let mut sources = self.sources();
        while let Some(at) = (0..sources.len()).max_by_key(|at| self.load(sources[*at])) {
            let from = sources[at];
            let below = below.min(self.count(from) - 1);
            let mut ring = std::mem::take(&mut self.led[from]);
            let successor = |p| {
                let fit = self.successors(p).filter(|to| self.count(*to) < below);
                fit.min_by_key(|to| self.load(*to))
            };
            // A partition whose leader changes anyway costs nothing more.
            let is_unchanged = |p: usize| self.layout.partitions[p].original[0] == from;
            let taken = ring.take(|p| Some((self.load(successor(p)?), is_unchanged(p))));
            let taken = taken.and_then(|p| Some((p, successor(p)?)));
            self.led[from] = ring;
            match taken {
                Some((p, to)) => self.pass(p, to),
                None => drop(sources.swap_remove(at)),
            }
        }
    }

    /// Passes one lead along a chain. Returns whether there was one.
    fn pass_along_chains(&mut self) -> bool {
        let mut sources = self.sources();
        sources.sort_by_key(|host| std::cmp::Reverse(self.count(*host)));
        // A host that led nowhere from one source leads nowhere from those with fewer leads.
        let mut is_seen = vec![false; self.led.len()];
        let chain = sources
            .into_iter()
            .find_map(|from| self.chain(from, &mut is_seen));
        let Some(chain) = chain else {
            return false;
        };
        for (p, to) in chain {
            let from = self.layout.partitions[p].hosts[0];
            self.led[from].partitions.retain(|it| *it != p);
            self.pass(p, to);
        }
        true
    }

    /// The shortest chain to a host with at least two leads fewer, as partitions with their new leaders.
    fn chain(&self, from: usize, is_seen: &mut [bool]) -> Option<Vec<(usize, usize)>> {
        if std::mem::replace(&mut is_seen[from], true) {
            return None;
        }
        let mut reached_by = vec![None; self.led.len()];
        let mut queue = VecDeque::from([from]);
        while let Some(host) = queue.pop_front() {
            for &p in &self.led[host].partitions {
                for to in self.successors(p) {
                    if std::mem::replace(&mut is_seen[to], true) {
                        continue;
                    }
                    reached_by[to] = Some((p, to));
                    if self.count(to) + 1 < self.count(from) {
                        let leader = |p: usize| self.layout.partitions[p].hosts[0];
                        let previous = |&(p, _): &(usize, usize)| reached_by[leader(p)];
                        return Some(std::iter::successors(Some((p, to)), previous).collect());
                    }
                    queue.push_back(to);
                }
            }
        }
        None
    }
}
