//! Asks before a change leaves no user who may change users and rules.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::rules::CLUSTER;
use super::{settings, wire};
use crate::choice::is_confirmed;
use crate::error::{CliError, Result};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{Acl, AclOperation, AclResourceType};
use klamm_client::Client;
use klamm_client::credentials;
use klamm_network::security::Principal;
use klamm_network::security::authorizer::Authorizer;

/// What a command is about to do.
#[derive(Default)]
pub struct Change<'a> {
    pub deleted_users: &'a [String],
    pub added_rules: &'a [Acl],
    pub removed_rules: &'a [Acl],
}

/// Fails unless an administrator remains, or the user confirms the change.
pub async fn confirm(client: &Client, change: Change<'_>) -> Result {
    let mut rules = change.added_rules.iter().chain(change.removed_rules);
    let may_matter = !change.deleted_users.is_empty()
        || rules.any(|acl| acl.resource.kind == AclResourceType::Cluster);
    if !may_matter || !locks_out(client, &change).await? {
        return Ok(());
    }
    const PROBLEM: &str = "no known user could change users and rules after this";
    if !io::stdin().is_terminal() {
        return Err(CliError::failed_with_tip(
            format!("{PROBLEM}, so nothing was changed"),
            "first give another user the right with 'klamm acl allow NAME alter --cluster', or pass --yes",
        ));
    }
    match is_confirmed(&format!("Careful: {PROBLEM}. Continue?")).await {
        true => Ok(()),
        false => Err(CliError::failed("nothing was changed")),
    }
}

async fn locks_out(client: &Client, change: &Change<'_>) -> Result<bool> {
    let options = client.options();
    let own = options.credentials.as_ref().and_then(|it| it.user());
    // This client has logged in without a password, so it can do that again.
    if own.is_none() && !change.deleted_users.is_empty() {
        return Ok(false);
    }
    let mut users: BTreeSet<String> = match credentials::users(client, None).await {
        Ok(users) => users.into_keys().collect(),
        // The user may not change anything, and the command will say so.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            return Ok(false);
        }
        Err(error) => return Err(error.into()),
    };
    let before = match wire::all(client).await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            users.extend(own.map(str::to_owned));
            return Ok(own.is_some() && users.iter().all(|it| change.deleted_users.contains(it)));
        }
        Err(error) => return Err(error.into()),
    };
    let config = settings::of_authorizer(client)
        .await
        .unwrap_or_default()
        .authorizer;
    match own {
        Some(own) => drop(users.insert(own.to_owned())),
        // The name in a certificate or a token is not known here, and may be any of these.
        None => {
            let named = before
                .iter()
                .map(|acl| &*acl.principal)
                .chain(config.super_users());
            users.extend(named.filter_map(|it| Some(it.strip_prefix("User:")?.to_owned())));
        }
    }
    let removed: BTreeSet<&Acl> = change.removed_rules.iter().collect();
    let after = before.iter().filter(|acl| !removed.contains(acl));
    let after: Vec<Acl> = after.chain(change.added_rules).cloned().collect();
    let local = client.any().await?.local();
    let host = local.map_or(IpAddr::V4(Ipv4Addr::LOCALHOST), |it| it.ip());
    let has_administrator = |acls: Vec<Acl>, deleted: &[String]| {
        let authorizer = Authorizer::new(&config, acls.into_iter().map(Arc::new));
        users
            .iter()
            .filter(|user| !deleted.contains(user))
            .any(|user| {
                let (user, kind) = (Principal::user(user), AclResourceType::Cluster);
                // Without the second right, the commands cannot read what they would change.
                let needed = [AclOperation::Alter, AclOperation::Describe];
                needed
                    .into_iter()
                    .all(|it| authorizer.decide(&user, host, it, kind, CLUSTER).allowed)
            })
    };
    Ok(has_administrator(before, &[]) && !has_administrator(after, change.deleted_users))
}
