//! Evens out the bytes of the hosts, without making the numbers of replicas less even. Mostly by swapping
//! a large replica for a small one.
//!
//! Sizes change all the time. So moves begin only at the limits of [`TRIGGER`], and then continue to
//! the tighter ones of [`TARGET`].

use std::collections::BTreeMap;

use super::layout::Layout;

#[derive(Clone, Copy)]
pub struct Limits {
    /// Two hosts may differ by this percentage of the average, and always by `gap_bytes`.
    gap_percent: u64,
    gap_bytes: u64,
    /// A step may shift this percentage of the difference. With 100, the hosts would only change places.
    most_percent: u64,
    /// A swap must shift this percentage of the larger replica, or it is not worth the two copies.
    worth_percent: u64,
}

pub const TRIGGER: Limits = Limits {
    gap_percent: 20,
    gap_bytes: 128 << 20,
    most_percent: 66,
    worth_percent: 50,
};
pub const TARGET: Limits = Limits {
    gap_percent: 10,
    gap_bytes: 64 << 20,
    most_percent: 75,
    worth_percent: 25,
};

/// Returns whether a replica has moved.
pub fn even_out(layout: &mut Layout, limits: Limits) -> bool {
    let count = layout.hosts.len();
    let holders = (0..count).filter(|host| layout.hosts[*host].holds_partitions);
    let mut order: Vec<usize> = holders.collect();
    let average = layout.hosts.iter().map(|host| host.bytes).sum::<u64>() / layout.holders() as u64;
    let gap = (average / 100 * limits.gap_percent).max(limits.gap_bytes);
    let mut held = vec![Vec::new(); count];
    for (p, partition) in layout.partitions.iter().enumerate() {
        partition.hosts.iter().for_each(|host| held[*host].push(p));
    }
    let mut has_failed = vec![false; count * count];
    let mut has_changed = false;
    loop {
        let bytes = |host: usize| layout.hosts[host].bytes;
        order.sort_by_key(|host| (bytes(*host), *host));
        let pair_of = |&heavy: &usize| {
            let mut lighter = order
                .iter()
                .take_while(|it| bytes(**it) + gap < bytes(heavy));
            Some((
                heavy,
                *lighter.find(|it| !has_failed[heavy * count + **it])?,
            ))
        };
        let Some((heavy, light)) = order.iter().rev().find_map(pair_of) else {
            return has_changed;
        };
        let pair = Pair {
            heavy,
            light,
            limits,
            average,
            least: gap / 5,
        };
        let steps = pair.exchange(layout, &held);
        has_failed[heavy * count + light] = steps.is_empty();
        has_changed |= !steps.is_empty();
        // The partitions stay in the lists of their former hosts, where `may_move` rejects them.
        steps.into_iter().for_each(|(p, _, to)| held[to].push(p));
    }
}

struct Pair {
    heavy: usize,
    light: usize,
    limits: Limits,
    average: u64,
    /// The steps between the two must together shift these bytes. Otherwise a host with one huge replica
    /// would swap all its tiny ones.
    least: u64,
}

impl Pair {
    /// Shifts bytes until one of the hosts is near the average. Returns the moves as partition, old
    /// host and new host.
    fn exchange(&self, layout: &mut Layout, held: &[Vec<usize>]) -> Vec<(usize, usize, usize)> {
        let (heavy, light) = (self.heavy, self.light);
        let given = movable_by_size(layout, &held[heavy], heavy, light);
        if given.is_empty() {
            return Vec::new();
        }
        let mut returns = Returns::new(layout, &held[light], light, heavy);
        let before = layout.hosts[light].bytes;
        let is_enough = |layout: &Layout| layout.hosts[light].bytes - before >= self.least;
        let mut steps = Vec::new();
        for &p in given.iter().rev() {
            let Some(back) = self.step(layout, p, &mut returns) else {
                continue;
            };
            let previous = layout.hosts[light].bytes;
            let moves = [Some((p, heavy, light)), back.map(|q| (q, light, heavy))];
            for (p, from, to) in moves.into_iter().flatten() {
                layout.put(p, Some(from), to);
                steps.push((p, from, to));
            }
            let bytes = |host: usize| layout.hosts[host].bytes;
            // Whether another step like this one would lead away from the average.
            let half = (bytes(light) - previous) / 2;
            let is_near =
                bytes(heavy) <= self.average + half || bytes(light) + half >= self.average;
            if is_near && is_enough(layout) {
                break;
            }
        }
        if !is_enough(layout) {
            for (p, from, to) in steps.drain(..).rev() {
                layout.put(p, Some(to), from);
            }
        }
        steps
    }

