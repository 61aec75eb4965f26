//! The ACLs and quotas in a file. Pure.

use std::collections::BTreeMap;

use super::model::Place;
use super::reader::{Field, Fields, Reader, choices};
use crate::acls::names::{CLUSTER, host, respelled};
use crate::acls::words;
use crate::quotas::{self, ALL, LIMITS, Limits};
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResource, AclResourceType, PatternType, QuotaEntity,
    QuotaName,
};

/// The keys that name resources.
pub(super) const RESOURCES: [(&str, AclResourceType); 7] = [
    ("topics", AclResourceType::Topic),
    ("groups", AclResourceType::Group),
    ("transactional-ids", AclResourceType::TransactionalId),
    ("subjects", AclResourceType::Subject),
    ("cluster", AclResourceType::Cluster),
    ("delegation-tokens", AclResourceType::DelegationToken),
    ("tokens-of", AclResourceType::User),
];

/// The keys that say whose quota it is, in the order of [`QuotaEntity::parts`].
pub(super) const ENTITIES: [&str; 3] = ["user", "client-id", "ip"];

/// The resource that a name stands for in an entry without `pattern`.
pub(super) fn resource(kind: AclResourceType, name: &str) -> AclResource {
    match kind {
        AclResourceType::User => words::resource(kind, &words::principal(name)),
        _ => respelled(words::resource(kind, name)),
    }
}

pub(super) fn add_acls(all: &mut BTreeMap<Acl, Place>, reader: &mut Reader, field: Field<'_, '_>) {
    let keys = [
        &["allow", "deny", "operations", "hosts", "pattern"][..],
        &RESOURCES.map(|it| it.0),
    ]
    .concat();
    for entry in reader.elements(field) {
        let (before, fields) = (reader.mistakes.len(), reader.table(entry, Some(&keys)));
        let acls = acls(reader, &fields);
        // A misspelled key has its own message.
        if reader.mistakes.len() == before {
            let (acls, place) = (reader.checked(entry, acls), reader.place(entry.at));
            all.extend(acls.into_iter().flatten().map(|acl| (acl, place.clone())));
        }
    }
}

fn acls(reader: &mut Reader, fields: &Fields<'_, '_>) -> Result<Vec<Acl>, String> {
    let pattern = fields
        .get("pattern")
        .and_then(|it| reader.word(*it, &["literal", "prefixed"]));
    let pattern = pattern.map(|it| {
        if it == "literal" {
            PatternType::Literal
        } else {
            PatternType::Prefixed
        }
    });
    let exact = |text: &str, check: fn(&str) -> Result<String, String>| {
        if pattern.is_some() {
            Ok(text.to_owned())
        } else {
            check(text)
        }
    };
    let mut resources = Vec::new();
    for (key, kind) in RESOURCES {
        let names = match fields.get(key) {
            Some(field) if kind == AclResourceType::Cluster => {
                Vec::from_iter(reader.is_true(*field).then(|| CLUSTER.to_owned()))
            }
            _ => each(reader, fields, key, |it| {
                if it.is_empty() {
                    Err("expected a name".into())
                } else {
                    Ok(it.to_owned())
                }
            }),
        };
        resources.extend(names.iter().map(|name| match pattern {
            Some(pattern) => AclResource {
                kind,
                name: name.as_str().into(),
                pattern,
            },
            None => resource(kind, name),
        }));
    }
    let operations = each(reader, fields, "operations", operation);
    let hosts = if fields.contains_key("hosts") {
        each(reader, fields, "hosts", |it| exact(it, host))
    } else {
        vec!["*".to_owned()]
    };
    let (key, permission) = match (fields.contains_key("allow"), fields.contains_key("deny")) {
        (true, false) => ("allow", AclPermission::Allow),
        (false, true) => ("deny", AclPermission::Deny),
        _ => return Err("an entry needs either `allow` or `deny`, with the names of users".into()),
    };
    let principals = each(reader, fields, key, |it| exact(it, words::user));
    if principals.is_empty() || operations.is_empty() || resources.is_empty() || hosts.is_empty() {
        return Err("an entry needs a user, `operations`, and resources such as `topics`, `groups` or `cluster = true`; none of its lists may be empty".into());
    }
    let mut acls = Vec::new();
    for principal in &principals {
        if pattern.is_none() {
            acls.extend(words::acls(
                principal,
                permission,
                &operations,
                &resources,
                &hosts,
            )?);
            continue;
        }
        for (resource, operation) in resources
            .iter()
            .flat_map(|resource| operations.iter().map(move |it| (resource, *it)))
        {
            let acl = |host: &String| Acl {
                resource: resource.clone(),
                principal: principal.as_str().into(),
                host: host.as_str().into(),
                operation,
                permission,
            };
            acls.extend(hosts.iter().map(acl));
        }
    }
    Ok(acls)
}

fn each<T>(
    reader: &mut Reader,
    fields: &Fields<'_, '_>,
    key: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Vec<T> {
    let elements = fields
        .get(key)
        .map(|it| reader.elements(*it))
        .unwrap_or_default();
    elements
        .into_iter()
        .filter_map(|it| reader.parsed(it, &parse))
        .collect()
}

fn operation(text: &str) -> Result<AclOperation, String> {
    words::operation(text).map_err(|_| {
        let all = Vec::from_iter(AclOperation::ALL.iter().map(|it| words::word(*it)));
        format!(
            "unknown operation `{text}`; {}",
            choices(text, &Vec::from_iter(all.iter().map(String::as_str)))
        )
    })
}

pub(super) fn add_quotas(
    all: &mut BTreeMap<QuotaEntity, (Limits, Place)>,
    reader: &mut Reader,
    field: Field<'_, '_>,
) {
    let keys = [&ENTITIES[..], &LIMITS.map(|it| it.0)].concat();
    for entry in reader.elements(field) {
        let (before, fields) = (reader.mistakes.len(), reader.table(entry, Some(&keys)));
        let [user, client_id, ip] = ENTITIES.map(|key| {
            let name = reader.parsed(*fields.get(key)?, |text| match key {
                "user" => quotas::user(text),
                "ip" => quotas::ip(text),
                _ => Ok(text.to_owned()),
            })?;
            Some(QuotaName::of(Some(&*name).filter(|it| *it != ALL)))
        });
        let limits = Limits::from_iter(LIMITS.into_iter().filter_map(|(name, key)| {
            let limit = reader.parsed(*fields.get(name)?, |text| {
                match (name, text.parse::<f64>()) {
                    (_, Ok(number)) if number.is_finite() => Ok(number),
                    ("produce" | "fetch", _) => quotas::bytes(text),
                    ("request-time", _) => quotas::percent(text),
                    _ => Err("expected a number".into()),
                }
            })?;
            Some((key.to_owned(), limit))
        }));
        let entity = QuotaEntity {
            user,
            client_id,
            ip,
        };
        if reader.mistakes.len() > before {
            continue;
        }
        if entity == QuotaEntity::default() || limits.is_empty() {
            reader.fail(
                entry.at,
                "a quota needs `user`, `client-id` or `ip`, and a limit such as `produce`",
            );
        } else if let Some((_, earlier)) = all.insert(entity, (limits, reader.place(entry.at))) {
            reader.fail(
                entry.at,
                format!("this quota is also declared at {earlier}"),
            );
        }
    }
}
