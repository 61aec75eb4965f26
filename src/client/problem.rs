//! An error as a part of a result.

use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use klamm_base::ErrorCode;
use klamm_network::connection::{ClientError, kafka_name};

/// An error in JSON output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// Kafka's name of the error, if a broker returned one; otherwise null.
    pub code: Option<String>,
    pub message: String,
}

impl From<&ClientError> for Problem {
    fn from(error: &ClientError) -> Self {
        Self {
            code: error.code().map(kafka_name),
            message: error.to_string(),
        }
    }
}

/// The result in a row of a response. `subject` names what the row is about.
pub fn outcome(subject: &str, code: i16, message: &Option<StrBytes>) -> Result<(), ClientError> {
    match ErrorCode::try_from_code(code) {
        Some(code) => Err(ClientError::refused_with(subject, code, message.as_deref())),
        None => Ok(()),
    }
}
