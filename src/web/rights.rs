//! The rights that routes declare. The broker decides about each Kafka request anyway, but only after the
//! body was parsed, and its errors do not name the missing right.

use crate::error::Error;
use crate::request::Request;
use klamm_base::metadata::access::AclOperation::{self, Create, Delete};
use klamm_base::metadata::access::AclResourceType::{Cluster, Group, Topic};

/// The name of the cluster in ACLs.
pub const CLUSTER: &str = "kafka-cluster";

/// The resource of a right. A text names the parameter of the path or the query that has the resource's
/// name. A request without this parameter does not need the right.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum On {
    Cluster,
    Topic(&'static str),
    Group(&'static str),
    /// Before the body is read, the right on any topic is enough.
    TopicsInBody,
}

#[derive(Clone, Copy)]
pub(crate) struct Right {
    pub operation: AclOperation,
    pub on: On,
}

impl Right {
    pub fn check(self, request: &Request) -> Result<(), Error> {
        let (caller, operation) = (&request.caller, self.operation);
        let includes_topics = matches!(operation, Create | Delete);
        let (kind, parameter) = match self.on {
            On::Cluster => return caller.check(operation, Cluster, CLUSTER),
            On::Group(parameter) => (Group, parameter),
            _ if includes_topics && caller.session.may_on_cluster(operation) => return Ok(()),
            On::Topic(parameter) => (Topic, parameter),
            On::TopicsInBody if caller.session.may_somewhere(operation, Topic) => return Ok(()),
            On::TopicsInBody => {
                let remedy = caller.session.remedy(operation, Topic, "*");
                return Err(caller.lacks(operation, "any topic", &remedy));
            }
        };
        let in_path = request.optional_param(parameter).map(Into::into);
        let name = in_path.or_else(|| request.query(parameter));
        name.map_or(Ok(()), |name| caller.check(operation, kind, &name))
    }

    /// Names this right if the broker has denied a topic of the body.
    pub fn explain(self, error: Error) -> Error {
        if self.on == On::TopicsInBody {
            return error.with_topic_right(self.operation);
        }
        error
    }
}
