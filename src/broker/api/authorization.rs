//! What a client may do. All handlers check rights with these functions.
//!
//! A right on the cluster that an API always needs is in its row of the [table].
//! Handlers check the rights on topics, groups and transactional ids.
//!
//! Nodes of the cluster may do everything, and so may every client of a broker without an authorizer.

use std::sync::Arc;

use arc_swap::Guard;

use super::session::{Context, Session};
use super::table;
use crate::doctor::causes::access::{UNKNOWN_GROUPS, denied};
use klamm_base::ErrorCode;
use klamm_base::audit::topic::AUDIT;
use klamm_base::metadata::access::AclOperation::{self, *};
use klamm_base::metadata::access::AclResourceType::{self, *};
use klamm_base::metadata::access::principals::GROUP;
use klamm_base::{metadata, own_topics};
use klamm_network::security::authorizer::{Authorizer, Requester, Rule, Verdict};

/// The name of the cluster in ACLs (`Resource.CLUSTER_NAME`).
pub(super) const CLUSTER_NAME: &str = "kafka-cluster";

impl Session {
    /// `None` if the client may do everything.
    #[inline]
    pub(super) fn authorizer(&self) -> Option<Guard<Arc<Authorizer>>> {
        let authorizer = self.broker.access.authorizer()?;
        (!self.is_member()).then_some(authorizer)
    }

    /// Whether the rights of the client are limited.
    #[inline]
    pub fn is_limited(&self) -> bool {
        self.authorizer().is_some()
    }

    pub(super) fn verdict<'a>(
        &self,
        authorizer: &'a Authorizer,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Verdict<'a> {
        let (groups, host) = (self.groups(), self.peer.ip());
        let who = Requester::new(self.principal(), &groups);
        if kind == Subject {
            let topic = &self.broker.config().http.registry_topic;
            return authorizer.decide_on_subject(who, host, operation, name, topic);
        }
        authorizer.decide(who, host, operation, kind, name)
    }

    /// Whether the client may do an operation on a resource. Denials are logged and counted.
    #[inline]
    pub fn may(&self, operation: AclOperation, kind: AclResourceType, name: &str) -> bool {
        self.authorizer()
            .is_none_or(|authorizer| self.decide(&authorizer, operation, kind, name))
    }

    /// [`may`](Self::may) for the records of a topic. The audit log may record that.
    #[inline]
    pub fn may_use(&self, operation: AclOperation, topic: &str) -> bool {
        let is_allowed = self.may(operation, Topic, topic);
        if let Some(log) = &self.broker.audit
            && is_allowed
            && (log.config.records_access_to(topic) || operation == Write && self.has_state(topic))
            && !self.is_member()
        {
            self.audit_access(operation, topic, || self.rule(operation, Topic, topic).1);
        }
        is_allowed
    }

    /// Whether the records of a topic change schemas or offsets, without the request that would be recorded.
    fn has_state(&self, topic: &str) -> bool {
        topic != AUDIT && own_topics::is_own(topic, &self.broker.config().http.registry_topic)
    }

    /// Whether [`may_use`](Self::may_use) has anything to do for a read.
    #[inline]
    pub fn is_watched(&self) -> bool {
        let audit = self.broker.audit.as_ref();
        self.is_limited()
            || audit.is_some_and(|it| !it.config.access_topics.is_empty() && !self.is_member())
    }

