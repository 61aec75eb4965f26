//! Who may do what, and how much: access control lists, SCRAM credentials, client quotas and
//! delegation tokens.

mod acl;
mod acl_index;
mod credential;
pub mod principals;
mod quota;
mod token;

use std::sync::Arc;

use uuid::Uuid;

pub use acl::{
    Acl, AclFilter, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};
pub use acl_index::{AclIndex, Principals, Ruled};
pub use credential::{ScramCredential, ScramMechanism};
pub use quota::{QuotaEntity, QuotaLimit, QuotaLimits, QuotaName};
pub use token::DelegationToken;

use super::sorted_map::SortedMap;
use crate::ids::TimestampMs;

pub type QuotasByEntity = SortedMap<QuotaEntity, Arc<QuotaLimits>>;
pub type TokensById = SortedMap<Arc<str>, Arc<DelegationToken>>;

/// All of it at one offset of the metadata log. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessImage {
    acls: AclIndex,
    credentials: SortedMap<(Arc<str>, ScramMechanism), Arc<ScramCredential>>,
    quotas: QuotasByEntity,
    tokens: TokensById,
    /// The ids of all tokens, by their end.
    token_ends: SortedMap<(TimestampMs, Arc<str>), ()>,
}

impl AccessImage {
    pub fn acls(&self) -> impl Iterator<Item = (Uuid, &Arc<Acl>)> {
        self.acls.iter()
    }

    pub fn acl_index(&self) -> &AclIndex {
        &self.acls
    }

    pub fn acl(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.acls.get(id)
    }

    /// Adds an ACL, or removes it.
    pub(super) fn set_acl(&mut self, id: Uuid, acl: Option<Arc<Acl>>) {
        self.acls.set(id, acl);
    }

    /// The credentials of all users, by user and mechanism.
    pub fn credentials(
        &self,
    ) -> impl Iterator<Item = (&Arc<str>, ScramMechanism, &Arc<ScramCredential>)> {
        let credentials = self.credentials.iter();
        credentials.map(|((user, mechanism), credential)| (user, *mechanism, credential))
    }

    pub fn credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&Arc<ScramCredential>> {
        self.credentials.get(&(Arc::from(user), mechanism))
    }

    /// Whether the user has a credential for any mechanism.
    pub fn has_user(&self, user: &str) -> bool {
        let has = |mechanism: &ScramMechanism| self.credential(user, *mechanism).is_some();
        ScramMechanism::ALL.iter().any(has)
    }

    /// Whether the users and the delegation tokens are the same.
    pub fn has_credentials_of(&self, other: &Self) -> bool {
        self.credentials == other.credentials && self.tokens == other.tokens
    }

    /// Sets the credential of a user, or removes it.
    pub(super) fn set_credential(
        &mut self,
        user: &Arc<str>,
        mechanism: ScramMechanism,
        credential: Option<Arc<ScramCredential>>,
    ) {
        let key = (user.clone(), mechanism);
        match credential {
            Some(credential) => self.credentials.insert(key, credential),
            None => self.credentials.remove(&key),
        };
    }

    /// The quotas of every entity that has some.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &Arc<QuotaLimits>)> {
        self.quotas.iter()
    }

    pub fn quotas_by_entity(&self) -> &QuotasByEntity {
        &self.quotas
    }

    pub fn quotas_of(&self, entity: &QuotaEntity) -> Option<&Arc<QuotaLimits>> {
        self.quotas.get(entity)
    }

    /// Sets a quota of an entity, or removes it.
    pub(super) fn set_quota(
        &mut self,
        entity: &QuotaEntity,
        key: &Arc<str>,
        limit: Option<QuotaLimit>,
    ) {
        let mut limits = self
            .quotas
            .get(entity)
            .map_or_else(QuotaLimits::new, |l| (**l).clone());
        match limit {
            Some(limit) => limits.insert(key.clone(), limit),
            None => limits.remove(key),
        };
        match limits.is_empty() {
            true => self.quotas.remove(entity),
            false => self.quotas.insert(entity.clone(), Arc::new(limits)),
        };
    }

    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.tokens.values()
    }

    pub fn tokens_by_id(&self) -> &TokensById {
        &self.tokens
    }

    /// The ids of the tokens that have expired.
    pub fn expired_tokens(&self, now_ms: TimestampMs) -> impl Iterator<Item = &Arc<str>> {
        let ends = self.token_ends.iter().map(|(end, ())| end);
        ends.take_while(move |(end_ms, _)| *end_ms < now_ms)
            .map(|(_, id)| id)
    }

    pub fn token(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.tokens.get(id)
    }

    /// Adds or changes a token.
    pub(super) fn set_token(&mut self, token: Arc<DelegationToken>) {
        self.remove_token(&token.id);
        self.token_ends
            .insert((token.end_ms(), token.id.clone()), ());
        self.tokens.insert(token.id.clone(), token);
    }

    pub(super) fn remove_token(&mut self, id: &str) {
        if let Some(token) = self.tokens.remove(id) {
            self.token_ends.remove(&(token.end_ms(), token.id.clone()));
        }
    }
}
