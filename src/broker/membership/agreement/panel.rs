//! Chooses the nodes with which one compares its clock. If each node of a large cluster asked all
//! others, the requests would grow with the square of their number. Pure.

use std::collections::HashMap;

use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;

/// Most other nodes whose clocks a node reads. With its own clock, their number is odd, so there is no tie.
const MOST: usize = 6;

/// The other nodes, in ascending order.
pub(super) fn others(image: &MetadataImage, own: BrokerId) -> Vec<BrokerId> {
    let brokers = image.brokers().values();
    let others = brokers.filter(|it| it.id != own);
    choose(others.map(|it| (it.id, it.rack.as_deref(), it.fenced)))
}

/// Prefers nodes that run, then different racks, which may have different sources of time, then the
/// oldest nodes, so that the choice rarely changes. `nodes` are in ascending order.
fn choose<'a>(nodes: impl Iterator<Item = (BrokerId, Option<&'a str>, bool)>) -> Vec<BrokerId> {
    let mut counts: HashMap<_, usize> = HashMap::new();
    let ranked = nodes.map(|(id, rack, is_fenced)| {
        let place = counts.entry((rack, is_fenced)).or_default();
        *place += 1;
        (is_fenced, *place, id)
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort();
    let mut chosen: Vec<BrokerId> = ranked.iter().take(MOST).map(|(_, _, id)| *id).collect();
    chosen.sort();
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn six_running_nodes_of_different_racks_are_chosen() {
        let racks = ["a", "b", "c"];
        let node = |id| (id, Some(racks[id as usize / 40]), id == 41);
        assert_eq!(choose((0..120).map(node)), [0, 1, 40, 42, 80, 81]);
        assert_eq!(choose((40..43).map(node)), [40, 41, 42], "all of a few");
    }
}
