//! Steps that a partition needs for itself: it leaves nodes that hold no partitions, gets its missing
//! replicas, and spreads over the racks.

use std::collections::BTreeSet;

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

/// The host that gives up its replica, if any, and the one that gets a replica. `racks` have open hosts.
fn next_step(layout: &Layout, racks: &BTreeSet<usize>, p: usize) -> Option<(Option<usize>, usize)> {
    let partition = Some(&layout.partitions[p]).filter(|it| it.is_movable)?;
    let hosts = || partition.hosts.iter().copied();
    let leaving = hosts().find(|host| !layout.hosts[*host].holds_partitions);
    if leaving.is_some() || partition.hosts.len() < partition.least_replicas {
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
        let crowd = layout.in_rack(p, layout.hosts[*to].rack, leaving);
        (crowd, load(layout, p, *to))
    })
}

/// The replicas of a host: those of this partition's topic, and all.
fn load(layout: &Layout, p: usize, host: usize) -> (usize, usize) {
    let of_topic = layout.tally(layout.partitions[p].topic, host).replicas;
    (of_topic, layout.hosts[host].replicas)
}
