//! The groups of a user, as its token names them. Pure.
//!
//! Invariant: allow ACLs apply only to the named groups. Deny ACLs also apply to their parents, such as `/interns`
//! for `/interns/eu`, and to all groups if the token does not say which ones the user has.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use foldhash::HashSet;

use klamm_base::metadata::access::principals::GROUP;

/// All texts are principals, such as `Group:payments`.
#[derive(Debug, Default)]
pub struct Groups {
    /// Sorted.
    named: Vec<Arc<str>>,
    /// The named groups and their parents, sorted.
    with_parents: Vec<Arc<str>>,
    /// The same as a set.
    set: HashSet<Arc<str>>,
    is_unknown: bool,
}

impl Groups {
    pub fn none() -> Arc<Self> {
        static NONE: LazyLock<Arc<Groups>> = LazyLock::new(Arc::default);
        NONE.clone()
    }

    /// For a user who may be in any group.
    pub fn unknown() -> Arc<Self> {
        Arc::new(Self {
            is_unknown: true,
            ..Self::default()
        })
    }

    /// The names have no type.
    pub fn named<T: AsRef<str>>(names: &[T]) -> Arc<Self> {
        let names = names.iter().map(T::as_ref);
        let parents = names.clone().flat_map(|name| {
            let ends = name.match_indices('/').filter(|(end, _)| *end > 0);
            ends.map(|(end, _)| &name[..end])
        });
        let named = sorted(names.map(principal).collect());
        let with_parents = sorted(
            parents
                .map(principal)
                .chain(named.iter().cloned())
                .collect(),
        );
        Arc::new(Self {
            set: with_parents.iter().cloned().collect(),
            named,
            with_parents,
            is_unknown: false,
        })
    }

    /// The inverse of [`Self::names`] and [`Self::is_unknown`].
    pub fn of<T: AsRef<str>>(names: &[T], is_unknown: bool) -> Arc<Self> {
        if is_unknown {
            Self::unknown()
        } else {
            Self::named(names)
        }
    }

    /// Whether no ACL of a group applies.
    pub fn is_empty(&self) -> bool {
        self.named.is_empty() && !self.is_unknown
    }

    pub fn is_unknown(&self) -> bool {
        self.is_unknown
    }

    /// Sorted, and without their type.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.named.iter().map(|it| &it[GROUP.len()..])
    }

    /// Whether the deny ACLs of this principal apply.
    #[inline]
    pub(super) fn may_contain(&self, principal: &str) -> bool {
        !self.is_empty()
            && principal.starts_with(GROUP)
            && (self.is_unknown || self.set.contains(principal))
    }

    /// For a principal that it [may contain](Self::may_contain), or that is no group: whether only deny ACLs apply.
    #[inline]
    pub(super) fn only_denies(&self, principal: &str) -> bool {
        let is_exact = !self.is_unknown && self.named.len() == self.with_parents.len();
        !is_exact
            && principal.starts_with(GROUP)
            && self
                .named
                .binary_search_by(|it| (**it).cmp(principal))
                .is_err()
    }

    /// The name of the first group that it may contain, and whose principal is sorted after this one.
    pub(super) fn after(&self, principal: &str) -> Option<&str> {
        if self.is_unknown {
            debug_assert!(!principal.starts_with(GROUP), "it may contain that one");
            return (principal < GROUP).then_some("");
        }
        let index = self.with_parents.partition_point(|it| **it <= *principal);
        Some(&self.with_parents.get(index)?[GROUP.len()..])
    }
}

fn principal(name: &str) -> Arc<str> {
    [GROUP, name].concat().into()
}

fn sorted(mut principals: Vec<Arc<str>>) -> Vec<Arc<str>> {
    principals.sort();
    principals.dedup();
    principals
}

impl PartialEq for Groups {
    fn eq(&self, other: &Self) -> bool {
        self.named == other.named && self.is_unknown == other.is_unknown
    }
}

impl Eq for Groups {}

impl Hash for Groups {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.named.hash(state);
    }
}
