//! What a decision can use: the state, the caller's rights and the parser.

use std::cell::Cell;
use std::collections::HashSet;
use std::sync::Arc;

use super::cache::{Cache, Source};
use crate::errors;
use crate::model::content::{Content, Version};
use crate::model::names;
use crate::model::record::Record;
use crate::model::state::State;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::metadata::schema_ids::SchemaIds;
use klamm_broker::api::session::Session;
use klamm_schema::{Schema, limits};
use klamm_web::Error;

const CLUSTER: &str = "kafka-cluster";
/// Work on a longer text needs a thread.
const SHORT_TEXT: usize = 32 << 10;

/// The answer counts once the records are written.
pub struct Decision<T> {
    pub records: Vec<Record>,
    pub answer: T,
}

impl<T> Decision<T> {
    pub fn only(answer: T) -> Self {
        let records = Vec::new();
        Self { records, answer }
    }

    pub fn with<U>(self, answer: U) -> Decision<U> {
        let records = self.records;
        Decision { records, answer }
    }
}

/// How recent the state is. Errors count only for [`Age::Current`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Age {
    /// The leader was not asked.
    Unchecked,
    /// The leader does not respond.
    Outdated,
    /// It has every change that was acknowledged before the request.
    Current,
}

pub struct Scene<'a> {
    pub state: &'a State,
    pub age: Age,
    /// Those in the metadata. They are higher than those of the state if the topic has lost records.
    pub kept_ids: &'a SchemaIds,
    /// `schema.registry.max.bytes`
    pub max_bytes: usize,
    /// `None` has every right.
    pub session: Option<&'a Session>,
    pub cache: &'a Cache,
    /// Whether long work is allowed.
    pub has_thread: bool,
    /// Set if the result is void, and the decision must be repeated on a thread.
    pub needs_thread: Cell<bool>,
}

impl Scene<'_> {
    /// The highest id that was ever given in a context.
    pub fn highest_id(&self, context: &str) -> i32 {
        let of_state = self.state.context(context).highest_id;
        of_state.max(self.kept_ids.highest(context))
    }

    /// Call this before long work. On a thread of the runtime it fails, and the service repeats the decision on
    /// a thread of its own.
    pub fn take_thread(&self) -> Result<(), Error> {
        if self.has_thread {
            return Ok(());
        }
        self.needs_thread.set(true);
        Err(Error::new(500, ""))
    }

    pub fn take_thread_for(&self, bytes: usize) -> Result<(), Error> {
        match bytes > SHORT_TEXT {
            true => self.take_thread(),
            false => Ok(()),
        }
    }

    pub fn may(&self, operation: AclOperation, scope: &str) -> bool {
        let (kind, name) = resource(scope);
        self.session
            .is_none_or(|it| it.may_quietly(operation, kind, name))
    }

    pub fn check(&self, operation: AclOperation, scope: &str) -> Result<(), Error> {
        match resource(scope) {
            (AclResourceType::Cluster, _) => self.check_as(operation, scope, &"the cluster"),
            _ => self.check_as(operation, scope, &format_args!("subject {scope}")),
        }
    }

    /// Like [`check`](Self::check), with other words for the scope in the error.
    pub fn check_as(
        &self,
        operation: AclOperation,
        scope: &str,
        shown: &dyn std::fmt::Display,
    ) -> Result<(), Error> {
        let Some(session) = self.session else {
            return Ok(());
        };
        let (kind, name) = resource(scope);
        // Only a final denial is logged.
        let is_allowed = match self.age {
            Age::Current => session.may(operation, kind, name),
            _ => session.may_quietly(operation, kind, name),
        };
        if is_allowed {
            return Ok(());
        }
        let remedy = session.remedy(operation, kind, name);
        let (principal, operation) = (session.principal(), operation.name());
        Err(Error::forbidden(format!(
            "{principal} lacks the permission {operation} on {shown}; {remedy}"
        )))
    }

    /// The subject that a name stands for. With an alias, the caller needs the right on both.
    pub fn subject(&self, operation: AclOperation, name: &str) -> Result<String, Error> {
        if names::is_global(name) {
            return Err(errors::no_subject(name));
        }
        self.check(operation, name)?;
        match self.state.alias(name) {
            Some(target) if names::is_global(&target) => Err(errors::no_subject(name)),
            Some(target) => self.check(operation, &target).map(|()| target),
            None => Ok(name.into()),
        }
    }

    /// Parses a stored schema for the registry's own use.
    pub fn parse_stored(&self, version: &Version) -> Result<Arc<Schema>, Error> {
        let (source, _) = self.source(&version.subject, &version.content)?;
        self.parse_source(source)
    }

    /// Parses a schema for the caller, who must be allowed to read everything that it refers to.
    pub fn parse(&self, subject: &str, content: &Arc<Content>) -> Result<Arc<Schema>, Error> {
        let (source, referenced) = self.source(subject, content)?;
        for version in referenced {
            self.check(AclOperation::Read, &version.subject)?;
        }
        self.parse_source(source)
    }

    pub fn bytes_with_references(&self, version: &Version) -> Result<usize, Error> {
        let (source, _) = self.source(&version.subject, &version.content)?;
        Ok(source.bytes())
    }

    fn parse_source(&self, source: Source) -> Result<Arc<Schema>, Error> {
        if let Some(schema) = self.cache.get(&source) {
            return Ok(schema);
        }
        self.take_thread()?;
        let format = source.content.definition.format;
        let invalid = |problem| {
            let message = format!("Invalid schema of type {format}, details: {problem}");
            Error::new(errors::INVALID_SCHEMA, message)
        };
        let schema = Arc::new(source.parse().map_err(invalid)?);
        self.cache.insert(source, schema.clone());
        Ok(schema)
    }

    /// Follows the references, without recursion. The first reference with a name counts.
    fn source<'a>(
        &'a self,
        subject: &'a str,
        content: &'a Arc<Content>,
    ) -> Result<(Source, Vec<&'a Version>), Error> {
        let (mut seen, mut imports, mut versions) = (HashSet::new(), Vec::new(), Vec::new());
        let mut path = vec![("", subject, content, content.definition.references.iter())];
        while let Some((name, subject, content, references)) = path.last_mut() {
            let Some(reference) = references.next() else {
                imports.push((name.to_string(), content.clone()));
                path.pop();
                continue;
            };
            if !seen.insert(reference.name.as_str()) {
                continue;
            }
            if seen.len() > limits::REFERENCES {
                return Err(too_many_references());
            }
            let target = reference.subject_in(subject);
            let found = self.state.version(&target, reference.version);
            let found = found.ok_or_else(|| no_reference(&target, reference.version))?;
            versions.push(&**found);
            let further = found.definition().references.iter();
            path.push((&reference.name, &found.subject, &found.content, further));
        }
        let (_, content) = imports.pop().expect("the schema itself is the last");
        Ok((Source { content, imports }, versions))
    }
}

fn resource(scope: &str) -> (AclResourceType, &str) {
    match names::is_global(scope) {
        true => (AclResourceType::Cluster, CLUSTER),
        false => (AclResourceType::Subject, scope),
    }
}

pub fn no_reference(subject: &str, number: i32) -> Error {
    errors::invalid_schema(format!(
        "No schema reference found for subject \"{subject}\" and version {number}. Register the referenced schema first."
    ))
}

pub fn too_many_references() -> Error {
    let limit = limits::REFERENCES;
    errors::invalid_schema(format!(
        "it has more than {limit} direct and indirect references"
    ))
}
