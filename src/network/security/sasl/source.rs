//! What a client has authenticated with, and whether that is still valid. Pure.

use std::sync::Arc;

use super::credential::hash;
use klamm_base::audit::Credential;
use klamm_base::config::def::sasl::{SaslConfig, jaas};
use klamm_base::metadata::access::{AccessImage, DelegationToken, ScramCredential, ScramMechanism};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// A certificate, nothing, or something that another part of the cluster has checked.
    #[default]
    Other,
    /// The password of a SCRAM user, with any mechanism.
    Stored(ScramMechanism, Arc<ScramCredential>),
    /// The hash of a password in `sasl.jaas.config`.
    Configured(Vec<u8>),
    /// A token of OAuth, with its claim `sub`.
    Token(Arc<str>),
    Delegation(Arc<DelegationToken>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Valid,
    /// The user has another password now. Open connections may continue.
    OldPassword,
    /// The user or the delegation token was deleted, or the token's lifetime was shortened.
    Revoked,
}

impl Source {
    pub(super) fn configured(password: &str) -> Self {
        Self::Configured(hash(ScramMechanism::Sha256, password.as_bytes()))
    }

    /// `plain` has the configs of PLAIN for the client's listener.
    pub fn standing(&self, user: &str, access: &AccessImage, plain: &SaslConfig) -> Standing {
        let (exists, is_same) = match self {
            Self::Other | Self::Token(_) => return Standing::Valid,
            Self::Stored(mechanism, credential) => (
                access.has_user(user),
                access.credential(user, *mechanism) == Some(credential),
            ),
            Self::Configured(_) => {
                let entries = plain.sasl_jaas_config.as_ref();
                let password = entries.and_then(|it| jaas::password_of(it.reveal(), user));
                (
                    password.is_some(),
                    password.is_some_and(|it| Self::configured(&it) == *self),
                )
            }
            Self::Delegation(token) => {
                let current = access.token(&token.id);
                (
                    current.is_some_and(|it| it.end_ms() >= token.end_ms()),
                    true,
                )
            }
        };
        match (exists, is_same) {
            (false, _) => Standing::Revoked,
            (true, false) => Standing::OldPassword,
            (true, true) => Standing::Valid,
        }
    }

    /// The claim `sub` of a token.
    pub fn subject(&self) -> Option<Arc<str>> {
        match self {
            Self::Token(subject) => Some(subject.clone()),
            _ => None,
        }
    }

    pub fn as_audited(&self) -> Credential {
        match self {
            Self::Token(subject) if !subject.is_empty() => Credential::Token {
                subject: subject.clone(),
            },
            Self::Delegation(token) => Credential::DelegationToken {
                id: token.id.clone(),
                creator: token.requester.clone(),
            },
            _ => Credential::Other,
        }
    }
}
