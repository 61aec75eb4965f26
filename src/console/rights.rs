//! Checks rights that a route cannot declare. Kafka's errors do not name the missing right.

use std::hash::{DefaultHasher, Hash, Hasher};

use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_web::{Caller, Error};

pub fn check_topic(caller: &Caller, operation: AclOperation, topic: &str) -> Result<(), Error> {
    caller.check(operation, AclResourceType::Topic, topic)
}

pub fn check_group(caller: &Caller, operation: AclOperation, group: &str) -> Result<(), Error> {
    caller.check(operation, AclResourceType::Group, group)
}

/// A text that changes whenever an ACL is added or removed. It is made of their random ids, so it reveals no ACL.
pub fn acl_version(caller: &Caller) -> String {
    let (image, mut hasher) = (caller.session.broker.metadata.image(), DefaultHasher::new());
    for (id, _) in image.access().acls() {
        id.hash(&mut hasher);
    }
    format!("{:016x}", hasher.finish())
}

/// Whether the caller has this right on every resource of a type, including deleted ones.
pub fn may_on_all(caller: &Caller, operation: AclOperation, kind: AclResourceType) -> bool {
    let image = caller.session.broker.metadata.image();
    let resources = image.access().acls().map(|(_, acl)| &acl.resource);
    // Names that no ACL mentions have the same rights as the wildcard.
    let mentioned = resources.filter(|it| it.kind == kind).map(|it| &*it.name);
    let mut names = mentioned.chain(["*"]);
    names.all(|name| caller.session.may_quietly(operation, kind, name))
}
