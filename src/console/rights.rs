//! Checks rights that a route cannot declare. Kafka's errors do not name the missing right.

use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_web::{Caller, Error};

pub fn check_topic(caller: &Caller, operation: AclOperation, topic: &str) -> Result<(), Error> {
    caller.check(operation, AclResourceType::Topic, topic)
}

pub fn check_group(caller: &Caller, operation: AclOperation, group: &str) -> Result<(), Error> {
    caller.check(operation, AclResourceType::Group, group)
}
