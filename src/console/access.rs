//! Users with passwords, and ACLs.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;
use tokio::runtime::Handle;

use crate::state::{Console, compute, required};
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};
use klamm_client::acls::names::{CLUSTER, respelled};
use klamm_client::acls::review::{Author, Change, review};
use klamm_client::old_passwords::Nodes;
use klamm_client::{acls, credentials};
use klamm_web::{Caller, Error, Login, Request, Response, response};

/// The error code of a change that needs `yes=true`.
const OBJECTION: u32 = 40910;

pub async fn users(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let users = credentials::users(request.caller.client(), None).await?;
    let rows = users.iter().map(|(name, mechanisms)| {
        let mechanisms: Vec<_> = mechanisms.iter().map(|it| it.0.name()).collect();
        json!({ "name": name, "mechanisms": mechanisms })
    });
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

/// The body is the password. With `new=true`, the user must not exist. Otherwise the answer is a sentence about the
/// connections with an earlier password, which `close=true` closes.
pub async fn set_password(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    // Checked here, too, because salting takes milliseconds.
    check_cluster(&request.caller, AclOperation::Alter)?;
    let password: String = request.json().await?;
    let (client, name) = (request.caller.client().clone(), required(&request, "name")?);
    if name.is_empty() || name.contains(char::is_control) || password.is_empty() {
        return Err(Error::new(
            400,
            "a user needs a name without control characters, and a password",
        ));
    }
    let names = std::slice::from_ref(&name);
    if request.flag("new") && !credentials::users(&client, Some(names)).await?.is_empty() {
        return Err(Error::new(409, format!("user {name} exists")));
    }
    let runtime = Handle::current();
    let (setter, user) = (client.clone(), name.clone());
    compute(move || runtime.block_on(credentials::set_password(&setter, &user, &password)))
        .await??;
    if !request.flag("new")
        && let Some(nodes) = Nodes::connect(&client).await?
    {
        let old = nodes.old_connections(&name, request.flag("close")).await?;
        return Ok(response::json(&old.text()));
    }
    Ok(response::no_content())
}

pub async fn delete_user(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (client, name) = (request.caller.client(), required(&request, "name")?);
    let users = credentials::users(client, Some(std::slice::from_ref(&name))).await?;
    let unknown = || Error::new(404, format!("user {name} does not exist"));
    let mechanisms = users.get(&name).ok_or_else(unknown)?;
    let change = Change {
        deleted_users: std::slice::from_ref(&name),
        ..Change::default()
    };
    confirm(&request.caller, request.flag("yes"), change).await?;
    credentials::delete(client, &name, mechanisms).await?;
    Ok(response::no_content())
}

/// From this node's metadata, because no single Kafka request returns the rules of subjects, too.
pub async fn rules(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    check_cluster(&request.caller, AclOperation::Describe)?;
    compute(move || {
        let image = console.node.broker().metadata.image();
        let rows = image
            .access()
            .acls()
            .map(|(_, acl)| acls::Row::from(&**acl));
        response::json(&rows.collect::<Vec<_>>())
    })
    .await
}

/// The answer has the number of rules that did not exist before, and warnings.
pub async fn add_rules(console: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let mut rules = given_rules(&mut request).await?;
    for rule in &mut rules {
        if rule
            .principal
            .split_once(':')
            .is_some_and(|(_, name)| name.trim().is_empty())
        {
            return Err(Error::new(
                400,
                "an ACL needs the name of a user or a group",
            ));
        }
        rule.resource = respelled(rule.resource.clone());
    }
    let change = Change {
        added_rules: &rules,
        ..Change::default()
    };
    let warnings = confirm(&request.caller, request.flag("yes"), change).await?;
    let existing = {
        let image = console.node.broker().metadata.image();
        let stored = image.access().acls();
        stored.filter(|(_, acl)| rules.contains(acl)).count()
    };
    for result in request.caller.client().create_acls(&rules).await? {
        result?;
    }
    let added = rules.len().saturating_sub(existing);
    Ok(response::json(
        &json!({ "added": added, "warnings": warnings }),
    ))
}

pub async fn remove_rules(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let rules = given_rules(&mut request).await?;
    let change = Change {
        removed_rules: &rules,
        ..Change::default()
    };
    confirm(&request.caller, request.flag("yes"), change).await?;
    for result in request.caller.client().delete_acls(&rules).await? {
        result?;
    }
    Ok(response::no_content())
}

/// Makes the checks of the commands, unless the caller insists. Returns their warnings.
async fn confirm(caller: &Caller, insists: bool, change: Change<'_>) -> Result<Vec<String>, Error> {
    if insists {
        return Ok(Vec::new());
    }
    let author = Author {
        user: Some(caller.session.principal().name().to_owned()),
        groups: caller.session.groups().clone(),
        has_token: matches!(caller.login, Login::Token(_)),
        host: caller.session.origin().peer.ip(),
    };
    let review = review(caller.client(), &author, &change).await?;
    match review.objection {
        Some(objection) => Err(Error::new(OBJECTION, objection.to_string())),
        None => Ok(review.warnings),
    }
}

fn check_cluster(caller: &Caller, operation: AclOperation) -> Result<(), Error> {
    caller.check(operation, AclResourceType::Cluster, CLUSTER)
}

/// As in [`acls::Row`].
#[derive(Deserialize)]
struct Rule {
    principal: String,
    permission: String,
    operation: String,
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    host: String,
}

async fn given_rules(request: &mut Request) -> Result<Vec<Acl>, Error> {
    check_cluster(&request.caller, AclOperation::Alter)?;
    let rules: Vec<Rule> = request.json().await?;
    let acl = |rule: Rule| {
        Ok(Acl {
            resource: AclResource {
                kind: named(
                    AclResourceType::ALL,
                    AclResourceType::name,
                    &rule.resource_type,
                )?,
                name: rule.resource_name.into(),
                pattern: named(PatternType::ALL, PatternType::name, &rule.pattern_type)?,
            },
            principal: rule.principal.into(),
            host: rule.host.into(),
            operation: named(AclOperation::ALL, AclOperation::name, &rule.operation)?,
            permission: named(AclPermission::ALL, AclPermission::name, &rule.permission)?,
        })
    };
    rules.into_iter().map(acl).collect()
}

fn named<T: Copy>(all: &[T], name: fn(T) -> &'static str, wanted: &str) -> Result<T, Error> {
    let found = all.iter().copied().find(|it| name(*it) == wanted);
    found.ok_or_else(|| {
        Error::new(
            400,
            format!("`{wanted}` is not valid in this field of an ACL"),
        )
    })
}