    /// Whether partition `p` should go to the light host, and the partition that comes back for it.
    fn step(&self, layout: &Layout, p: usize, returns: &mut Returns) -> Option<Option<usize>> {
        let (heavy, light) = (&layout.hosts[self.heavy], &layout.hosts[self.light]);
        if !layout.may_move(p, self.heavy, self.light) {
            return None;
        }
        let size = |p: usize| layout.partitions[p].bytes;
        let most = heavy.bytes.saturating_sub(light.bytes) / 100 * self.limits.most_percent;
        let worth = (size(p) / 100 * self.limits.worth_percent).max(1);
        let helps = |shifted: u64| (worth..=most).contains(&shifted);
        let is_free = layout.topic_gap(p, self.heavy, self.light) > 0;
        let may_go_alone = heavy.replicas > light.replicas && layout.is_open(self.light);
        if is_free && may_go_alone && helps(size(p)) {
            return Some(None);
        }
        let of_topic = returns.of_topic(layout, layout.partitions[p].topic);
        let other = is_free.then(|| returns.free(layout)).flatten();
        let fit = other.into_iter().chain(of_topic);
        let fit = fit.filter(|q| helps(size(p).saturating_sub(size(*q))));
        fit.min_by_key(|q| size(*q)).map(Some)
    }
}

/// The replicas that the light host can give back. Each list ends with the smallest.
struct Returns {
    from: usize,
    to: usize,
    all: Vec<usize>,
    by_topic: BTreeMap<usize, Vec<usize>>,
}

impl Returns {
    fn new(layout: &Layout, held: &[usize], from: usize, to: usize) -> Self {
        let mut all = movable_by_size(layout, held, from, to);
        all.reverse();
        let mut by_topic: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for &q in &all {
            let topic = layout.partitions[q].topic;
            by_topic.entry(topic).or_default().push(q);
        }
        Self {
            from,
            to,
            all,
            by_topic,
        }
    }

    /// The smallest replica of a topic. A swap within a topic does not change its counts.
    fn of_topic(&mut self, layout: &Layout, topic: usize) -> Option<usize> {
        let (from, to) = (self.from, self.to);
        last_fit(self.by_topic.get_mut(&topic)?, |q| {
            layout.may_move(q, from, to)
        })
    }

    /// The smallest replica that can move without making its topic less even.
    fn free(&mut self, layout: &Layout) -> Option<usize> {
        let (from, to) = (self.from, self.to);
        last_fit(&mut self.all, |q| {
            layout.may_move(q, from, to) && layout.topic_gap(q, from, to) > 0
        })
    }
}

fn last_fit(partitions: &mut Vec<usize>, is_fit: impl Fn(usize) -> bool) -> Option<usize> {
    while partitions.pop_if(|p| !is_fit(*p)).is_some() {}
    partitions.last().copied()
}

/// The smallest first.
fn movable_by_size(layout: &Layout, held: &[usize], from: usize, to: usize) -> Vec<usize> {
    let movable = held
        .iter()
        .copied()
        .filter(|p| layout.may_move(*p, from, to));
    let mut movable: Vec<usize> = movable.collect();
    movable.sort_by_key(|p| (layout.partitions[*p].bytes, *p));
    movable.dedup();
    movable
}
