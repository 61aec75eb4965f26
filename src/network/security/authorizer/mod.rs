//! Decides which operations a principal may do, from the access control lists of the cluster
//! (`StandardAuthorizer`).
//!
//! Invariants:
//! - super users may do everything; for all others, one ACL that denies the user or any of its
//!   groups outweighs all that allow
//! - a deny ACL of a group also applies to its subgroups, and to a user whose groups are unknown
//! - a decision allocates nothing

pub mod denials;
mod entry;
mod requester;

use std::cell::Cell;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;

use self::entry::applies;
pub use self::entry::is_network;
pub use self::requester::Requester;
use klamm_base::audit::topic::AUDIT;
use klamm_base::config::def::authorizer::AuthorizerConfig;
use klamm_base::metadata::access::{
    Acl, AclIndex, AclOperation, AclPermission, AclResourceType, PatternType,
};
use klamm_base::progress_groups;

/// The ACLs of a cluster at one time. It shares them with the metadata, so a new one is cheap.
pub struct Authorizer {
    super_users: Vec<Arc<str>>,
    allow_without_acl: bool,
    acls: AclIndex,
    /// Set if the topic `__audit` is not the audit log, but a topic of a user.
    pub is_audit_name_taken: bool,
}

/// A decision, with the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict<'a> {
    pub allowed: bool,
    pub by: Rule<'a>,
}

/// What a decision is based on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule<'a> {
    /// `super.users` has this principal: the user, or one of its groups.
    SuperUser(&'a str),
    /// This ACL allows or denies the operation.
    Acl(&'a Arc<Acl>),
    /// ACLs exist for the resource, but none allows the operation.
    NoneAllows,
    /// No ACL exists for the resource, so `allow.everyone.if.no.acl.found` decides.
    NoAcl,
    /// Only an ACL with its whole name allows reading the audit log.
    AuditLog,
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser(_) => f.write_str("super.users"),
            Self::Acl(acl) => write!(f, "ACL: {acl}"),
            Self::NoneAllows => f.write_str("no ACL of the resource allows it"),
            Self::AuditLog => f.write_str("no ACL with the exact name of the audit log allows it"),
            Self::NoAcl => f.write_str("no ACL for the resource"),
        }
    }
}

impl Authorizer {
    pub fn new(config: &AuthorizerConfig, acls: impl IntoIterator<Item = Arc<Acl>>) -> Self {
        let mut index = AclIndex::default();
        for (id, acl) in (0..).zip(acls) {
            index.set(Uuid::from_u128(id), Some(acl));
        }
        Self::with_index(config, index)
    }

    pub fn with_index(config: &AuthorizerConfig, acls: AclIndex) -> Self {
        Self {
            super_users: config.super_users().map(Arc::from).collect(),
            allow_without_acl: config.allow_everyone_if_no_acl_found,
            acls,
            is_audit_name_taken: false,
        }
    }

    /// The entry of `super.users` that names the user or one of its groups.
    #[inline]
    pub fn super_user(&self, who: Requester<'_>) -> Option<&str> {
        self.super_users
            .iter()
            .map(|it| &**it)
            .find(|it| who.is(it))
    }

