//! Hash maps for the paths of records and requests, where those of the standard library are too slow.

use std::hash::BuildHasher;
use std::sync::LazyLock;

use foldhash::SharedSeed;
use foldhash::fast::FoldHasher;

pub type HashMap<K, V> = std::collections::HashMap<K, V, RandomState>;

static SHARED_SEED: LazyLock<SharedSeed> = LazyLock::new(|| SharedSeed::from_u64(random_seed()));

/// foldhash with seeds from the system. Its own come from memory addresses, which no simulation can repeat.
#[derive(Clone, Debug)]
pub struct RandomState(u64);

fn random_seed() -> u64 {
    std::hash::RandomState::new().hash_one(())
}

impl Default for RandomState {
    fn default() -> Self {
        Self(random_seed())
    }
}

impl BuildHasher for RandomState {
    type Hasher = FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> Self::Hasher {
        FoldHasher::with_seed(self.0, &SHARED_SEED)
    }
}
