//! Why a call of a schema registry has failed.

#[derive(Clone, Debug, thiserror::Error)]
pub enum RegistryError {
    #[error("cannot reach the schema registry at {url}: {why}")]
    Unreachable { url: String, why: String },
    #[error("no TLS with the schema registry at {url}: {why}")]
    Tls { url: String, why: String },
    #[error("there is no schema registry at {url}: {why}")]
    NoRegistry { url: String, why: String },
    #[error("the schema registry at {url} needs authentication: {message}")]
    Unauthorized { url: String, message: String },
    #[error(
        "the schema registry at {url} needs authentication, but the password was not sent: unlike SCRAM, HTTP without TLS would show it to the network"
    )]
    PasswordWithheld { url: String },
    #[error("{message} (error {code} of the schema registry)")]
    Refused {
        status: u16,
        /// The status, or the status followed by two digits.
        code: u32,
        message: String,
    },
    #[error("cannot use the schema: {0}")]
    Unusable(String),
}

impl RegistryError {
    /// Whether the server does not know the path. A registry adds two digits if a subject or a schema is missing.
    pub(super) fn is_unknown_path(&self) -> bool {
        matches!(
            self,
            Self::Refused {
                status: 404,
                code: 404,
                ..
            }
        )
    }

    /// Whether the subject, version or schema does not exist, or the registry has no such call.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }
}
