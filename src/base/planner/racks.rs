//! Steps that a partition needs for itself: it leaves nodes that hold no partitions, gets its number
//! of replicas, and spreads over the racks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::input::Partition;
use super::layout::Layout;

/// Returns whether a replica has moved or was added.
pub fn mend(layout: &mut Layout) -> bool {
    let open = (0..layout.hosts.len()).filter(|host| layout.is_open(*host));
    let racks: BTreeSet<usize> = open.map(|host| layout.hosts[host].rack).collect();
    let mut has_changed = false;
    for p in 0..layout.partitions.len() {
        while let Some((from, to)) = next_step(layout, &racks, p) {
            layout.put(p, from, to);
            has_changed = true;
        }
    }
    has_changed
}

/// Takes only the steps that the partitions require. The largest come first, while there is most room.
pub fn place_required(layout: &mut Layout, partitions: &[Partition]) {
    let movable = (0..partitions.len()).filter(|p| layout.partitions[*p].is_movable);
    let mut order: Vec<usize> = movable.collect();
    order.sort_by_key(|p| Reverse(partitions[*p].bytes));
    for p in order {
        let most = partitions[p].most_replicas.unwrap_or(usize::MAX).max(1);
        while layout.partitions[p].hosts.len() > most {
            let from = least_needed(layout, p, &partitions[p]);
            layout.remove(p, from);
        }
        while let Some(from) = vacancy(layout, p)
            && let Some(to) = best_host(layout, p, from)
        {
            layout.put(p, from, to);
        }
    }
}

/// `Some` if a partition needs another host: in place of the returned one, or in addition.
fn vacancy(layout: &Layout, p: usize) -> Option<Option<usize>> {
    let partition = &layout.partitions[p];
    let mut hosts = partition.hosts.iter().copied();
    let leaving = hosts.find(|host| !layout.hosts[*host].holds_partitions);
    (leaving.is_some() || partition.hosts.len() < partition.least_replicas).then_some(leaving)
}

/// The replica that a partition gives up first. Offline ones come before the racks, because the
/// reassignment would wait for them.
fn least_needed(layout: &Layout, p: usize, given: &Partition) -> usize {
    let hosts = &layout.partitions[p].hosts;
    let rank = |index: &usize| {
        let host = &layout.hosts[*index];
        (
            !host.holds_partitions,
            given.offline.contains(&host.id),
            layout.in_rack(p, host.rack, None),
            given.lagging.contains(&host.id),
            *index != hosts[0],
            load(layout, p, *index),
        )
    };
    let least = hosts.iter().copied().max_by_key(rank);
    least.expect("a partition with too many replicas has one")
}

/// The host that gives up its replica, if any, and the one that gets a replica. `racks` have open hosts.
fn next_step(layout: &Layout, racks: &BTreeSet<usize>, p: usize) -> Option<(Option<usize>, usize)> {
    let partition = Some(&layout.partitions[p]).filter(|it| it.is_movable)?;
    let hosts = || partition.hosts.iter().copied();
    if let Some(leaving) = vacancy(layout, p) {
        return Some((leaving, best_host(layout, p, leaving)?));
    }
    let crowd = |rack, except| layout.in_rack(p, rack, Some(except));
    let shared = |host: &usize| crowd(layout.hosts[*host].rack, *host);
    let from = hosts()
        .filter(|host| shared(host) > 0)
        .max_by_key(|host| (shared(host), load(layout, p, *host)))?;
    let is_better = |rack: usize| crowd(rack, from) < shared(&from);
    // Looking at the racks is much cheaper than looking at the hosts.
    racks.iter().find(|rack| is_better(**rack))?;
    let to = best_host(layout, p, Some(from))?;
    is_better(layout.hosts[to].rack).then_some((Some(from), to))
}

fn best_host(layout: &Layout, p: usize, leaving: Option<usize>) -> Option<usize> {
    let fit = (0..layout.hosts.len()).filter(|to| layout.is_open(*to) && layout.fits(p, *to));
    fit.min_by_key(|to| {
        let is_neighbour = |index: &&usize| {
            let host = &layout.hosts[**index];
            host.rack == layout.hosts[*to].rack && host.holds_partitions && Some(**index) != leaving
        };
        let crowd = layout.partitions[p]
            .hosts
            .iter()
            .filter(is_neighbour)
            .count();
        (crowd, load(layout, p, *to))
    })
}

/// The replicas of a host: those of this partition's topic, and all.
fn load(layout: &Layout, p: usize, host: usize) -> (usize, usize) {
    let of_topic = layout.tally(layout.partitions[p].topic, host).replicas;
    (of_topic, layout.hosts[host].replicas)
}
