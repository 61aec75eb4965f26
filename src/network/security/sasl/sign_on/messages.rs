//! The JSON that the console and `klamm login` exchange with `/console/api/sign-on`. Pure.
//!
//! Most fields are secrets, so the types do not implement `Debug`.

use serde::{Deserialize, Serialize};

pub const PATH: &str = "/console/api/sign-on";

#[derive(Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum Step {
    StartBrowser,
    /// The provider has sent the browser back with a code.
    Redeem {
        code: String,
        verifier: String,
        nonce: String,
    },
    StartDevice,
    /// Asks whether the user has entered the code of a device.
    Poll {
        device_code: String,
        verifier: String,
    },
    Renew {
        refresh_token: String,
        /// Whether the login is from the device flow.
        #[serde(default)]
        is_device: bool,
    },
    /// Revokes the refresh token at the provider (RFC 7009).
    LogOut {
        refresh_token: String,
        #[serde(default)]
        is_device: bool,
    },
}

impl Step {
    /// Whether it belongs to the client for `klamm login`.
    pub(super) fn is_device(&self) -> bool {
        match self {
            Self::StartBrowser | Self::Redeem { .. } => false,
            Self::StartDevice | Self::Poll { .. } => true,
            Self::Renew { is_device, .. } | Self::LogOut { is_device, .. } => *is_device,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Outcome {
    /// The page keeps the three secrets, and navigates to `url`.
    Browser {
        url: String,
        state: String,
        nonce: String,
        verifier: String,
    },
    Device(Device),
    Pending {
        is_too_fast: bool,
    },
    LoggedIn(Tokens),
    LoggedOut {
        /// False if the provider has no endpoint for revocations.
        is_revoked: bool,
    },
    /// The provider has renewed the login, but this node cannot accept the ID token now. The old refresh token is spent.
    Deferred {
        refresh_token: String,
        reason: String,
    },
}

#[derive(Serialize, Deserialize)]
pub struct Device {
    pub device_code: String,
    pub verifier: String,
    pub user_code: String,
    pub url: String,
    pub interval_seconds: u32,
    pub lifetime_seconds: u32,
}

#[derive(Serialize, Deserialize)]
pub struct Tokens {
    pub id_token: String,
    pub refresh_token: Option<String>,
    /// By the node's clock, so that the clock of the client does not matter.
    pub lifetime_ms: i64,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The login or its renewal has ended, and the user must begin again.
    Rejected(String),
    /// The same step can succeed later: the provider is down, or an administrator must correct a config.
    Unavailable(String),
}
