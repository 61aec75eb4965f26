//! Pairs each subschema of one list with a different subschema of another list.

use crate::work::Exhausted;

/// An item of the left list that has no partner, and the items of the right list that are still free.
pub struct Unpaired {
    pub left: usize,
    pub free: Vec<usize>,
}

/// Finds a partner for each of `left` items among `right` items. `None` if all have one.
///
/// `fits` is asked as rarely as possible: once per item if the lists have the same order.
pub fn unpaired(
    left: usize,
    right: usize,
    fits: &mut dyn FnMut(usize, usize) -> Result<bool, Exhausted>,
) -> Result<Option<Unpaired>, Exhausted> {
    assert!(left <= right);
    let mut owners: Vec<Option<usize>> = vec![None; right];
    let mut partners: Vec<Option<usize>> = vec![None; left];
    // For each right item: the left item whose search reached it last, and the left item that fits it.
    let mut reached: Vec<Option<(usize, usize)>> = vec![None; right];
    let mut start = 0;
    for new in 0..left {
        // A breadth-first search for a free partner. Earlier items may move to other partners.
        let mut seekers = vec![new];
        let mut next = 0;
        let free = 'search: loop {
            let Some(&seeker) = seekers.get(next) else {
                let free = (0..right).filter(|it| owners[*it].is_none()).collect();
                return Ok(Some(Unpaired { left: new, free }));
            };
            next += 1;
            for candidate in (start..right).chain(0..start) {
                // Asking before the test for `reached` lets the caller account for every step.
                if fits(seeker, candidate)? && reached[candidate].is_none_or(|it| it.0 != new) {
                    reached[candidate] = Some((new, seeker));
                    match owners[candidate] {
                        Some(owner) => seekers.push(owner),
                        None => break 'search candidate,
                    }
                }
            }
        };
        start = free + 1;
        let mut vacant = Some(free);
        while let Some(candidate) = vacant {
            let (_, seeker) = reached[candidate].expect("the search has reached it");
            owners[candidate] = Some(seeker);
            vacant = partners[seeker].replace(candidate);
        }
    }
    Ok(None)
}
