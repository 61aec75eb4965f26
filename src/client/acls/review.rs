//! Finds the changes of users and rules that an administrator would regret: a rule without an effect, and the
//! loss of the last user who may change users and rules.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::mistakes::mistake;
use super::names::CLUSTER;
use super::settings::{self, Settings};
use crate::{Client, credentials};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::principals::{GROUP, USER};
use klamm_base::metadata::access::{Acl, AclOperation, AclPermission, AclResourceType};
use klamm_network::connection::ClientError;
use klamm_network::security::authorizer::{Authorizer, Requester};
use klamm_network::security::{Groups, Principal};

/// What is about to be done.
#[derive(Default)]
pub struct Change<'a> {
    pub deleted_users: &'a [String],
    pub added_rules: &'a [Acl],
    pub removed_rules: &'a [Acl],
}

/// Who makes a change.
pub struct Author {
    /// `None` if a certificate has the name, or the broker does not tell that of a token.
    pub user: Option<String>,
    pub groups: Arc<Groups>,
    /// Whether it has logged in with a token, which needs the identity provider.
    pub has_token: bool,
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
    #[error("no known user could change users and ACLs after this")]
    LockOut,
    #[error(
        "no user with a password could change users and ACLs after this, which is needed while the identity provider is down"
    )]
    LastPassword,
}

