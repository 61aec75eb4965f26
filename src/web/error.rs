//! Errors, in the shape that Confluent's registry and proxy share.

use hyper::StatusCode;
use serde::Serialize;

use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation;
use klamm_client::topics::DeleteError;
use klamm_network::connection::ClientError;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Error {
    /// The HTTP status, or the status followed by two digits.
    #[serde(rename = "error_code")]
    pub code: u32,
    pub message: String,
}

impl Error {
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        debug_assert!(matches!(code, 400..600 | 40000..60000), "{code}");
        let message = message.into();
        Self { code, message }
    }

    pub fn unauthorized(message: impl Into<String>) -> Self {
        Self::new(401, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(40301, message)
    }

    /// Adds the needed right if this is the broker's denial of a topic, which names none.
    pub fn with_topic_right(mut self, operation: AclOperation) -> Self {
        if self.code == 40301 && self.message.contains("TOPIC_AUTHORIZATION_FAILED") {
            let operation = operation.name();
            self.message += &format!(
                "; the call needs the permission {operation} on the topic, and `klamm acl allow` grants it"
            );
        }
        self
    }

    pub fn status(&self) -> StatusCode {
        let status = match self.code {
            ..1000 => self.code,
            code => code / 100,
        };
        StatusCode::from_u16(status as u16).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// With the codes of Confluent's REST proxy.
impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        use ErrorCode::*;
        let code = match error.code() {
            Some(
                TopicAuthorizationFailed
                | GroupAuthorizationFailed
                | ClusterAuthorizationFailed
                | TransactionalIdAuthorizationFailed,
            ) => 40301,
            Some(UnknownTopicOrPartition | UnknownTopicId) => 40403,
            Some(GroupIdNotFound) => 404,
            Some(ThrottlingQuotaExceeded) => 429,
            Some(UnknownServerError) => 50002,
            _ if klamm_client::retry::is_temporary(&error) => 50003,
            Some(_) => 40002,
            None => 50002,
        };
        Self::new(code, error.to_string())
    }
}

impl From<DeleteError> for Error {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::Protected { .. } => Self::new(400, error.to_string()),
            DeleteError::Client(error) => error.into(),
        }
    }
}
