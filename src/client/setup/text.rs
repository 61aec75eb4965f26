//! Writes the sections of a file for `klamm apply`. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{ENTITIES, RESOURCES, resource};
use super::change::readable;
use crate::acls::names::{exists, host};
use crate::acls::words;
use crate::quotas::{self, LIMITS, Limits};
use crate::registry::Stored;
use klamm_base::config::def::Scope;
use klamm_base::metadata::access::principals::as_typed;
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResourceType, PatternType, QuotaEntity,
};
use klamm_base::visible::{self, is_hidden};

/// A string of JSON is also one of TOML.
pub(super) fn quoted(text: &str) -> String {
    visible::json(&serde_json::Value::from(text).to_string()).into_owned()
}

pub(super) fn key(name: &str) -> String {
    let is_bare = !name.is_empty()
        && name
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'-' || it == b'_');
    if is_bare {
        name.to_owned()
    } else {
        quoted(name)
    }
}

/// Long lists get a line for each element, so that a change of one shows as one line.
fn array(texts: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let all = Vec::from_iter(texts.into_iter().map(|it| quoted(it.as_ref())));
    match all.join(", ") {
        line if line.len() <= 80 => format!("[{line}]"),
        _ => format!("[\n    {},\n]", all.join(",\n    ")),
    }
}

pub(super) fn configs(scope: &Scope, values: &BTreeMap<String, String>) -> String {
    String::from_iter(values.iter().map(|(name, value)| {
        format!(
            "config.{} = {}\n",
            quoted(name),
            quoted(&readable(scope, name, value))
        )
    }))
}

/// The principal, the permission, the host, and the pattern if the short forms cannot express an ACL.
type Whose<'a> = (&'a str, AclPermission, &'a str, Option<PatternType>);

/// An entry has the resources on which a principal has the same operations.
pub(super) fn acls(all: &[Acl]) -> String {
    let mut operations =
        BTreeMap::<(Whose<'_>, AclResourceType, String), BTreeSet<AclOperation>>::new();
    for acl in all {
        let (kind, name) = (acl.resource.kind, &*acl.resource.name);
        let short = if acl.resource.pattern == PatternType::Prefixed {
            format!("{name}*")
        } else {
            name.to_owned()
        };
        let is_short = resource(kind, &short) == acl.resource
            && (kind != AclResourceType::Cluster || acl.resource.pattern == PatternType::Literal)
            && exists(acl.operation, kind)
            && host(&acl.host).is_ok()
            && words::user(as_typed(&acl.principal)).as_deref() == Ok(&acl.principal);
        let (pattern, name) = if is_short {
            (None, short)
        } else {
            (Some(acl.resource.pattern), name.to_owned())
        };
        operations
            .entry((
                (&acl.principal, acl.permission, &acl.host, pattern),
                kind,
                name,
            ))
            .or_default()
            .insert(acl.operation);
    }
    let mut entries = BTreeMap::<
        (Whose<'_>, BTreeSet<AclOperation>),
        BTreeMap<AclResourceType, Vec<String>>,
    >::new();
    for ((whose, kind, name), operations) in operations {
        entries
            .entry((whose, operations))
            .or_default()
            .entry(kind)
            .or_default()
            .push(name);
    }
    let mut text = String::new();
    for (((principal, permission, host, pattern), operations), resources) in entries {
        let verb = if permission == AclPermission::Deny {
            "deny"
        } else {
            "allow"
        };
        let principal = quoted(if pattern.is_some() {
            principal
        } else {
            as_typed(principal)
        });
        text += &format!(
            "\n[[acls]]\n{verb} = {principal}\noperations = {}\n",
            array(operations.into_iter().map(words::word))
        );
        for (key, kind) in RESOURCES {
            text.extend(resources.get(&kind).map(|names| match kind {
                AclResourceType::Cluster => "cluster = true\n".into(),
                _ => format!("{key} = {}\n", array(names)),
            }));
        }
        text.extend((host != "*").then(|| format!("hosts = {}\n", array([host]))));
        text.extend(pattern.map(|it| format!("pattern = {}\n", quoted(&it.name().to_lowercase()))));
    }
    text
}

pub(super) fn quota(entity: &QuotaEntity, limits: &Limits) -> String {
    let mut text = "\n[[quotas]]\n".to_owned();
    for (key, part) in ENTITIES.into_iter().zip(entity.parts()) {
        text.extend(quotas::argument(part).map(|name| format!("{key} = {}\n", quoted(name))));
    }
    for (name, key) in LIMITS {
        text.extend(limits.get(key).map(|limit| match name {
            "produce" | "fetch" if quotas::bytes(&quotas::whole(*limit)) == Ok(*limit) => {
                format!("{name} = {}\n", quoted(&quotas::whole(*limit)))
            }
            _ => format!("{name} = {limit:?}\n").replace(".0\n", "\n"),
        }));
    }
    text
}

/// `breaking` has the numbers of the versions that are not compatible with earlier ones.
pub(super) fn subject(
    name: &str,
    level: Option<&str>,
    versions: &[Stored],
    breaking: &[i32],
) -> String {
    let mut text = format!("\n[schemas.{}]\n", key(name));
    text.extend(level.map(|it| format!("compatibility = {}\n", quoted(it))));
    for Stored {
        version,
        definition,
        ..
    } in versions
    {
        let format = quoted(&definition.format.name().to_lowercase());
        text += &format!(
            "\n[[schemas.{}.versions]]\nversion = {version}\nformat = {format}\n",
            key(name)
        );
        if !definition.references.is_empty() {
            text += &format!(
                "references = {}\n",
                array(definition.references.iter().map(ToString::to_string))
            );
        }
        text.extend(breaking.contains(version).then_some("breaking = true\n"));
        for (key, json) in [
            ("metadata", &definition.contract.metadata),
            ("rule-set", &definition.contract.rules),
        ] {
            text.extend(
                json.as_ref()
                    .map(|it| format!("{key} = {}\n", quoted(&it.to_string()))),
            );
        }
        let schema = &definition.text;
        let is_literal = !schema.contains("'''")
            && !schema.ends_with('\'')
            && !schema.contains(|it| is_hidden(it) && it != '\n' && it != '\t');
        text += &if is_literal {
            format!("text = '''\n{schema}'''\n")
        } else {
            format!("text = {}\n", quoted(schema))
        };
    }
    text
}
