//! An error as a part of a result.

use serde::Serialize;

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