impl Author {
    /// The user as whom a client logs in.
    pub async fn of(client: &Client) -> Result<Self, ClientError> {
        let credentials = client.options().credentials.as_ref();
        let local = client.any().await?.local();
        let mut user = credentials.and_then(|it| it.user()).map(str::to_owned);
        let mut groups = Groups::none();
        let has_token = credentials.is_some() && user.is_none();
        if has_token && let Some(session) = client.session().await? {
            user = Some(session.user.to_string());
            let names = Vec::from_iter(session.groups.iter().map(|it| it.as_str()));
            groups = Groups::of(&names, session.has_unknown_groups);
        }
        Ok(Self {
            user,
            groups,
            has_token,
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
    let mut of_grants = grants.iter().copied().find_map(mistake);
    let mut no_effect = denials.iter().copied().find_map(mistake);
    let mut warnings = Vec::new();
    let has_groups = grants.iter().any(|acl| acl.principal.starts_with(GROUP));
    if no_effect.is_none() && (has_groups || !denials.is_empty()) {
        match settings::of_authorizer(client).await {
            Ok(settings) => {
                let unused = |acl: &&Acl| settings.unused(&acl.principal);
                of_grants = of_grants.or_else(|| grants.iter().find_map(unused));
                let is_denied = |user: &&str| denials.iter().any(|acl| *acl.principal == **user);
                let user = settings.config.authorizer.super_users().find(is_denied);
                no_effect = user
                    .map(|it| format!("no ACL applies to {it}, who is in super.users"))
                    .or_else(|| denials.iter().find_map(unused));
                match lacks_prefix(client, &settings, &denials).await {
                    Some(why) if settings.has_unlisted_users => warnings.push(why),
                    why => no_effect = no_effect.or(why),
                }
            }
            Err(_) if denials.is_empty() => {}
            Err(_) => {
                warnings.push("cannot read super.users; no ACL applies to a user in it".into())
            }
        }
    }
    warnings.extend(of_grants);
    let mut objection = no_effect.map(Objection::NoEffect);
    let mut restrictions = denials.into_iter().chain(change.removed_rules);
    let may_lock_out = !change.deleted_users.is_empty()
        || restrictions.any(|acl| acl.resource.kind == AclResourceType::Cluster);
    if objection.is_none() && may_lock_out && locks_out(client, author, change).await? {
        let keeps_token = author.has_token && !change.deleted_users.is_empty();
        objection = Some(if keeps_token {
            Objection::LastPassword
        } else {
            Objection::LockOut
        });
    }
    Ok(Review {
        objection,
        warnings,
    })
}

/// Finds a denial for a name that is no SCRAM user, and that lacks the prefix of the users with tokens.
async fn lacks_prefix(client: &Client, settings: &Settings, denials: &[&Acl]) -> Option<String> {
    let prefix = settings.user_prefix.as_deref()?;
    let names = denials
        .iter()
        .filter_map(|acl| acl.principal.strip_prefix(USER));
    let names =
        names.filter(|name| !name.starts_with(prefix) && !["*", "ANONYMOUS"].contains(name));
    let names = Vec::from_iter(BTreeSet::from_iter(names.map(str::to_owned)));
    let known = credentials::users(client, Some(&names)).await.ok()?;
    let name = names.iter().find(|name| !known.contains_key(*name))?;
    Some(format!(
        "{name} is no SCRAM user, and the identity provider's user of that name is {prefix}{name}"
    ))
}

async fn locks_out(
    client: &Client,
    author: &Author,
    change: &Change<'_>,
) -> Result<bool, ClientError> {
    // Only users with a password count then, because a token depends on the identity provider.
    let needs_password = author.has_token && !change.deleted_users.is_empty();
    let own = author.user.as_deref().filter(|_| !needs_password);
    // This client has a certificate, so it can log in again.
    if own.is_none() && !needs_password && !change.deleted_users.is_empty() {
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
            return Ok((own.is_some() || needs_password)
                && users.iter().all(|it| change.deleted_users.contains(it)));
        }
        Err(error) => return Err(error),
    };
    let config = settings::of_authorizer(client)
        .await
        .unwrap_or_default()
        .config
        .authorizer;
    match own {
        None if needs_password => {}
        // With its groups, it is a candidate of its own below.
        Some(_) if !author.groups.is_empty() => {}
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
        let may_administer =
            |user: &str, groups: &Groups| administers(&authorizer, user, groups, host);
        // Other groups do not count, because it is unknown whether they have members.
        if !author.groups.is_empty() && own.is_some_and(|own| may_administer(own, &author.groups)) {
            return true;
        }
        let mut remaining = users.iter().filter(|user| !deleted.contains(user));
        remaining.any(|user| may_administer(user, &Groups::none()))
    };
    Ok(has_administrator(before, &[]) && !has_administrator(after, change.deleted_users))
}

fn administers(authorizer: &Authorizer, user: &str, groups: &Groups, host: IpAddr) -> bool {
    let user = Principal::user(user);
    let who = Requester::new(&user, groups);
    // Without the second right, the commands cannot read what they would change.
    let mut needed = [AclOperation::Alter, AclOperation::Describe].into_iter();
    needed.all(|it| {
        authorizer
            .decide(who, host, it, AclResourceType::Cluster, CLUSTER)
            .allowed
    })
}

/// Whether this client could change ACLs with the first list, but not with the second.
pub async fn locks_out_caller(
    client: &Client,
    before: &[Acl],
    after: &[Acl],
) -> Result<bool, ClientError> {
    let config = settings::of_authorizer(client)
        .await
        .unwrap_or_default()
        .config
        .authorizer;
    let (author, options) = (Author::of(client).await?, client.options());
    let is_anonymous = options.credentials.is_none() && options.tls.is_none();
    let user = client
        .session()
        .await?
        .map(|it| it.user.to_string())
        .or(author.user);
    let users = match user.or_else(|| is_anonymous.then(|| "ANONYMOUS".into())) {
        Some(user) => BTreeSet::from([user]),
        // Kafka does not tell the name in a certificate or a token. It may be any of these, or one without ACLs.
        None => {
            let named = before
                .iter()
                .chain(after)
                .filter_map(|acl| acl.principal.strip_prefix(USER));
            named.chain([""]).map(str::to_owned).collect()
        }
    };
    let [before, after] =
        [before, after].map(|acls| Authorizer::new(&config, acls.iter().cloned().map(Arc::new)));
    let may = |authorizer: &Authorizer, user: &str| {
        administers(authorizer, user, &author.groups, author.host)
    };
    Ok(users
        .iter()
        .any(|user| may(&before, user) && !may(&after, user)))
}
