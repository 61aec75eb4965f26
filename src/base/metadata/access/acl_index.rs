//! The ACLs of a cluster, by id, by resource and by principal. A change and a look-up take time in
//! proportion to the logarithm of their number. The controller and the authorizer both use it.

use std::cmp::Ordering;
use std::sync::Arc;

use uuid::Uuid;

use super::acl::{Acl, AclFilter, AclResourceType, PatternType};
use crate::metadata::sorted_map::{Place, SortedMap};

/// Names resources: an [`AclResource`](super::AclResource) without a copy of its name.
pub type Resource<'a> = (AclResourceType, PatternType, &'a str);

/// An ACL with its id.
pub type Found<'a> = (Uuid, &'a Arc<Acl>);

/// The name of all resources.
const WILDCARD: &str = "*";

/// After so many ACLs of other principals, a search is faster than a scan.
const LONGEST_SCAN: usize = 8;

/// A resource that has ACLs, and the place of the first one. It is valid only for the index that has found it.
#[derive(Clone, Copy)]
pub struct Ruled<'n> {
    pub resource: Resource<'n>,
    first: Place,
}

/// A set of principals, such as those of one client.
pub trait Principals: Copy {
    fn contains(&self, principal: &str) -> bool;

    /// The first of them that is sorted after `principal`, as its type and its name.
    fn after(&self, principal: &str) -> Option<[&str; 2]>;
}

/// Invariant: all maps have the same ACLs. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclIndex {
    by_id: SortedMap<Uuid, Arc<Acl>>,
    /// Sorted by [`Resource`], then by principal.
    by_resource: SortedMap<(AclResourceType, PatternType, Arc<Acl>, Uuid), ()>,
    by_principal: SortedMap<(Arc<str>, Arc<Acl>, Uuid), ()>,
}

impl AclIndex {
    /// Adds an ACL, or removes it.
    pub fn set(&mut self, id: Uuid, acl: Option<Arc<Acl>>) {
        let keys = |acl: Arc<Acl>| {
            let by_resource = (acl.resource.kind, acl.resource.pattern, acl.clone(), id);
            (by_resource, (acl.principal.clone(), acl, id))
        };
        if let Some((by_resource, by_principal)) = self.by_id.remove(&id).map(keys) {
            self.by_resource.remove(&by_resource);
            self.by_principal.remove(&by_principal);
        }
        if let Some(acl) = acl {
            let (by_resource, by_principal) = keys(acl.clone());
            self.by_resource.insert(by_resource, ());
            self.by_principal.insert(by_principal, ());
            self.by_id.insert(id, acl);
        }
        debug_assert_eq!(
            [self.by_resource.len(), self.by_principal.len()],
            [self.count(); 2]
        );
    }

    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    pub fn get(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.by_id.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = Found<'_>> {
        self.by_id.iter().map(|(id, acl)| (*id, acl))
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        let wanted = (&*acl.principal, acl);
        let mut rest = self
            .by_principal
            .iter_from(|(principal, it, _)| (&**principal, &**it) < wanted);
        rest.next().is_some_and(|((_, it, _), ())| **it == *acl)
    }

