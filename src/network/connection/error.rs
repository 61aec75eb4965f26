//! Errors of the client. The messages name the broker and the request.
//!
//! When a connection breaks, the error is cloned for every waiting request. It therefore has
//! `Arc`s.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::address::Address;
use super::error_explanation::explain;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_protocol::frame;

#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot connect to {address}: {}", io_reason(source))]
    Connect {
        address: Address,
        source: Arc<io::Error>,
    },
    #[error("cannot connect to {address}: no answer within {} s", waited.as_secs_f64())]
    ConnectTimeout { address: Address, waited: Duration },
    /// The TLS handshake failed.
    #[error("cannot connect to {address} with TLS: {reason}")]
    Tls { address: Address, reason: String },
    /// A broker that was reachable before, or that other brokers list, is unreachable. It may be restarting.
    #[error("{0}")]
    Lost(Box<ClientError>),
    /// All bootstrap servers were tried.
    #[error("no broker can be reached: {}", list(.0))]
    NoBroker(Vec<ClientError>),
    /// The cluster responded, but one of its advertised addresses is unreachable.
    #[error(
        "broker {id} advertises {address} (advertised.listeners), which cannot be reached: {source}"
    )]
    Advertised {
        id: BrokerId,
        address: Address,
        source: Box<ClientError>,
    },
    /// The cluster has sent the client to another one.
    #[error(
        "{address} belongs to the cluster {found}, and not to the cluster {expected} that advertised this address; nothing was sent to it. Correct advertised.listeners of the cluster {expected}"
    )]
    OtherCluster {
        address: Address,
        expected: String,
        found: String,
    },
    #[error("{address} closed the connection{}", api.map(|api| format!(" on {api}")).unwrap_or_default())]
    Closed {
        address: Address,
        api: Option<&'static str>,
    },
    #[error("connection to {address} failed: {operation}: {}", io_reason(source))]
    Io {
        address: Address,
        operation: &'static str,
        source: Arc<io::Error>,
    },
    #[error("{address} did not answer {api} within {} s", waited.as_secs_f64())]
    Timeout {
        address: Address,
        api: &'static str,
        waited: Duration,
    },
    /// The connection seems to be dead. A new one may work.
    #[error("{address} has sent nothing for {} s while {api} waited for its response", waited.as_secs_f64())]
    Silent {
        address: Address,
        api: &'static str,
        waited: Duration,
    },
    /// The response is not a frame of Kafka's protocol.
    #[error("{address} does not speak Kafka's protocol: {reason}")]
    NotKafka { address: Address, reason: String },
    #[error("{address} does not support {api} in versions {} to {}; its versions: {theirs}", ours.0, ours.1)]
    Version {
        address: Address,
        api: &'static str,
        ours: (i16, i16),
        theirs: String,
    },
    #[error("cannot read the response of {address} to {api} version {version}: {reason}")]
    Malformed {
        address: Address,
        api: &'static str,
        version: i16,
        reason: String,
    },
    /// The common version lacks a field that the request needs.
    #[error(
        "{address} supports {api} only up to version {version}, which is too old for this request: {reason}"
    )]
    Inexpressible {
        address: Address,
        api: &'static str,
        version: i16,
        reason: String,
    },
    #[error("{subject}: {}{}", kafka_name(*code), detail(*code, message.as_deref()))]
    Refused {
        subject: String,
        code: ErrorCode,
        message: Option<String>,
    },
    #[error("broker {0} is not part of the cluster")]
    UnknownBroker(BrokerId),
    /// The received records are damaged or have an unsupported format.
    #[error("records of {partition} cannot be read: {reason}")]
    Records {
        partition: TopicPartition,
        reason: String,
    },
    /// A group member sent data that does not follow the consumer protocol.
    #[error("group {group}: {reason}")]
    GroupProtocol { group: String, reason: String },
    #[error("the response to {api} does not include {missing}")]
    Incomplete { api: &'static str, missing: String },
}

impl ClientError {
    /// An error code from a broker. `subject` names what it refers to.
    pub fn refused(subject: impl Into<String>, code: ErrorCode) -> Self {
        Self::Refused {
            subject: subject.into(),
            code,
            message: None,
        }
    }

