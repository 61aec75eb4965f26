//! Chooses replicas for existing partitions: when their number changes, or when a broker leaves.
//! Used by the controller, and by the commands that plan a reassignment.
//!
//! Invariants:
//! - replicas that can stay do stay, in their order, so that the fewest records are copied and the
//!   preferred leader remains
//! - a partition that gets fewer replicas first gives up those on brokers that are not available
//! - the replacement of a replica gets its place in the list, and with it its share of leaders
//! - new replicas prefer racks without a replica of the partition, then brokers with few replicas

use std::sync::Arc;

use klamm_base::ids::BrokerId;

/// A broker that may have replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub id: BrokerId,
    pub rack: Option<Arc<str>>,
    /// Number of replicas, including those that [`place`] has chosen.
    pub replicas: usize,
    /// Whether it may get new replicas. Replicas on other hosts only stay.
    pub is_available: bool,
}

/// Returns the replicas of a partition after a change to `factor` replicas. Replicas on brokers
/// outside `hosts` are replaced. `None` if too few hosts are available.
pub fn place(hosts: &mut [Host], current: &[BrokerId], factor: usize) -> Option<Vec<BrokerId>> {
    let is_host = |id: &BrokerId| hosts.iter().any(|host| host.id == *id);
    // A place without a broker is to be filled.
    let mut places: Vec<Option<BrokerId>> =
        current.iter().map(|id| Some(*id).filter(is_host)).collect();
    while places.len() > factor {
        let vacant = places.iter().rposition(Option::is_none);
        let is_away = |id: &Option<BrokerId>| {
            hosts
                .iter()
                .any(|it| Some(it.id) == *id && !it.is_available)
        };
        let surplus = vacant.or_else(|| places.iter().rposition(is_away));
        places.remove(surplus.unwrap_or(places.len() - 1));
    }
    places.resize(factor, None);
    for at in 0..factor {
        if places[at].is_none() {
            places[at] = Some(hosts[choose(hosts, &places)?].id);
        }
    }
    let replicas: Vec<BrokerId> = places.into_iter().flatten().collect();
    for host in hosts {
        match (current.contains(&host.id), replicas.contains(&host.id)) {
            (false, true) => host.replicas += 1,
            (true, false) => host.replicas = host.replicas.saturating_sub(1),
            _ => {}
        }
    }
    Some(replicas)
}

/// Returns the index of the best host for one more replica beside those in `places`.
fn choose(hosts: &[Host], places: &[Option<BrokerId>]) -> Option<usize> {
    let shares_rack = |host: &Host| {
        let others = hosts.iter().filter(|h| places.contains(&Some(h.id)));
        others.filter(|other| other.rack == host.rack).count()
    };
    let candidates = hosts
        .iter()
        .enumerate()
        .filter(|(_, host)| host.is_available && !places.contains(&Some(host.id)));
    let (index, _) =
        candidates.min_by_key(|(_, host)| (shares_rack(host), host.replicas, host.id))?;
    Some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses hosts such as `1a:5 2b:0!`: id, rack, number of replicas; `!` if not available.
    fn hosts(text: &str) -> Vec<Host> {
        let host = |word: &str| {
            let (name, replicas) = word.trim_end_matches('!').split_once(':').unwrap();
            let (id, rack) = name.split_at(1);
            Host {
                id: id.parse().unwrap(),
                rack: Some(rack).filter(|r| !r.is_empty()).map(Arc::from),
                replicas: replicas.parse().unwrap(),
                is_available: !word.ends_with('!'),
            }
        };
        text.split_whitespace().map(host).collect()
    }

    #[test]
    fn existing_replicas_stay_and_new_ones_are_balanced() {
        for (given, current, factor, expected) in [
            ("1:1 2:0 3:0", &[1][..], 3, Some(vec![1, 2, 3])),
            ("1:1 2:1! 3:1", &[1, 2, 3], 2, Some(vec![1, 3])),
            ("1:1! 2:1 3:1", &[1, 2, 3], 1, Some(vec![2])),
            ("1:9 2:5 3:1", &[1], 2, Some(vec![1, 3])),
            ("1a:0 2a:0 3b:7", &[1], 2, Some(vec![1, 3])),
            ("1:0 2:0 3:0", &[3, 2, 1], 1, Some(vec![3])),
            // Broker 2 leaves.
            ("1:0 3:0 4:0", &[2, 1, 3], 3, Some(vec![4, 1, 3])),
            ("1:0 3:0", &[2, 1, 3], 2, Some(vec![1, 3])),
            ("1:0 3:0", &[2, 1, 3], 3, None),
            // An offline replica stays; no new one goes to its broker.
            ("1:0 2:0! 3:0", &[2], 2, Some(vec![2, 1])),
            ("1:0 2:0!", &[1], 2, None),
        ] {
            let chosen = place(&mut hosts(given), current, factor);
            assert_eq!(chosen, expected, "{given} {current:?} {factor}");
        }
    }

    #[test]
    fn new_replicas_are_spread_over_the_brokers() {
        let mut hosts = hosts("1:30 2:0 3:0 4:0");
        for _ in 0..30 {
            assert_eq!(place(&mut hosts, &[1], 2).unwrap()[0], 1);
        }
        let counts: Vec<usize> = hosts.iter().map(|h| h.replicas).collect();
        assert_eq!(counts, [30, 10, 10, 10]);
    }
}