    /// The ACLs of a resource: all, or those of the principal with this type and name, such as
    /// `User:` and `alice`.
    fn of_resource<'a>(
        &'a self,
        resource: Resource<'_>,
        principal: Option<[&str; 2]>,
    ) -> impl Iterator<Item = Found<'a>> {
        let order = move |acl: &Acl| {
            let by_principal =
                || principal.map_or(Ordering::Equal, |it| compare(&acl.principal, it));
            resource_of(acl).cmp(&resource).then_with(by_principal)
        };
        let rest = self
            .by_resource
            .iter_from(move |(.., acl, _)| order(acl).is_lt());
        rest.map(|((.., acl, id), ())| (*id, acl))
            .take_while(move |(_, acl)| order(acl).is_eq())
    }

    /// The wanted ACLs of a resource that name one of the principals. The work grows only with the smaller
    /// number, of its ACLs or of the principals.
    pub fn naming<'a>(
        &'a self,
        Ruled { resource, first }: Ruled<'_>,
        principals: impl Principals,
        is_wanted: impl Fn(&Acl) -> bool,
    ) -> impl Iterator<Item = &'a Arc<Acl>> {
        let mut rest = self.by_resource.after(first);
        std::iter::from_fn(move || {
            loop {
                let mut last = "";
                for _ in 0..LONGEST_SCAN {
                    let ((.., acl, _), ()) = rest.next()?;
                    if resource_of(acl) != resource {
                        return None;
                    }
                    if is_wanted(acl) && principals.contains(&acl.principal) {
                        return Some(acl);
                    }
                    last = &acl.principal;
                }
                // A further ACL of that principal may be wanted.
                if !principals.contains(last) {
                    let next = self.place_of(resource, principals.after(last)?);
                    rest = self.by_resource.after(next);
                }
            }
        })
    }

    /// `None` if the resource has no ACL.
    pub fn ruled<'n>(&self, resource: Resource<'n>) -> Option<Ruled<'n>> {
        let first = self
            .by_resource
            .seek(|(.., acl, _)| resource_of(acl) < resource);
        let ((.., acl, _), ()) = self.by_resource.after(first).next()?;
        (resource_of(acl) == resource).then_some(Ruled { resource, first })
    }

    /// Where the ACLs of a resource and a principal begin.
    fn place_of(&self, resource: Resource<'_>, principal: [&str; 2]) -> Place {
        self.by_resource.seek(|(.., acl, _)| {
            let order = resource_of(acl).cmp(&resource);
            order
                .then_with(|| compare(&acl.principal, principal))
                .is_lt()
        })
    }

    /// The ACLs of the principal with this type and name.
    pub fn of_principal<'a>(&'a self, principal: [&str; 2]) -> impl Iterator<Item = Found<'a>> {
        let rest = self
            .by_principal
            .iter_from(move |(it, ..)| compare(it, principal).is_lt());
        rest.take_while(move |((it, ..), ())| compare(it, principal).is_eq())
            .map(|((_, acl, id), ())| (*id, acl))
    }

    /// The resources that have ACLs and include a name, most specific first.
    pub fn including<'n>(
        &self,
        kind: AclResourceType,
        name: &'n str,
    ) -> impl Iterator<Item = Ruled<'n>> {
        let literal = move |name| self.ruled((kind, PatternType::Literal, name));
        let own = literal(name).filter(|_| name != WILDCARD);
        own.into_iter()
            .chain(self.prefixes(kind, name))
            .chain(literal(WILDCARD))
    }

    /// The beginnings of a name that have ACLs, longest first.
    pub fn prefixes<'n>(
        &self,
        kind: AclResourceType,
        name: &'n str,
    ) -> impl Iterator<Item = Ruled<'n>> {
        let mut longest = Some(name);
        std::iter::from_fn(move || {
            loop {
                let (found_kind, pattern, found) =
                    self.last_up_to((kind, PatternType::Prefixed, longest?))?;
                if (found_kind, pattern) != (kind, PatternType::Prefixed) {
                    return None;
                }
                // Every other prefix is sorted before `found`, so `found` begins with it, too.
                let same = found
                    .bytes()
                    .zip(name.bytes())
                    .take_while(|(a, b)| a == b)
                    .count();
                let beginning = |length| &name[..name.floor_char_boundary(length)];
                if same == found.len() {
                    longest = same.checked_sub(1).map(beginning);
                    return self.ruled((kind, pattern, &name[..same]));
                }
                longest = Some(beginning(same));
            }
        })
    }

    /// The last resource with ACLs that is not sorted after this one.
    fn last_up_to(&self, resource: Resource<'_>) -> Option<Resource<'_>> {
        let last = self
            .by_resource
            .last_before(|(.., acl, _)| resource_of(acl) <= resource);
        last.map(|((.., acl, _), ())| resource_of(acl))
    }

    /// All ACLs that a filter matches, and others. These are few if it has a name or a principal.
    pub fn candidates<'a>(
        &'a self,
        filter: &AclFilter<'a>,
    ) -> Box<dyn Iterator<Item = Found<'a>> + 'a> {
        let filter = *filter;
        let principal = filter.principal.map(|it| ["", it]);
        let Some(name) = filter.name else {
            return match principal {
                Some(principal) => Box::new(self.of_principal(principal)),
                None => Box::new(self.iter()),
            };
        };
        let kinds = AclResourceType::ALL.iter().copied();
        let kinds = kinds.filter(move |kind| [AclFilter::ANY, *kind as i8].contains(&filter.kind));
        let resources = kinds.flat_map(move |kind| match filter.pattern {
            AclFilter::MATCH => Vec::from_iter(self.including(kind, name).map(|it| it.resource)),
            _ => Vec::from_iter(PatternType::ALL.iter().map(|it| (kind, *it, name))),
        });
        Box::new(resources.flat_map(move |resource| self.of_resource(resource, principal)))
    }
}