    /// Like [`refused`](Self::refused), with the broker's message if it sent one.
    pub fn refused_with(
        subject: impl Into<String>,
        code: ErrorCode,
        message: Option<&str>,
    ) -> Self {
        let message = message.filter(|m| !m.is_empty()).map(str::to_owned);
        Self::Refused {
            subject: subject.into(),
            code,
            message,
        }
    }

    /// Whether the same request may succeed later, or after a metadata refresh.
    pub fn is_retriable(&self) -> bool {
        match self {
            // Kafka's clients retry this error, but the crate does not list it as retriable. The
            // previous transaction is still ending.
            Self::Refused { code, .. } => {
                code.is_retriable() || *code == ErrorCode::ConcurrentTransactions
            }
            Self::Closed { .. } | Self::Io { .. } | Self::Silent { .. } | Self::Lost(_) => true,
            Self::NoBroker(tried) => tried.iter().any(Self::is_retriable),
            _ => false,
        }
    }

    /// The error code, if a broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}

/// Describes the peer's protocol if its first bytes reveal it.
pub(super) fn not_kafka(
    address: &Address,
    bytes: &[u8],
    invalid: &frame::InvalidFrame,
) -> ClientError {
    let reason = if bytes.starts_with(b"HTTP") {
        "it answers in HTTP".to_owned()
    } else if bytes.starts_with(&[0x15, 3]) {
        "it answers with a TLS alert, so this listener expects TLS".to_owned()
    } else if let Some(word) = bytes
        .get(..4)
        .filter(|word| word.iter().all(|b| (b' '..=b'~').contains(b)))
    {
        format!(
            "its response starts with {:?}",
            String::from_utf8_lossy(word)
        )
    } else {
        format!(
            "it announces a response of {} bytes, but only 0 to {} are allowed",
            invalid.length, invalid.limit
        )
    };
    ClientError::NotKafka {
        address: address.clone(),
        reason,
    }
}

/// Kafka's name of an error code, for example `UNKNOWN_TOPIC_OR_PARTITION`.
pub fn kafka_name(code: ErrorCode) -> String {
    if let ErrorCode::Unknown(code) = code {
        return format!("error {code}");
    }
    let mut name = String::new();
    for c in format!("{code:?}").chars() {
        if c.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(c.to_ascii_uppercase());
    }
    name
}

fn detail(code: ErrorCode, message: Option<&str>) -> String {
    message
        .or_else(|| explain(code))
        .map(|text| format!(": {text}"))
        .unwrap_or_default()
}

/// The system's error text without the error number.
fn io_reason(error: &io::Error) -> String {
    let text = error.to_string();
    match text.find(" (os error") {
        Some(at) => text[..at].to_owned(),
        None => text,
    }
}

fn list(errors: &[ClientError]) -> String {
    errors
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_kafkas_names() {
        for (code, name) in [
            (
                ErrorCode::UnknownTopicOrPartition,
                "UNKNOWN_TOPIC_OR_PARTITION",
            ),
            (ErrorCode::InvalidTopicException, "INVALID_TOPIC_EXCEPTION"),
            (ErrorCode::NotLeaderOrFollower, "NOT_LEADER_OR_FOLLOWER"),
            (ErrorCode::Unknown(999), "error 999"),
        ] {
            assert_eq!(kafka_name(code), name);
        }
    }

    #[test]
    fn error_names_subject_code_and_reason() {
        let error = ClientError::refused_with(
            "topic orders",
            ErrorCode::TopicAlreadyExists,
            Some("Topic 'orders' already exists."),
        );
        assert_eq!(
            error.to_string(),
            "topic orders: TOPIC_ALREADY_EXISTS: Topic 'orders' already exists."
        );
        let error = ClientError::refused_with("group g", ErrorCode::NonEmptyGroup, Some(""));
        assert!(
            error
                .to_string()
                .starts_with("group g: NON_EMPTY_GROUP: the group still has members"),
            "{error}"
        );
        let refused = io::Error::from_raw_os_error(111);
        let error = ClientError::Connect {
            address: Address::new("localhost", 9),
            source: Arc::new(refused),
        };
        assert_eq!(
            error.to_string(),
            "cannot connect to localhost:9: Connection refused"
        );
    }
}
