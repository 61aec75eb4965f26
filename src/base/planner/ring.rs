//! The partitions that a host can give away. Each search continues where the previous one has ended,
//! so that unfit partitions are not examined again and again.

/// A search examines this many partitions after the first fit one.
const LOOK_AHEAD: usize = 32;

#[derive(Clone, Default)]
pub struct Ring {
    pub partitions: Vec<usize>,
    next: usize,
}

impl Ring {
    /// Removes and returns the cheapest of the first few fit partitions. An unfit one has no cost.
    pub fn take<C: Ord>(&mut self, cost: impl Fn(usize) -> Option<C>) -> Option<usize> {
        let len = self.partitions.len();
        let mut places = (0..len).map(|step| (self.next + step) % len);
        let priced = |at: usize| Some((cost(self.partitions[at])?, at));
        let (least, first) = places.find_map(priced)?;
        let later = places.take(LOOK_AHEAD).filter_map(priced);
        let (_, best) = later.fold((least, first), Ord::min);
        self.next = first + 1;
        Some(self.partitions.swap_remove(best))
    }
}
