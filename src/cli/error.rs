//! How a command ends: the error with its tip, and the exit code for scripts.
//!
//! | code | meaning |
//! |---|---|
//! | 0 | successful, or the reader of the output has closed it |
//! | 1 | failed, or the command found a problem |
//! | 2 | wrong command line |
//! | 3 | partly successful: some of the topics, groups or records were rejected |
//! | 4 | `apply --dry-run` has found differences |
//! | 130 | interrupted by Ctrl-C |

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::ExitCode;

use klamm_base::ErrorCode;
use klamm_client::registry::RegistryError;
use klamm_client::search::SearchError;
use klamm_client::topics::DeleteError;
use klamm_client::words::plural;
use klamm_network::connection::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum CliError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error("{0}")]
    Usage(String),
    /// The requested item does not exist or is in the wrong state. `tip` says what to do.
    #[error("{message}")]
    Failed {
        message: String,
        tip: Option<String>,
    },
    /// Several problems, which are reported on lines of their own.
    #[error("{message}")]
    Several {
        message: String,
        items: Vec<String>,
        tip: Option<String>,
    },
    #[error("topic {name:?} does not exist")]
    NoTopic {
        name: String,
        nearest: Option<String>,
        is_in_trash: bool,
        /// Whether the command writes to the topic, so that creating it is a solution.
        to_be_filled: bool,
    },
    #[error("{failed} of {all} {what} failed")]
    Partly {
        failed: usize,
        all: usize,
        what: &'static str,
    },
    /// The output says what is missing.
    #[error("{0} is incomplete")]
    Incomplete(&'static str),
    /// An error in a stream of items. The items before it were processed.
    #[error("stopped; {} {} already processed", plural(*done as i64, what), if *done == 1 { "was" } else { "were" })]
    Stopped { done: u64, what: &'static str },
    #[error("cannot {operation} {}: {source}", path.display())]
    File {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
    /// The output has the differences.
    #[error("the cluster differs from the files")]
    Differs,
    #[error("interrupted")]
    Interrupted,
    #[error(transparent)]
    Bench(#[from] klamm_client::load::error::BenchError),
}

pub type Result<T = (), E = CliError> = std::result::Result<T, E>;

impl From<SearchError> for CliError {
    fn from(error: SearchError) -> Self {
        match error {
            SearchError::Client(error) => error.into(),
            SearchError::Registry(error) => error.into(),
        }
    }
}

impl From<DeleteError> for CliError {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::Protected { loss, .. } => {
                let instead = loss.instead;
                let tip = format!("nothing was deleted; {instead}, and --force skips this check");
                Self::failed_with_tip(error.to_string(), tip)
            }
            DeleteError::Client(error) => error.into(),
        }
    }
}

impl CliError {
    /// Exit code of an interrupted command, as in shells.
    pub const INTERRUPTED: u8 = 130;

    pub fn failed(message: impl Into<String>) -> Self {
        Self::Failed {
            message: message.into(),
            tip: None,
        }
    }

    pub fn failed_with_tip(message: impl Into<String>, tip: impl Into<String>) -> Self {
        Self::Failed {
            message: message.into(),
            tip: Some(tip.into()),
        }
    }

    pub fn file(
        operation: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File {
            operation,
            path,
            source,
        }
    }

    /// Whether the reader of the output closed it, as `head` does. This is not an error.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == ErrorKind::BrokenPipe)
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            _ if self.is_broken_pipe() => 0,
            Self::Usage(_) => 2,
            Self::Partly { .. } | Self::Stopped { .. } | Self::Incomplete(_) => 3,
            Self::Differs => 4,
            Self::Interrupted => Self::INTERRUPTED,
            _ => 1,
        })
    }

    pub fn items(&self) -> &[String] {
        match self {
            Self::Several { items, .. } => items,
            _ => &[],
        }
    }

    /// What to do about the error, if that is known.
    pub fn tip(&self) -> Option<String> {
        match self {
            Self::Client(error) => client_tip(error),
            Self::Registry(error) => super::tips::of_registry(error),
            Self::Failed { tip, .. } | Self::Several { tip, .. } => tip.clone(),
            Self::NoTopic {
                name,
                nearest,
                is_in_trash,
                to_be_filled,
            } => {
                let others = match nearest {
                    _ if *is_in_trash => {
                        format!("it is in the trash; 'klamm topic restore {name}' brings it back")
                    }
                    Some(nearest) => format!("did you mean {nearest:?}?"),
                    None => "'klamm topic list' shows all topics".into(),
                };
                Some(match to_be_filled {
                    true => format!("{others}; 'klamm topic create {name}' creates the topic"),
                    false => others,
                })
            }
            Self::Partly { failed, all, .. } => {
                (failed < all).then(|| "see the errors above; the others were successful".into())
            }
            Self::Stopped { .. }
            | Self::Incomplete(_)
            | Self::Bench(_)
            | Self::Usage(_)
            | Self::File { .. }
            | Self::Output(_)
            | Self::Differs
            | Self::Interrupted => None,
        }
    }
}