fn resource_of(acl: &Acl) -> Resource<'_> {
    (acl.resource.kind, acl.resource.pattern, &acl.resource.name)
}

/// Compares a text with two that are joined, without joining them.
fn compare(text: &str, [first, second]: [&str; 2]) -> Ordering {
    match text.strip_prefix(first) {
        Some(rest) => rest.cmp(second),
        None => text.cmp(first),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metadata::access::{AclOperation, AclPermission, AclResource};

    fn acl(kind: i8, pattern: i8, name: &str, principal: &str) -> Arc<Acl> {
        Arc::new(Acl {
            resource: AclResource {
                kind: AclResourceType::from_code(kind).unwrap(),
                name: name.into(),
                pattern: PatternType::from_code(pattern).unwrap(),
            },
            principal: principal.into(),
            host: "*".into(),
            operation: AclOperation::Read,
            permission: AclPermission::Allow,
        })
    }

    fn filter<'a>(
        kind: i8,
        pattern: i8,
        name: Option<&'a str>,
        principal: Option<&'a str>,
    ) -> AclFilter<'a> {
        AclFilter {
            kind,
            name,
            pattern,
            principal,
            host: None,
            operation: AclFilter::ANY,
            permission: AclFilter::ANY,
        }
    }

    #[test]
    fn filter_with_a_name_or_principal_looks_at_few_acls() {
        let mut index = AclIndex::default();
        for n in 0..1000 {
            let own = acl(2, 4, &format!("t{n}-"), "User:a");
            index.set(Uuid::from_u128(n), Some(own));
            let shared = acl(2, 3, "shared", &format!("User:{n}"));
            index.set(Uuid::from_u128(1000 + n), Some(shared));
        }
        for filter in [
            filter(1, 1, Some("t7-"), None),
            filter(1, 2, Some("t7-orders"), Some("User:a")),
            filter(2, 3, Some("shared"), Some("User:7")),
            filter(1, 1, None, Some("User:7")),
        ] {
            assert_eq!(index.candidates(&filter).count(), 1, "{filter:?}");
        }
    }

    proptest! {
        #[test]
        fn candidates_include_all_matches_once(
            changes in proptest::collection::vec((0..40u128, proptest::option::weighted(0.9, (2..4i8, 3..5i8, "[aäö*]{1,3}", "U:a?b?"))), 0..60),
            (kind, pattern) in (1..4i8, 1..5i8),
            name in proptest::option::weighted(0.9, "[aäö*]{0,4}"),
            principal in proptest::option::of("U:a?b?"),
        ) {
            let mut index = AclIndex::default();
            for (id, change) in changes {
                let acl = change.map(|(kind, pattern, name, who)| acl(kind, pattern, &name, &who));
                index.set(Uuid::from_u128(id), acl);
            }
            let filter = filter(kind, pattern, name.as_deref(), principal.as_deref());
            let matches = |(_, acl): &Found<'_>| filter.matches(acl);
            let mut found = Vec::from_iter(index.candidates(&filter).filter(matches));
            found.sort();
            prop_assert_eq!(found, Vec::from_iter(index.iter().filter(matches)));
            prop_assert!(index.iter().all(|(_, acl)| index.contains(acl)));
            prop_assert!(!index.contains(&acl(2, 3, "a", "U:other")));
        }
    }
}
