//! Reports what goes wrong for the client of a connection, for `klamm doctor`.

use std::sync::Arc;

use super::session::Session;
use crate::doctor::causes::access::{self, Closing};
use crate::doctor::causes::subject::Subject;
use klamm_base::ErrorCode;
use klamm_base::config::listeners::Protocol;
use klamm_base::findings::{ClientName, Finding};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_network::peer::handshake::CLIENT_IDS;

const COMMAND: &str = "klamm-cli";
/// The beginnings of the client ids of klamm's commands, HTTP interfaces and links, and of Kafka's tools.
const TOOLS: [&str; 4] = [COMMAND, "klamm-http", "klamm-link", "adminclient-"];

impl Session {
    /// Nodes are no clients. Their problems are in the status.
    pub fn report(&self, incident: Finding) {
        let id = self.client_id();
        if self.node().is_some() || CLIENT_IDS.iter().any(|it| id.starts_with(it)) {
            return;
        }
        let actor = self.actor();
        self.broker.add_incident(incident.client(ClientName {
            id: id.to_owned(),
            address: actor.address,
            principal: self.is_authenticated().then_some(actor.principal),
        }));
    }

    /// A tool tries out what exists and what it may see, and tells its user the result.
    pub(super) fn is_tool(&self) -> bool {
        TOOLS.iter().any(|it| self.client_id().starts_with(it))
    }

    /// Whether a tool can do without this right. A command needs the topics and groups that its user names.
    pub(super) fn is_trying_out(&self, operation: AclOperation, kind: AclResourceType) -> bool {
        let is_needed = self.client_id() == COMMAND && kind != AclResourceType::Cluster;
        match operation {
            AclOperation::Describe => self.is_tool() && !is_needed,
            AclOperation::DescribeConfigs => self.is_tool(),
            _ => false,
        }
    }

    pub fn report_closing(&self, why: Closing, cause: &str) {
        self.report(access::closed(why, cause, self.security_protocol()));
    }

    pub(super) fn security_protocol(&self) -> Protocol {
        let config = self.broker.config();
        let listener = config.listener(&self.listener);
        listener.map_or(Protocol::Plaintext, |it| it.protocol)
    }
}

/// A request whose error is explained. Empty for most APIs.
pub(super) struct Watched(Option<(Arc<Session>, Subject)>);

impl Watched {
    pub fn new(session: &Arc<Session>, subject: Option<Subject>) -> Self {
        Self(subject.map(|it| (session.clone(), it)))
    }

    pub fn answered(&self, error_code: i16) {
        if let Some((session, subject)) = &self.0
            && let Some(code) = ErrorCode::try_from_code(error_code)
            && let broker = &session.broker
            && let Some(incident) =
                subject.explain(code, &broker.config(), broker.has_just_begun_restore())
        {
            session.report(incident);
        }
    }
}
