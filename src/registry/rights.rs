//! What the calls with a body need before it is read. The decisions check the rights again, with aliases
//! and references.

use crate::model::names::{self, DEFAULT_CONTEXT};
use klamm_base::metadata::access::AclOperation::{self, AlterConfigs, Read, Write};
use klamm_base::metadata::access::AclResourceType::{Cluster, Subject};
use klamm_web::{CLUSTER, Error, Method, Request, Route};

pub fn declare(route: &mut Route) {
    if route.method == Method::PUT {
        route.check_rights = Some(|request| check(request, AlterConfigs));
    } else if route.method == Method::POST {
        route.check_rights = Some(if route.has_effect() {
            may_register
        } else {
            may_read
        });
    }
}

fn may_read(request: &Request) -> Result<(), Error> {
    check_subject(request, Read)
}

/// For a schema that exists, either right is enough.
fn may_register(request: &Request) -> Result<(), Error> {
    let session = &request.caller.session;
    if session.may_quietly(Read, Subject, &scope_of(request)?) {
        return Ok(());
    }
    check_subject(request, Write)
}

fn check_subject(request: &Request, operation: AclOperation) -> Result<(), Error> {
    // These are no subjects, and the call says so.
    if names::is_global(&scope_of(request)?) {
        return Ok(());
    }
    check(request, operation)
}

fn check(request: &Request, operation: AclOperation) -> Result<(), Error> {
    let scope = scope_of(request)?;
    if names::is_global(&scope) {
        return request.caller.check(operation, Cluster, CLUSTER);
    }
    request.caller.check(operation, Subject, &scope)
}

fn scope_of(request: &Request) -> Result<String, Error> {
    let name = request.optional_param("subject").unwrap_or_default();
    Ok(names::qualified(&context_in(request)?, name))
}

/// The context in the path.
pub fn context_in(request: &Request) -> Result<String, Error> {
    let part = request.optional_param("context").unwrap_or(DEFAULT_CONTEXT);
    let malformed = || Error::new(400, format!("Context name '{part}' cannot contain a colon"));
    names::context_in_path(part).ok_or_else(malformed)
}