const OTHER_BROKER: &str = "start a broker with 'klamm serve', or specify another one with --bootstrap-server HOST:PORT \
                            (or the variable KLAMM_BOOTSTRAP_SERVER)";

fn client_tip(error: &ClientError) -> Option<String> {
    if let Some(tip) = super::tips::of(error) {
        return Some(tip);
    }
    let tip = match error {
        ClientError::Connect { source, .. } if source.kind() == ErrorKind::ConnectionRefused => {
            return Some(format!("nothing listens there; {OTHER_BROKER}"));
        }
        ClientError::Connect { source, .. } if source.to_string().contains("lookup") => {
            "check how the host name is spelled"
        }
        ClientError::Connect { .. }
        | ClientError::ConnectTimeout { .. }
        | ClientError::NoBroker(_) => OTHER_BROKER,
        ClientError::Lost(error) => return client_tip(error),
        ClientError::Advertised { .. } => {
            "if that broker is running, set its advertised.listeners to an address that reaches it from here"
        }
        ClientError::NotKafka { .. } => "check the port: brokers usually listen on 9092",
        ClientError::Timeout { .. } => "try again, or allow more time with --timeout",
        ClientError::Refused { code, .. } => return refusal_tip(*code).map(str::to_owned),
        _ => return None,
    };
    Some(tip.to_owned())
}

fn refusal_tip(code: ErrorCode) -> Option<&'static str> {
    use ErrorCode::*;
    Some(match code {
        TopicAlreadyExists => {
            "'klamm topic describe' shows it; --if-not-exists skips existing topics"
        }
        InvalidReplicationFactor => "'klamm cluster brokers' shows how many brokers there are",
        NotEnoughReplicas | NotEnoughReplicasAfterAppend => {
            "fewer replicas are in sync than min.insync.replicas requires; 'klamm topic describe' shows them"
        }
        LeaderNotAvailable => {
            "'klamm topic describe' shows which replicas are offline; the log of their broker says why"
        }
        KafkaStorageError => {
            "'klamm cluster status' shows the cause, and 'klamm cluster log-dirs' shows the state of the disks"
        }
        GroupIdNotFound => "'klamm group list' shows all groups",
        ThrottlingQuotaExceeded => "try again later; 'klamm quota list' shows the quotas",
        NonEmptyGroup => {
            "stop the members of the group first; 'klamm group describe GROUP --members' shows them"
        }
        UnknownMemberId => {
            "the group has members; stop them first, 'klamm group describe GROUP --members' shows them"
        }
        GroupSubscribedToTopic => "stop the members of the group that read the topic first",
        CoordinatorNotAvailable => {
            "the cluster could not create its internal topic; see the logs of the brokers"
        }
        TopicDeletionDisabled => "set delete.topic.enable=true on the brokers",
        PolicyViolation => {
            "check the topic's configs with 'klamm config describe --topic TOPIC --all'. Mirrors are read-only; 'klamm link list' shows the links. With audit.required, changes are rejected while the audit log cannot be written; see 'klamm cluster status'"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use klamm_network::connection::Address;

    #[test]
    fn common_errors_have_a_tip() {
        let connect = |kind: ErrorKind, text: &str| {
            let source = Arc::new(io::Error::new(kind, text));
            CliError::from(ClientError::Connect {
                address: Address::new("localhost", 9),
                source,
            })
        };
        for (error, word) in [
            (
                connect(ErrorKind::ConnectionRefused, "Connection refused"),
                "klamm serve",
            ),
            (
                connect(ErrorKind::Other, "failed to lookup address information"),
                "spelled",
            ),
            (
                CliError::NoTopic {
                    name: "ordres".into(),
                    nearest: Some("orders".into()),
                    is_in_trash: false,
                    to_be_filled: false,
                },
                "\"orders\"",
            ),
            (
                CliError::NoTopic {
                    name: "orders".into(),
                    nearest: None,
                    is_in_trash: false,
                    to_be_filled: true,
                },
                "klamm topic create orders",
            ),
            (
                ClientError::refused("t", ErrorCode::TopicAlreadyExists).into(),
                "--if-not-exists",
            ),
        ] {
            assert!(
                error.tip().is_some_and(|tip| tip.contains(word)),
                "{error}: {:?}",
                error.tip()
            );
        }
    }

    #[test]
    fn one_is_no_plural() {
        let stopped = |done| {
            CliError::Stopped {
                done,
                what: "record",
            }
            .to_string()
        };
        assert_eq!(stopped(1), "stopped; 1 record was already processed");
        assert_eq!(stopped(2), "stopped; 2 records were already processed");
    }

    #[test]
    fn exit_codes_are_those_documented() {
        let broken = CliError::Output(io::Error::from(ErrorKind::BrokenPipe));
        for (error, code) in [
            (broken, 0),
            (CliError::failed("no"), 1),
            (CliError::Usage("no".into()), 2),
            (
                CliError::Partly {
                    failed: 1,
                    all: 2,
                    what: "topics",
                },
                3,
            ),
            (CliError::Interrupted, 130),
        ] {
            assert_eq!(
                format!("{:?}", error.exit_code()),
                format!("{:?}", ExitCode::from(code)),
                "{error}"
            );
        }
    }
}