    /// Decides whether a client may do an operation on a resource. `host` is its address.
    #[inline]
    pub fn decide(
        &self,
        who: Requester<'_>,
        host: IpAddr,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Verdict<'_> {
        let verdict = |allowed, by| Verdict { allowed, by };
        if let Some(principal) = self.super_user(who) {
            return verdict(true, Rule::SuperUser(principal));
        }
        let host = host.to_canonical();
        let (mut has_acls, allowed_by) = (false, Cell::new(None));
        let reads_audit_log = (operation, kind) == (AclOperation::Read, AclResourceType::Topic)
            && name == AUDIT
            && !self.is_audit_name_taken;
        for ruled in self.acls.including(kind, name) {
            has_acls = true;
            let may_allow =
                !reads_audit_log || ruled.resource == (kind, PatternType::Literal, AUDIT);
            // Once a rule allows it, only denials matter.
            let matters = |acl: &Acl| {
                acl.permission == AclPermission::Deny || may_allow && allowed_by.get().is_none()
            };
            let named = self.acls.naming(ruled, who, matters);
            for acl in named.filter(|acl| applies(acl, host, operation)) {
                match acl.permission {
                    AclPermission::Deny => return verdict(false, Rule::Acl(acl)),
                    AclPermission::Allow if who.groups.only_denies(&acl.principal) => {}
                    AclPermission::Allow => allowed_by.set(Some(acl)),
                }
            }
        }
        match allowed_by.get() {
            Some(acl) => verdict(true, Rule::Acl(acl)),
            None if reads_audit_log => verdict(false, Rule::AuditLog),
            None if kind == AclResourceType::Group
                && let Some(owner) = progress_groups::covering(operation, name) =>
            {
                self.decide_for_owner(who, host, owner)
            }
            None if has_acls => verdict(false, Rule::NoneAllows),
            None => verdict(self.allow_without_acl, Rule::NoAcl),
        }
    }

    /// For a progress group without an ACL of its own for this client.
    #[cold]
    fn decide_for_owner(
        &self,
        who: Requester<'_>,
        host: IpAddr,
        (operation, kind, name): (AclOperation, AclResourceType, &str),
    ) -> Verdict<'_> {
        // A name can repeat the prefix thousands of times.
        if kind == AclResourceType::Group && progress_groups::is_progress_group(name) {
            return Verdict {
                allowed: false,
                by: Rule::NoneAllows,
            };
        }
        self.decide(who, host, operation, kind, name)
    }

    /// Like [`decide`](Self::decide), for a subject of the registry that is stored in `topic`.
    /// `allow.everyone.if.no.acl.found` must not open a registry whose topic is protected.
    pub fn decide_on_subject(
        &self,
        who: Requester<'_>,
        host: IpAddr,
        operation: AclOperation,
        subject: &str,
        topic: &str,
    ) -> Verdict<'_> {
        use AclOperation::{Describe, DescribeConfigs, Read, Write};
        let verdict = self.decide(who, host, operation, AclResourceType::Subject, subject);
        if !verdict.allowed || verdict.by != Rule::NoAcl {
            return verdict;
        }
        let operation = match operation {
            Read | Describe | DescribeConfigs => Read,
            _ => Write,
        };
        self.decide(who, host, operation, AclResourceType::Topic, topic)
    }

    /// Decides whether a client may do an operation on at least one resource of a type, existing
    /// or not (KIP-679). Takes time in proportion to the number of its ACLs.
    pub fn may_somewhere(
        &self,
        who: Requester<'_>,
        host: IpAddr,
        operation: AclOperation,
        kind: AclResourceType,
    ) -> bool {
        // Only patterns for all names match the empty name.
        match self.decide(who, host, operation, kind, "") {
            Verdict { allowed: true, .. } => return true,
            Verdict {
                by: Rule::Acl(_), ..
            } => return false,
            _ => {}
        }
        let host = host.to_canonical();
        let denies = |ruled| {
            let is_denial =
                |acl: &Acl| acl.permission == AclPermission::Deny && applies(acl, host, operation);
            self.acls.naming(ruled, who, is_denial).next().is_some()
        };
        let own = who.principals().flat_map(|it| self.acls.of_principal(it));
        own.map(|(_, acl)| acl)
            .filter(|acl| acl.resource.kind == kind && acl.permission == AclPermission::Allow)
            .filter(|acl| applies(acl, host, operation))
            .any(|acl| {
                let name = &*acl.resource.name;
                let own = self.acls.ruled((kind, acl.resource.pattern, name));
                !own.into_iter()
                    .chain(self.acls.prefixes(kind, name))
                    .any(denies)
            })
    }
}

#[cfg(test)]
mod tests;
