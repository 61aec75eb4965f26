//! Lists the errors of the schema registry and the REST proxy for `klamm doctor`.
//!
//! A finding has only the route and the code of an error. Its message may quote a record or a schema.

use hyper::StatusCode;

use crate::error::Error;
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::metrics::http::Part;
use klamm_broker::api::session::Session;

/// What a request was about.
pub struct Subject<'a> {
    pub part: Part,
    pub method: &'a str,
    /// The pattern of the route.
    pub path: &'a str,
    /// The topic, or the subject of a schema.
    pub name: Option<&'a str>,
    /// The request writes records.
    pub is_producing: bool,
}

pub fn report(session: &Session, subject: &Subject<'_>, error: &Error) {
    // Logins and denials have their own findings, and the console shows its errors to its user.
    let is_denial = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&error.status());
    let Some(mut finding) = finding(subject, error).filter(|_| !is_denial) else {
        return;
    };
    let topic = subject.name.and_then(|name| match subject.part {
        Part::Registry => name.strip_suffix("-value").or(name.strip_suffix("-key")),
        Part::Rest | Part::Console => Some(name),
    });
    if let Some(topic) = topic.filter(|it| session.broker.metadata.image().topic(it).is_some()) {
        finding = finding.topic(topic);
    }
    session.report(finding);
}

fn finding(subject: &Subject<'_>, error: &Error) -> Option<Finding> {
    let Subject { method, path, .. } = subject;
    let is_missing = error.status() == StatusCode::NOT_FOUND;
    let is_by_id = path.starts_with("/schemas/ids/") || path.starts_with("/schemas/guids/");
    let (service, why, advice) = match (subject.part, error.code) {
        (Part::Console, _) => return None,
        (Part::Registry, 409) => (
            "schema registry",
            ": the schema is incompatible with an earlier version",
            "`klamm schema check SUBJECT FILE` shows the differences.",
        ),
        (Part::Registry, _) if is_missing && is_by_id => (
            "schema registry",
            ": no schema has the requested id",
            "The records were written with another registry, or their schema was deleted. `klamm schema copy` copies schemas with their ids.",
        ),
        (Part::Registry, _) => (
            "schema registry",
            "",
            "The client received the reason in the response.",
        ),
        (Part::Rest, _) => (
            "REST proxy",
            "",
            "The client received the reason in the response.",
        ),
    };
    let code = error.code;
    let cause = format!("the {service} answered {method} {path} with error {code}{why}");
    // Clients look whether something exists before they create it.
    let is_lookup = is_missing && !is_by_id && !subject.is_producing;
    let finding = Finding::new(Kind::HttpRefused, cause, advice);
    Some((finding.named(&format!("{method} {path} {code}"))).severity(Severity::note_if(is_lookup)))
}
