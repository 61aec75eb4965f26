//! The groups of a user, as its token names them. Pure.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use foldhash::HashSet;

use klamm_base::metadata::access::principals::GROUP;

/// Invariant: both fields have the same principals, such as `Group:payments`.
#[derive(Debug, Default)]
pub struct Groups {
    sorted: Vec<Arc<str>>,
    set: HashSet<Arc<str>>,
}

impl Groups {
    pub fn none() -> Arc<Self> {
        static NONE: LazyLock<Arc<Groups>> = LazyLock::new(Arc::default);
        NONE.clone()
    }

    /// The names have no type.
    pub fn named<T: AsRef<str>>(names: &[T]) -> Arc<Self> {
        let principal = |name: &T| Arc::from([GROUP, name.as_ref()].concat());
        Self::of(names.iter().map(principal).collect())
    }

    fn of(mut sorted: Vec<Arc<str>>) -> Arc<Self> {
        sorted.sort();
        sorted.dedup();
        let set: HashSet<Arc<str>> = sorted.iter().cloned().collect();
        debug_assert_eq!(set.len(), sorted.len());
        Arc::new(Self { sorted, set })
    }

    pub fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// Sorted, and without their type.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.sorted.iter().map(|it| &it[GROUP.len()..])
    }

    #[inline]
    pub(super) fn contains(&self, principal: &str) -> bool {
        !self.is_empty() && principal.starts_with(GROUP) && self.set.contains(principal)
    }

    /// The name of the first group whose principal is sorted after this one.
    pub(super) fn after(&self, principal: &str) -> Option<&str> {
        let index = self.sorted.partition_point(|it| **it <= *principal);
        Some(&self.sorted.get(index)?[GROUP.len()..])
    }
}

impl PartialEq for Groups {
    fn eq(&self, other: &Self) -> bool {
        self.sorted == other.sorted
    }
}

impl Eq for Groups {}

impl Hash for Groups {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.sorted.hash(state);
    }
}
