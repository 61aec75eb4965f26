//! The user who has set up the dead letters of a group, and with whose rights the broker writes them
//! (decision 0026).

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::Broker;
use klamm_base::config::ShareGroupConfig;
use klamm_base::metadata::access::AclOperation::{self, Create, Describe, Read, Write};
use klamm_base::metadata::access::AclResourceType::{self, Cluster, Topic};
use klamm_network::security::authorizer::{Authorizer, Requester};
use klamm_network::security::{Groups, Principal};

pub const OWNER_KEY: &str = "errors.deadletterqueue.owner";
pub const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";

/// Are percent-encoded in the names of groups.
const SEPARATORS: &AsciiSet = &CONTROLS.add(b' ').add(b',').add(b'%').add(b'*');
/// Stands for unknown groups.
const UNKNOWN: &str = "*";

/// The value of [`OWNER_KEY`]: `User:alice from 10.0.0.7`, and with groups `… in ops,payments`. ACLs can
/// depend on the address.
#[derive(Debug, PartialEq)]
pub struct Owner {
    pub principal: Principal,
    pub groups: Arc<Groups>,
    pub host: IpAddr,
}

impl Owner {
    fn parse(text: &str) -> Option<Self> {
        let (principal, rest) = text.rsplit_once(" from ")?;
        let (host, groups) = rest.split_once(" in ").unwrap_or((rest, ""));
        let names = groups.split_terminator(',');
        let decoded = names.map(|name| percent_decode_str(name).decode_utf8().ok());
        Some(Self {
            principal: Principal::user(principal.strip_prefix("User:")?),
            groups: Groups::of(&decoded.collect::<Option<Vec<_>>>()?, groups == UNKNOWN),
            host: host.parse().ok()?,
        })
    }

    /// The owner may have left its groups since, so they only deny.
    pub fn may(
        &self,
        authorizer: &Authorizer,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> bool {
        [&Groups::none(), &self.groups].into_iter().all(|groups| {
            let who = Requester::new(&self.principal, groups);
            authorizer
                .decide(who, self.host, operation, kind, name)
                .allowed
        })
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {}", self.principal, self.host.to_canonical())?;
        if self.groups.is_unknown() {
            return write!(f, " in {UNKNOWN}");
        }
        for (index, name) in self.groups.names().enumerate() {
            let separator = if index == 0 { " in " } else { "," };
            write!(f, "{separator}{}", utf8_percent_encode(name, SEPARATORS))?;
        }
        Ok(())
    }
}

/// The errors are for the log.
pub(super) struct OwnerRights<'a> {
    broker: &'a Broker,
    /// `None` has all rights.
    owner: Option<Owner>,
}

impl<'a> OwnerRights<'a> {
    pub fn of(broker: &'a Broker, config: &ShareGroupConfig) -> Result<Self, String> {
        let invalid = || format!("{OWNER_KEY} is not valid; set {TOPIC_KEY} again");
        let owner = match &*config.dead_letter_owner {
            "" => None,
            text => Some(Owner::parse(text).ok_or_else(invalid)?),
        };
        Ok(Self { broker, owner })
    }

    /// A dead letter without a copy shows only that its topic and offset exist.
    pub fn check_transfer(&self, source: &str, target: &str, copies: bool) -> Result<(), String> {
        self.check(Write, Topic, target)?;
        match copies {
            true => self.check(Read, Topic, source),
            false => self.check(Describe, Topic, source),
        }
    }

    pub fn check_creation(&self, topic: &str) -> Result<(), String> {
        self.check(Create, Cluster, "kafka-cluster")
            .or_else(|_| self.check(Create, Topic, topic))
    }

    fn check(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Result<(), String> {
        let (Some(owner), Some(authorizer)) = (&self.owner, self.broker.access.authorizer()) else {
            return Ok(());
        };
        if owner.may(&authorizer, operation, kind, name) {
            return Ok(());
        }
        let how = if owner.groups.is_empty() {
            "grant it"
        } else {
            "grant it directly to the user, and remove the deny ACLs of the user's groups"
        };
        Err(format!(
            "{:?} configured the dead-letter topic, and lacks the permission {} on {name}; {how}, or set {TOPIC_KEY} as another user",
            format!("{} from {}", owner.principal, owner.host),
            operation.name()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_users_and_groups_cannot_choose_the_address() {
        let owner = Owner {
            principal: Principal::user("admin from 10.0.0.1"),
            groups: Groups::named(&["a from 10.0.0.2", "CN=b,O=ü", "100%", "x in y"]),
            host: "::1".parse().unwrap(),
        };
        assert_eq!(Owner::parse(&owner.to_string()), Some(owner));
        assert_eq!(Owner::parse("User:admin"), None);
        for groups in [Groups::unknown(), Groups::named(&["*"])] {
            let owner = Owner {
                groups,
                ..Owner::parse("User:a from ::1").unwrap()
            };
            assert_eq!(Owner::parse(&owner.to_string()), Some(owner));
        }
    }
}