    /// Whether the client may do an operation, and why, for the audit log.
    pub(super) fn rule(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> (bool, String) {
        let Some(authorizer) = self.authorizer() else {
            return (true, "no authorizer".into());
        };
        let verdict = self.verdict(&authorizer, operation, kind, name);
        (verdict.allowed, verdict.by.to_string())
    }

    /// The ACL that denies an operation to the user or one of its groups, in words.
    pub(super) fn denying_rule(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Option<String> {
        match self.verdict(&*self.authorizer()?, operation, kind, name) {
            Verdict {
                allowed: false,
                by: Rule::Acl(acl),
            } if self.groups().is_unknown() && acl.principal.starts_with(GROUP) => {
                Some(format!("{acl}. {}", UNKNOWN_GROUPS.trim_end_matches('.')))
            }
            Verdict {
                allowed: false,
                by: Rule::Acl(acl),
            } => Some(acl.to_string()),
            _ => None,
        }
    }

    /// The end of an error for a right that the client lacks.
    pub fn remedy(&self, operation: AclOperation, kind: AclResourceType, name: &str) -> String {
        match self.denying_rule(operation, kind, name) {
            Some(rule) => format!("an ACL denies it: {rule}"),
            None => "`klamm acl allow` grants it".into(),
        }
    }

    /// Whether `super.users` has the user or one of its groups.
    pub fn is_super_user(&self) -> bool {
        let groups = self.groups();
        let who = Requester::new(self.principal(), &groups);
        self.authorizer()
            .is_some_and(|it| it.super_user(who).is_some())
    }

    fn decide(
        &self,
        authorizer: &Authorizer,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> bool {
        let verdict = self.verdict(authorizer, operation, kind, name);
        if !verdict.allowed {
            let broker = &self.broker;
            broker.metrics.authorization.denied(kind.place());
            let who = (self.principal(), self.peer.ip().to_canonical());
            let now = broker.clock.mono();
            broker
                .access
                .log_denial(now, who, operation, (kind, name), verdict.by);
            self.audit_denial(operation, kind, name, &verdict.by);
            if !self.is_trying_out(operation, kind) {
                let groups = self.groups();
                let who = Requester::new(self.principal(), &groups);
                self.report(denied(who, operation, kind, name, verdict.by));
            }
        }
        verdict.allowed
    }

    /// Like [`may`](Self::may), but a denial is normal: the resource is left out of a list, or
    /// another right is enough.
    pub fn may_quietly(&self, operation: AclOperation, kind: AclResourceType, name: &str) -> bool {
        self.authorizer()
            .is_none_or(|authorizer| self.verdict(&authorizer, operation, kind, name).allowed)
    }

    /// [`may`](Self::may), with the error for this type of resource.
    #[inline]
    pub fn check(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Result<(), ErrorCode> {
        match self.may(operation, kind, name) {
            true => self.check_recorded(),
            false => Err(denial(kind)),
        }
    }

    pub fn check_cluster(&self, operation: AclOperation) -> Result<(), ErrorCode> {
        self.check(operation, Cluster, CLUSTER_NAME)
    }

    /// Whether the client has a right on the cluster that is only one of several sufficient ones.
    pub fn may_on_cluster(&self, operation: AclOperation) -> bool {
        self.may_quietly(operation, Cluster, CLUSTER_NAME)
    }

    /// Whether the client may do an operation on at least one resource (KIP-679).
    pub fn may_somewhere(&self, operation: AclOperation, kind: AclResourceType) -> bool {
        self.authorizer().is_none_or(|authorizer| {
            let groups = self.groups();
            let who = Requester::new(self.principal(), &groups);
            authorizer.may_somewhere(who, self.peer.ip(), operation, kind)
        })
    }

    /// Separates the items of a request that the client may use from the denied ones.
    pub fn split<T>(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        items: Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> (Vec<T>, Vec<T>) {
        match self.authorizer() {
            None => (items, Vec::new()),
            Some(authorizer) => items
                .into_iter()
                .partition(|item| self.decide(&authorizer, operation, kind, name(item))),
        }
    }

    /// Checks a right on the configuration of a resource.
    pub fn check_config(
        &self,
        operation: AclOperation,
        kind: metadata::ResourceType,
        name: &str,
    ) -> Result<(), ErrorCode> {
        match kind {
            metadata::ResourceType::Topic => self.check(operation, Topic, name),
            metadata::ResourceType::Group => self.check(operation, Group, name),
            _ => self.check_cluster(operation),
        }
    }

    /// The operations that the client may do on a resource, as a bit field of Kafka's
    /// `AclOperation` codes (KIP-430).
    pub fn operations_on(&self, kind: AclResourceType, name: &str) -> i32 {
        let authorizer = self.authorizer();
        let is_allowed = |operation: &&AclOperation| {
            let verdict = |it| self.verdict(it, **operation, kind, name);
            authorizer.as_deref().is_none_or(|it| verdict(it).allowed)
        };
        let allowed = operations_of(kind).iter().filter(is_allowed);
        allowed.fold(0, |bits, operation| bits | 1 << *operation as i8)
    }

    /// The operations that the client may do on the cluster; 0 if it may not see them.
    pub fn operations_on_cluster(&self) -> i32 {
        if self.may_on_cluster(Describe) {
            self.operations_on(Cluster, CLUSTER_NAME)
        } else {
            0
        }
    }
}

impl Context<'_> {
    /// Checks the right on the cluster that the table names for this API.
    pub fn check_api(&self) -> Result<(), ErrorCode> {
        self.session.check_recorded()?;
        if !self.session.is_limited() {
            return Ok(());
        }
        let needed = table::find(self.header.api.key).map_or(&[][..], |api| api.needs);
        match needed {
            [] => Ok(()),
            [others @ .., last] => {
                let is_allowed = |operation: &AclOperation| self.session.may_on_cluster(*operation);
                if others.iter().any(is_allowed) {
                    return Ok(());
                }
                self.session.check_cluster(*last)
            }
        }
    }
}

/// The error for an operation that is denied.
fn denial(kind: AclResourceType) -> ErrorCode {
    match kind {
        Topic => ErrorCode::TopicAuthorizationFailed,
        Group => ErrorCode::GroupAuthorizationFailed,
        Cluster | User | Subject => ErrorCode::ClusterAuthorizationFailed,
        TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        DelegationToken => ErrorCode::DelegationTokenAuthorizationFailed,
    }
}

/// The operations that exist for a type of resource (`AclEntry.supportedOperations`).
fn operations_of(kind: AclResourceType) -> &'static [AclOperation] {
    match kind {
        Topic => &[
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            DescribeConfigs,
            AlterConfigs,
        ],
        Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        Cluster => &[
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        TransactionalId => &[Write, Describe, TwoPhaseCommit],
        DelegationToken => &[Describe],
        User => &[CreateTokens, DescribeTokens],
        Subject => &[Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_those_of_kafka() {
        let bits = |kind| {
            let operations = operations_of(kind).iter();
            operations.fold(0, |bits, operation| bits | 1 << *operation as i8)
        };
        assert_eq!(bits(Topic), 0b1101_1111_1000);
        assert_eq!(bits(Group), 0b1101_0100_1000);
        assert_eq!(bits(Cluster), 0b1_1111_1010_0000);
    }
}
