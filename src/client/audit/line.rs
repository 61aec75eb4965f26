//! A record of the audit log as `klamm audit` reads, selects and shows it. Pure.

use std::fmt::{self, Display};

use serde::Deserialize;
use uuid::Uuid;

use crate::times;
use klamm_base::audit::operations;
use klamm_base::audit::{Class, LastStop};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::access::principals::as_typed;
use klamm_base::visible::escaped;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Line {
    pub time: TimestampMs,
    pub count: Option<u64>,
    pub start_time: TimestampMs,
    status_id: u8,
    status_detail: String,
    auth_protocol: String,
    metadata: Metadata,
    actor: Actor,
    src_endpoint: Endpoint,
    api: Api,
    resources: Vec<Resource>,
    pub unmapped: Facts,
}

macro_rules! parts {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* })*) => {$(
        #[derive(Default, Deserialize)]
        #[serde(default)]
        pub(super) struct $name { $($(#[$attribute])* pub $field: $type),* }
    )*};
}

parts! {
    Metadata { uid: String, event_code: String }
    Actor { user: User, session: DelegationToken }
    DelegationToken { credential_uid: String, issuer: String }
    User { name: String }
    Endpoint { ip: String }
    Api { operation: String }
    Resource { #[serde(rename = "type")] kind: String, name: String, data: Details }
    Details { change: String, rule: String, error: String, result: String }
    Facts { #[serde(rename = "audit.enable")] is_enabled: bool, last_stop: Option<LastStop> }
}

/// The parts of `metadata.uid`.
#[derive(Clone, Copy)]
pub(super) struct Id {
    pub node: BrokerId,
    pub incarnation: Uuid,
    pub sequence: u64,
}

#[derive(Default)]
pub struct Filter {
    pub since: Option<TimestampMs>,
    /// With its type.
    pub principal: Option<String>,
    pub topic: Option<String>,
    /// Only denied requests and failed authentications.
    pub is_denied: bool,
}

const REQUESTED: u8 = 0;
const FAILED: u8 = 2;

impl Line {
    pub fn id(&self) -> Option<Id> {
        let mut parts = self.metadata.uid.split('.');
        Some(Id {
            node: parts.next()?.parse().ok()?,
            incarnation: parts.next()?.parse().ok()?,
            sequence: parts.next()?.parse().ok()?,
        })
    }

    pub fn is(&self, class: Class) -> bool {
        self.metadata.event_code == class.name()
    }

    /// The API, the operation of ACLs, or the mechanism of a login.
    pub fn operation(&self) -> &str {
        if self.is(Class::Login) {
            &self.auth_protocol
        } else {
            &self.api.operation
        }
    }

    pub fn user(&self) -> &str {
        as_typed(&self.actor.user.name)
    }

    pub fn class(&self) -> &str {
        &self.metadata.event_code
    }

    fn result<'a>(&self, of_resource: &'a Details) -> &'a str {
        match self.status_id {
            _ if self.is(Class::Denial) => "denied",
            _ if !of_resource.result.is_empty() => &of_resource.result,
            REQUESTED => "requested",
            FAILED => "failed",
            // The records of release 0.6 have only the error.
            _ if !of_resource.error.is_empty() => "failed",
            _ => "done",
        }
    }

    pub fn passes(&self, filter: &Filter) -> bool {
        let is_refusal =
            self.is(Class::Denial) || self.is(Class::Login) && self.status_id == FAILED;
        filter.since.is_none_or(|since| self.time >= since)
            && filter
                .principal
                .as_ref()
                .is_none_or(|it| *it == self.actor.user.name || *it == self.actor.session.issuer)
            && filter
                .topic
                .as_ref()
                .is_none_or(|topic| self.resources.iter().any(|it| it.is_topic(topic)))
            && (is_refusal || !filter.is_denied)
    }

    pub fn drop_other_topics(&mut self, filter: &Filter) {
        if let Some(topic) = &filter.topic {
            self.resources
                .retain(|it| it.kind != "topic" || it.is_topic(topic));
        }
    }
}

impl Resource {
    /// The resource of an ACL can be a prefix.
    fn is_topic(&self, topic: &str) -> bool {
        let prefix = self.name.strip_suffix('*');
        self.kind == "topic" && prefix.map_or(self.name == topic, |it| topic.starts_with(it))
    }
}

pub(super) const HEADING: &str =
    "TIME                      NODE  USER              FROM             RESULT     OPERATION\n";

/// One line for each resource.
impl Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or_dash = |text: &str| escaped(if text.is_empty() { "-" } else { text }).into_owned();
        let begin = format!(
            "{}  {:<4}  {:<16}  {:<15}",
            times::shown(self.time),
            self.id().map_or(-1, |it| it.node),
            or_dash(self.user()),
            or_dash(&self.src_endpoint.ip),
        );
        let operation = if self.is(Class::Login) && self.operation() != operations::VARIOUS {
            format!("Login with {}", self.auth_protocol)
        } else {
            self.api.operation.clone()
        };
        let count = match self.count {
            Some(count) if self.is(Class::Node) => {
                format!(", {count} since {}", times::shown(self.start_time))
            }
            Some(count) => format!(", {count} more since {}", times::shown(self.start_time)),
            None => String::new(),
        };
        let token = match &self.actor.session {
            DelegationToken {
                credential_uid: id,
                issuer,
            } if !id.is_empty() => {
                format!(" (delegation token {id}, created by {})", as_typed(issuer))
            }
            _ => String::new(),
        };
        let mut write = |result: &str, what: String, details: &[&str]| {
            let details = details.iter().filter(|it| !it.is_empty());
            let details = String::from_iter(details.map(|it| format!(": {it}")));
            writeln!(
                f,
                "{begin}  {result:<9}  {}",
                escaped(&format!("{what}{count}{details}{token}"))
            )
        };
        if self.resources.is_empty() {
            return write(
                self.result(&Details::default()),
                operation,
                &[&self.status_detail],
            );
        }
        for Resource { kind, name, data } in &self.resources {
            let rule = if self.is(Class::Denial) {
                &*data.rule
            } else {
                ""
            };
            // The defaults of nodes, and those of the registry.
            let name = if name.is_empty() { "(default)" } else { name };
            let details = [&data.change, &data.error, rule, &self.status_detail];
            write(
                self.result(data),
                format!("{operation} {kind} {name}"),
                &details,
            )?;
        }
        Ok(())
    }
}
