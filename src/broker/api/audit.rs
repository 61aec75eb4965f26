//! What the audit log records of a client. Requests between nodes are left out.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use uuid::Uuid;

use super::change_results::{self as results, Row};
use super::session::Session;
use crate::doctor::causes::access::Closing;
use klamm_base::ErrorCode;
use klamm_base::audit::{AuditLog, Class, Client, Outcome, Record, Resource, Unrecorded};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_network::security::Principal;
use klamm_network::security::sasl::Identity;

/// For a client whose change `audit.required` forbids.
pub const UNRECORDED: &str = "The audit log cannot record this change, and audit.required is set. `klamm cluster status` shows the cause.";

/// The operation for the topics that a request needs, and the broker creates.
pub(super) const CREATED_AUTOMATICALLY: &str = "CreateTopicsAutomatically";

/// The mechanism in the record of a client that is refused before it has chosen one.
pub const NO_MECHANISM: &str = "no credentials";

/// A connection counts the access to further topics under a lock.
const TALLIES_MAX: usize = 64;

/// As the audit log names it.
pub(super) fn kind_name(kind: AclResourceType) -> &'static str {
    match kind {
        AclResourceType::Topic => "topic",
        AclResourceType::Group => "group",
        AclResourceType::Cluster => "cluster",
        AclResourceType::TransactionalId => "transactional_id",
        AclResourceType::DelegationToken => "delegation_token",
        AclResourceType::User => "user",
        AclResourceType::Subject => "subject",
    }
}

/// A change whose result is still to be recorded. If it is dropped, the result stays unknown.
pub struct OpenChange(Option<(Arc<AuditLog>, Record)>);

impl Session {
    pub(super) fn audit_log(&self) -> Option<&Arc<AuditLog>> {
        self.broker.audit.as_ref().filter(|_| !self.is_member())
    }

    fn as_audited(&self, principal: &str) -> Client {
        Client::new(
            principal,
            &self.peer.ip().to_canonical().to_string(),
            self.client_id(),
        )
    }

    pub(super) fn new_record(
        &self,
        class: Class,
        operation: &'static str,
        outcome: Outcome,
    ) -> Record {
        Record::new(
            class,
            operation,
            outcome,
            self.as_audited(&self.principal().to_string())
                .with(self.source.lock().as_audited()),
        )
    }

    /// Why [`check_address`](Self::check_address) has shut the client out. It records the refusal.
    pub fn refuse_public_address(&self) -> Option<&str> {
        let why = self.public_address.get()?;
        self.audit_failed_login(NO_MECHANISM, None, why);
        // Without the address, so that a scanner does not fill the doctor's list.
        self.report_closing(
            Closing::PublicAddress,
            "it has a public address, and this listener has no authentication",
        );
        Some(why)
    }

    pub fn audit_login(&self, mechanism: &'static str, identity: &Identity) {
        if let Some(log) = self.audit_log() {
            let client = self.as_audited(&identity.principal.to_string());
            let client = client.with(identity.source.as_audited());
            let record = Record::new(Class::Login, mechanism, Outcome::Done, client);
            log.count(record.with_groups(identity.groups.names()));
        }
    }

    /// `user` must exist, because people type passwords in place of names.
    pub fn audit_failed_login(
        &self,
        mechanism: &'static str,
        user: Option<&Principal>,
        reason: &str,
    ) {
        if let Some(log) = self.audit_log() {
            let client = self.as_audited(&user.map(Principal::to_string).unwrap_or_default());
            log.count(Record::new(Class::Login, mechanism, Outcome::Failed, client).noting(reason));
        }
    }

    pub(super) fn audit_denial(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
        rule: &dyn Display,
    ) {
        if let Some(log) = self.audit_log() {
            let resource = Resource::new(kind_name(kind), name).by_rule(&rule.to_string());
            log.count(
                self.new_record(Class::Denial, operation.name(), Outcome::Failed)
                    .on(vec![resource]),
            );
        }
    }

