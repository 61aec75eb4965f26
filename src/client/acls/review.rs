//! Finds the changes of users and rules that an administrator would regret: a rule without an effect, and the
//! loss of the last user who may change users and rules.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::mistakes::mistake;
use super::names::CLUSTER;
use super::settings;
use crate::{Client, credentials};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{Acl, AclOperation, AclPermission, AclResourceType};
use klamm_network::connection::ClientError;
use klamm_network::security::Principal;
use klamm_network::security::authorizer::Authorizer;

/// What is about to be done.
#[derive(Default)]
pub struct Change<'a> {
    pub deleted_users: &'a [String],
    pub added_rules: &'a [Acl],
    pub removed_rules: &'a [Acl],
}

/// Who makes a change.
pub struct Author {
    /// `None` if a certificate or a token has the name.
    pub user: Option<String>,
    pub host: IpAddr,
}

#[derive(Default)]
pub struct Review {
    /// The change needs a confirmation.
    pub objection: Option<Objection>,
    pub warnings: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Objection {
    /// Only for a rule that denies, because the administrator would rely on it.
    #[error("{0}")]
    NoEffect(String),
    #[error("no known user could change users and rules after this")]
    LockOut,
}

impl Author {
    /// The user as whom a client logs in.
    pub async fn of(client: &Client) -> Result<Self, ClientError> {
        let credentials = client.options().credentials.as_ref();
        let local = client.any().await?.local();
        Ok(Self {
            user: credentials.and_then(|it| it.user()).map(str::to_owned),
            host: local.map_or(IpAddr::V4(Ipv4Addr::LOCALHOST), |it| it.ip()),
        })
    }
}

pub async fn review(
    client: &Client,
    author: &Author,
    change: &Change<'_>,
) -> Result<Review, ClientError> {
    let added = change.added_rules.iter();
    let (denials, grants): (Vec<&Acl>, Vec<&Acl>) =
        added.partition(|acl| acl.permission == AclPermission::Deny);
    let mut warnings = Vec::from_iter(grants.into_iter().find_map(mistake));
    let mut no_effect = denials.iter().copied().find_map(mistake);
    if no_effect.is_none() && !denials.is_empty() {
        match settings::of_authorizer(client).await {
            Ok(config) => {
                let is_denied = |user: &&str| denials.iter().any(|acl| *acl.principal == **user);
                let user = config.authorizer.super_users().find(is_denied);
                no_effect =
                    user.map(|it| format!("no rule applies to {it}, who is in super.users"));
            }
            Err(_) => {
                warnings.push("cannot read super.users; no rule applies to a user in it".into())
            }
        }
    }
    let mut objection = no_effect.map(Objection::NoEffect);
    let mut restrictions = denials.into_iter().chain(change.removed_rules);
    let may_lock_out = !change.deleted_users.is_empty()
        || restrictions.any(|acl| acl.resource.kind == AclResourceType::Cluster);
    if objection.is_none() && may_lock_out && locks_out(client, author, change).await? {
        objection = Some(Objection::LockOut);
    }
    Ok(Review {
        objection,
        warnings,
    })
}

async fn locks_out(
    client: &Client,
    author: &Author,
    change: &Change<'_>,
) -> Result<bool, ClientError> {
    let own = author.user.as_deref();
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
        Err(error) => return Err(error),
    };
    let before = match super::all(client).await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            users.extend(own.map(str::to_owned));
            return Ok(own.is_some() && users.iter().all(|it| change.deleted_users.contains(it)));
        }
        Err(error) => return Err(error),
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
    let host = author.host;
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
