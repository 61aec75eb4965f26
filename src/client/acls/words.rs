//! Users, operations and resources as people write them, and the ACLs that they stand for. Pure.

use std::sync::Arc;

use super::names::{exists, operations_of};
use klamm_base::metadata::access::principals::{GROUP, USER, from_typed};
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};

/// A name that ends in `*` is a prefix. `*` alone means all names, as in Kafka.
pub fn resource(kind: AclResourceType, name: &str) -> AclResource {
    let (name, pattern) = match name.strip_suffix('*') {
        Some(prefix) if !prefix.is_empty() => (prefix, PatternType::Prefixed),
        _ => (name, PatternType::Literal),
    };
    AclResource {
        kind,
        name: name.into(),
        pattern,
    }
}

/// `alice` and `User:alice` are the same.
pub fn principal(name: &str) -> String {
    match name.starts_with("User:") {
        true => name.to_owned(),
        false => format!("User:{name}"),
    }
}

/// Parses the name of a user, `*` for everybody, or `Group:NAME`.
pub fn user(text: &str) -> Result<String, String> {
    match text.trim() {
        "" | USER => Err("expected the name of a user, such as alice".into()),
        GROUP => Err("expected the name of a group, such as Group:payments".into()),
        name => Ok(from_typed(name)),
    }
}

/// Parses an operation: Kafka's name, in any case, with `-` or `_`.
pub fn operation(text: &str) -> Result<AclOperation, String> {
    let name = text.trim().replace('-', "_").to_ascii_uppercase();
    let found = AclOperation::ALL.iter().find(|one| one.name() == name);
    found.copied().ok_or_else(|| {
        let all: Vec<String> = AclOperation::ALL.iter().map(|one| word(*one)).collect();
        format!("use one of {}", all.join(", "))
    })
}

/// The word for an operation on the command line.
pub fn word(operation: AclOperation) -> String {
    operation.name().to_ascii_lowercase().replace('_', "-")
}

/// The ACLs for all operations on all resources. An operation can be missing for some of the
/// resources: `read,write orders --group billing` does not write to the group.
pub fn acls(
    principal: &str,
    permission: AclPermission,
    operations: &[AclOperation],
    resources: &[AclResource],
    hosts: &[String],
) -> Result<Vec<Acl>, String> {
    if resources.is_empty() {
        return Err(
            "specify the resource of the ACL: a TOPIC, --group GROUP, --transactional-id ID, --subject SUBJECT or --cluster"
                .into(),
        );
    }
    let is_default_context =
        |it: &AclResource| it.kind == AclResourceType::Subject && it.name.is_empty();
    if resources.iter().any(is_default_context) {
        return Err(
            "an ACL cannot apply to the default context alone; specify a subject or a prefix, or '*' for the subjects of all contexts"
                .into(),
        );
    }
    if let Some(operation) = operations
        .iter()
        .find(|one| !resources.iter().any(|r| exists(**one, r.kind)))
    {
        return Err(misfit(*operation, &resources[0]));
    }
    let everywhere = ["*".to_owned()];
    let hosts = if hosts.is_empty() { &everywhere } else { hosts };
    let mut acls = Vec::new();
    for resource in resources {
        let before = acls.len();
        for operation in operations.iter().filter(|one| exists(**one, resource.kind)) {
            acls.extend(hosts.iter().map(|host| Acl {
                resource: resource.clone(),
                principal: principal.into(),
                host: Arc::from(host.as_str()),
                operation: *operation,
                permission,
            }));
        }
        if acls.len() == before {
            return Err(misfit(operations[0], resource));
        }
    }
    Ok(acls)
}

fn misfit(operation: AclOperation, resource: &AclResource) -> String {
    let known: Vec<String> = operations_of(resource.kind)
        .iter()
        .map(|one| word(*one))
        .collect();
    format!(
        "{} does not apply to {resource}; possible are all, {}",
        word(operation),
        known.join(", ")
    )
}