    #[inline]
    pub(super) fn audit_access(
        &self,
        operation: AclOperation,
        topic: &str,
        rule: impl FnOnce() -> String,
    ) {
        let lane = usize::from(operation == AclOperation::Read);
        let tallies = self.tallies.lock();
        let known = tallies.iter().find(|(name, _)| **name == *topic);
        let is_counted = known
            .and_then(|(_, it)| it[lane].as_ref())
            .is_some_and(|it| it.add());
        drop(tallies);
        if !is_counted {
            self.audit_first_access(operation, topic, lane, &rule());
        }
    }

    #[cold]
    fn audit_first_access(&self, operation: AclOperation, topic: &str, lane: usize, rule: &str) {
        let Some(log) = self.audit_log() else {
            return;
        };
        let resource = Resource::new("topic", topic).by_rule(rule);
        let name = resource.name.clone();
        let tally = log.count(
            self.new_record(Class::Access, operation.name(), Outcome::Done)
                .on(vec![resource]),
        );
        let mut tallies = self.tallies.lock();
        match tallies.iter().position(|(known, _)| *known == name) {
            Some(index) => tallies[index].1[lane] = Some(tally),
            None if tallies.len() < TALLIES_MAX => {
                tallies.push_mut((name, Default::default())).1[lane] = Some(tally)
            }
            None => {}
        }
    }

    /// Records a permitted change, and waits for the disk. The change must not be made after an error.
    pub async fn begin_change(
        &self,
        operation: &'static str,
        resources: impl FnOnce() -> Vec<Resource>,
    ) -> Result<OpenChange, Unrecorded> {
        let resources = self.audit_log().map(|_| resources()).unwrap_or_default();
        if resources.is_empty() {
            return Ok(OpenChange(None));
        }
        let mut change = self.open_change(operation, resources);
        if let Err(why) = change.record_request().await {
            change.fail(ErrorCode::PolicyViolation.code());
            change.finish();
            return Err(why);
        }
        Ok(change)
    }

    pub(super) fn open_change(
        &self,
        operation: &'static str,
        resources: Vec<Resource>,
    ) -> OpenChange {
        let record = Record {
            change_id: Some(Uuid::new_v4()),
            ..self
                .new_record(Class::Change, operation, Outcome::Requested)
                .on(resources)
        };
        OpenChange(self.audit_log().map(|log| (log.clone(), record)))
    }

    /// Every handler of a change reaches this before it changes something: by itself, or through its check of rights.
    pub(super) fn check_recorded(&self) -> Result<(), ErrorCode> {
        if self.is_unrecorded.load(Relaxed) {
            return Err(ErrorCode::PolicyViolation);
        }
        Ok(())
    }
}

impl OpenChange {
    /// Fails only with `audit.required`.
    pub(super) async fn record_request(&self) -> Result<(), Unrecorded> {
        let Some((log, record)) = &self.0 else {
            return Ok(());
        };
        let recorded = log.record_request(record.clone()).await;
        if log.config.is_required {
            recorded
        } else {
            Ok(())
        }
    }

    pub(super) fn note(&mut self, note: &str) {
        if let Some((_, record)) = &mut self.0 {
            record.note = note.into();
        }
    }

    pub(super) fn resources(&mut self) -> Option<&mut Vec<Resource>> {
        self.0.as_mut().map(|(_, record)| &mut record.resources)
    }

    /// For a change that has turned out differently. If it has changed nothing, the resources stay.
    pub fn replace_resources(&mut self, actual: impl FnOnce() -> Vec<Resource>) {
        if let Some(resources) = self.resources()
            && let actual = actual()
            && !actual.is_empty()
        {
            *resources = actual;
        }
    }

    /// Sets the error of all resources that have none.
    pub fn fail(&mut self, code: i16) {
        let all = self.resources().into_iter().flatten();
        all.filter(|it| it.error.is_empty())
            .for_each(|it| results::set(it, code));
    }

    pub(super) fn set_results<'a>(&mut self, rows: impl Iterator<Item = Row<'a>>) {
        if let Some(resources) = self.resources() {
            results::set_all(resources, rows.collect());
        }
    }

    /// Records the result.
    pub fn finish(self) {
        if let Some((log, record)) = self.0 {
            let outcome = results::outcome(&record.resources);
            log.record_result(Record { outcome, ..record });
        }
    }
}
