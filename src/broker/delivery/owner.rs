//! The user who has set up the dead letters of a group, and with whose rights the broker writes them
//! (decision 0026).

use std::fmt;
use std::net::IpAddr;

use crate::Broker;
use klamm_base::config::ShareGroupConfig;
use klamm_base::metadata::access::AclOperation::{self, Create, Describe, Read, Write};
use klamm_base::metadata::access::AclResourceType::{self, Cluster, Topic};
use klamm_network::security::Principal;

pub const OWNER_KEY: &str = "errors.deadletterqueue.owner";
pub const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";

/// The value of [`OWNER_KEY`]: `User:alice from 10.0.0.7`. ACLs can depend on the address.
#[derive(Debug, PartialEq)]
pub struct Owner {
    pub principal: Principal,
    pub host: IpAddr,
}

impl Owner {
    fn parse(text: &str) -> Option<Self> {
        let (principal, host) = text.rsplit_once(" from ")?;
        Some(Self {
            principal: Principal::user(principal.strip_prefix("User:")?),
            host: host.parse().ok()?,
        })
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {}", self.principal, self.host.to_canonical())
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
    pub fn check_transfer(&self, source: &str, config: &ShareGroupConfig) -> Result<(), String> {
        self.check(Write, Topic, &config.dead_letter_topic)?;
        match config.copies_dead_letters {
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
        if authorizer
            .decide(&owner.principal, owner.host, operation, kind, name)
            .allowed
        {
            return Ok(());
        }
        Err(format!(
            "{:?} has set them up, and lacks the right {} on {name}; grant it, or set {TOPIC_KEY} as another user",
            owner.to_string(),
            operation.name()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_name_cannot_choose_the_address() {
        let owner = Owner {
            principal: Principal::user("admin from 10.0.0.1"),
            host: "::1".parse().unwrap(),
        };
        assert_eq!(Owner::parse(&owner.to_string()), Some(owner));
        assert_eq!(Owner::parse("User:admin"), None);
    }
}
