//! The principals in ACLs that stand for one client.

use crate::security::{Groups, Principal};
use klamm_base::metadata::access::Principals;
use klamm_base::metadata::access::principals::{EVERYBODY, GROUP, USER};

/// The user and the groups for which the authorizer decides.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub user: &'a Principal,
    pub groups: &'a Groups,
}

impl<'a> Requester<'a> {
    pub fn new(user: &'a Principal, groups: &'a Groups) -> Self {
        Self { user, groups }
    }

    /// Whether a principal names the user or one of its groups. `User:*` does not.
    #[inline]
    pub(super) fn is(self, principal: &str) -> bool {
        self.user.is(principal)
            || self.groups.may_contain(principal) && !self.groups.only_denies(principal)
    }

    /// Each as its type and its name.
    pub(super) fn principals(self) -> impl Iterator<Item = [&'a str; 2]> {
        let groups = self.groups.names().map(|name| [GROUP, name]);
        groups.chain([[USER, self.user.name()], [USER, "*"]])
    }
}

/// The principals whose deny ACLs apply.
impl Principals for Requester<'_> {
    #[inline]
    fn contains(&self, principal: &str) -> bool {
        principal == EVERYBODY || self.user.is(principal) || self.groups.may_contain(principal)
    }

    fn after(&self, principal: &str) -> Option<[&str; 2]> {
        // All groups are sorted before all users.
        if let Some(name) = self.groups.after(principal) {
            return Some([GROUP, name]);
        }
        let is_later = |name: &&str| match principal.strip_prefix(USER) {
            Some(other) => other < *name,
            None => principal < USER,
        };
        let names = [self.user.name(), "*"].into_iter();
        Some([USER, names.filter(is_later).min()?])
    }
}
