//! Runs the handler of a change between its two records in the audit log.
//!
//! A client without the right gets only the record of its denial, so that it cannot fill the space for changes.

mod requests;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::audit::{OpenChange, kind_name};
use super::authorization::CLUSTER_NAME;
use super::error_code::FirstError;
use super::reply::Reply;
use super::session::{Context, Session};
use super::table;
use klamm_base::audit::Resource;
use klamm_base::metadata::access::AclOperation::{self, Create, Delete};
use klamm_base::metadata::access::AclResourceType::{self, Cluster, Topic};
use klamm_protocol::ApiRequest;

/// The controller accepts no more in one request.
const RESOURCES_MAX: usize = 10_000;

/// The request of an API whose row in the table has the class `Change`.
pub(super) trait Change:
    ApiRequest<Response: FirstError + Send + 'static> + Send + 'static
{
    /// Adds nothing if this request changes nothing.
    fn describe(&self, changed: &mut Changed<'_>);

    /// Sets the error of each resource. The default suits a response with one error code.
    fn set_results(response: &Self::Response, change: &mut OpenChange) {
        change.fail(response.first_error());
    }
}

/// The resources that a request wants to change.
pub(super) struct Changed<'a> {
    session: &'a Session,
    /// The right on the cluster that the API needs, with the rule that gives it; `Some(None)` if the client lacks it.
    api_rule: Option<Option<String>>,
    permitted: Vec<Resource>,
    unlisted: usize,
    /// The first resource that the client has no right to change.
    denied: Option<Resource>,
}

impl Changed<'_> {
    /// For a resource that needs the right of its API on the cluster.
    fn add(&mut self, kind: &'static str, name: &str, change: &str) {
        let rule = self
            .api_rule
            .clone()
            .expect("the row of this API names a right");
        self.push(Resource::new(kind, name).changing(change), rule);
    }

    /// For a resource with a right of its own.
    fn add_with(
        &mut self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
        change: &str,
    ) {
        let is_also_of_cluster = kind == Topic && matches!(operation, Create | Delete);
        let rule = self.rule(operation, kind, name);
        let rule = rule
            .or_else(|| is_also_of_cluster.then(|| self.rule(operation, Cluster, CLUSTER_NAME))?);
        self.push(Resource::new(kind_name(kind), name).changing(change), rule);
    }

    /// `None` if the client lacks the right.
    fn rule(&self, operation: AclOperation, kind: AclResourceType, name: &str) -> Option<String> {
        let (is_allowed, rule) = self.session.rule(operation, kind, name);
        is_allowed.then_some(rule)
    }

    fn push(&mut self, resource: Resource, rule: Option<String>) {
        match rule {
            None => drop(self.denied.get_or_insert(resource)),
            Some(_) if self.permitted.len() >= RESOURCES_MAX => self.unlisted += 1,
            Some(rule) => self.permitted.push(resource.by_rule(&rule)),
        }
    }
}

enum Plan {
    Unrecorded,
    Recorded(OpenChange),
    /// The handler should deny it. If a new ACL arrives in between, at least the result is recorded.
    Denied(OpenChange),
}

/// Not generic, so that it is compiled once.
fn plan(cx: &Context, describe: &dyn Fn(&mut Changed<'_>)) -> Plan {
    let (Some(_), Some(api)) = (cx.session.audit_log(), table::find(cx.header.api.key)) else {
        return Plan::Unrecorded;
    };
    let mut changed = Changed {
        session: cx.session,
        api_rule: None,
        permitted: Vec::new(),
        unlisted: 0,
        denied: None,
    };
    if !api.needs.is_empty() {
        changed.api_rule = Some(
            api.needs
                .iter()
                .find_map(|it| changed.rule(*it, Cluster, CLUSTER_NAME)),
        );
    }
    describe(&mut changed);
    if changed.permitted.is_empty() {
        let denied = changed
            .denied
            .map(|it| cx.session.open_change(api.name, vec![it]));
        return denied.map_or(Plan::Unrecorded, Plan::Denied);
    }
    let mut change = cx.session.open_change(api.name, changed.permitted);
    if changed.unlisted > 0 {
        change.note(&format!(
            "{} more resources are not listed",
            changed.unlisted
        ));
    }
    Plan::Recorded(change)
}

pub(super) fn run<R: Change>(
    cx: &Context,
    request: R,
    handle: fn(&Context, R) -> Reply<R::Response>,
) -> Reply<R::Response> {
    let (mut change, is_permitted) = match plan(cx, &|changed| request.describe(changed)) {
        Plan::Unrecorded => return handle(cx, request),
        Plan::Recorded(change) => (change, true),
        Plan::Denied(change) => (change, false),
    };
    let (session, header): (Arc<Session>, _) = (cx.session.clone(), cx.header.clone());
    Reply::Postponed(Box::pin(async move {
        let is_forbidden = is_permitted && change.record_request().await.is_err();
        // The connection handles no other request until this one is answered.
        session.is_unrecorded.store(is_forbidden, Relaxed);
        let mut reply = handle(
            &Context {
                session: &session,
                header: &header,
            },
            request,
        );
        let response = loop {
            reply = match reply {
                Reply::Now(response) => break Ok(response),
                Reply::Later(later) | Reply::Detached(later) | Reply::Alone(later) => {
                    break Ok(later.await);
                }
                Reply::Postponed(next) => next.await,
                unanswered @ (Reply::Silent | Reply::Close(_)) => break Err(unanswered),
            };
        };
        session.is_unrecorded.store(false, Relaxed);
        match response {
            Ok(response) => {
                R::set_results(&response, &mut change);
                if is_permitted || response.first_error() == 0 {
                    change.finish();
                }
                Reply::Now(response)
            }
            Err(unanswered) => unanswered,
        }
    }))
}
