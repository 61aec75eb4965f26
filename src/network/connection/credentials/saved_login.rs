//! The tokens that `klamm login` keeps in a file, and their renewal.
//!
//! Invariant: only one process uses a refresh token, and only once. Providers end a session if one is used twice.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::sign_on_client::SignOnClient;
use crate::connection::Address;
use crate::security::sasl::sign_on::messages::{Outcome, Refusal, Step, Tokens};
use klamm_base::ids::TimestampMs;
use klamm_base::replace_file::replace_file;
use klamm_base::tasks::{blocking, spawn_isolated};
use klamm_base::time::Clock;

const PRIVATE: u32 = 0o600;
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_POLL: Duration = Duration::from_millis(20);
/// After a failed renewal, commands use the valid token for this long without another attempt.
const PAUSE_MS: i64 = 10_000;

pub struct SavedLogin {
    pub path: PathBuf,
    /// Has the servers of the profile.
    pub client: SignOnClient,
    /// The command that logs in again, for errors.
    pub command: String,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    id_token: String,
    refresh_token: Option<String>,
    received_at: TimestampMs,
    renew_at: TimestampMs,
    expires_at: TimestampMs,
    /// The nodes at the time of the login. They renew it while the servers of the profile are down.
    nodes: Vec<String>,
}

impl Saved {
    fn new(tokens: Tokens, nodes: Vec<String>, now: TimestampMs) -> Self {
        Self {
            id_token: tokens.id_token,
            refresh_token: tokens.refresh_token,
            received_at: now,
            renew_at: now.saturating_add(tokens.lifetime_ms / 2),
            expires_at: now.saturating_add(tokens.lifetime_ms),
            nodes,
        }
    }

    /// After the clock was set back, the age of the token is unknown.
    fn is_due(&self, now: TimestampMs) -> bool {
        !(self.received_at..self.renew_at).contains(&now)
    }
}

fn now() -> TimestampMs {
    Clock::system().wall_ms()
}

impl SavedLogin {
    pub async fn save(self: &Arc<Self>, tokens: Tokens, nodes: &[Address]) -> Result<(), String> {
        let saved = Saved::new(
            tokens,
            nodes.iter().map(Address::to_string).collect(),
            now(),
        );
        let _lock = self.lock().await?;
        self.write(&saved).await
    }

    /// A valid ID token. After half of its lifetime, it is renewed first.
    pub async fn token(self: &Arc<Self>) -> Result<String, String> {
        let saved = self.read().await?;
        if !saved.is_due(now()) {
            return Ok(saved.id_token);
        }
        // The new refresh token must be stored even if the caller stops waiting.
        let renewing = spawn_isolated(self.clone().renew());
        renewing.await.map_err(|error| error.to_string())?
    }

    async fn renew(self: Arc<Self>) -> Result<String, String> {
        let _lock = self.lock().await?;
        let mut saved = self.read().await?;
        if !saved.is_due(now()) {
            return Ok(saved.id_token);
        }
        // A full disk must show before the refresh token is spent.
        self.write(&saved).await?;
        let client = self.client_for(&saved);
        let answer = match saved.refresh_token.clone() {
            Some(refresh_token) => {
                client
                    .send(&Step::Renew {
                        refresh_token,
                        is_device: true,
                    })
                    .await
            }
            None => Err(Refusal::Rejected(
                "the provider has given no refresh token".into(),
            )),
        };
        let failure = match answer {
            Ok(Outcome::LoggedIn(tokens)) => {
                let renewed = Saved::new(tokens, saved.nodes, now());
                self.write(&renewed).await?;
                return Ok(renewed.id_token);
            }
            Ok(Outcome::Deferred {
                refresh_token,
                reason,
            }) => {
                saved.refresh_token = Some(refresh_token);
                self.write(&saved).await?;
                format!("cannot renew the login: {reason}")
            }
            Ok(_) => "cannot renew the login: the node has sent no token".to_owned(),
            Err(Refusal::Rejected(why)) => {
                format!("the login has ended: {why}; run '{}'", self.command)
            }
            Err(Refusal::Unavailable(why)) => format!("cannot renew the login: {why}"),
        };
        let failed_at = now();
        if saved.expires_at <= failed_at {
            return Err(failure);
        }
        saved.renew_at = saved.expires_at.min(failed_at + PAUSE_MS);
        self.write(&saved).await?;
        Ok(saved.id_token)
    }

    /// Revokes the login at the provider, and then deletes the file. Returns whether the provider can revoke logins.
    /// After an error the file stays, so that this can be repeated.
    pub async fn log_out(self: &Arc<Self>) -> Result<bool, String> {
        let _lock = self.lock().await?;
        let saved = self.read().await?;
        let mut is_revoked = true;
        if let Some(refresh_token) = saved.refresh_token.clone() {
            let step = Step::LogOut {
                refresh_token,
                is_device: true,
            };
            is_revoked = match self.client_for(&saved).send(&step).await {
                Ok(Outcome::LoggedOut { is_revoked }) => is_revoked,
                Ok(_) => return Err("the node has not confirmed the logout".into()),
                Err(Refusal::Rejected(why) | Refusal::Unavailable(why)) => return Err(why),
            };
        }
        let path = self.path.clone();
        let removed = blocking(move || std::fs::remove_file(path)).await;
        removed.map_err(|error| format!("cannot delete {}: {error}", self.path.display()))?;
        Ok(is_revoked)
    }

    fn client_for(&self, saved: &Saved) -> SignOnClient {
        let mut client = self.client.clone();
        let nodes = saved
            .nodes
            .iter()
            .filter_map(|it| it.parse::<Address>().ok());
        client.servers.extend(nodes);
        client
    }

    /// The lock ends when the file is closed. The file of the tokens cannot have it, because it is replaced.
    async fn lock(&self) -> Result<File, String> {
        let path = self.path.with_added_extension("lock");
        let failed = |why: String| format!("cannot lock {}: {why}", path.display());
        let own = path.clone();
        let opening = blocking(move || {
            OpenOptions::new()
                .create(true)
                .append(true)
                .mode(PRIVATE)
                .open(own)
        });
        let file = opening.await.map_err(|error| failed(error.to_string()))?;
        let locking = async {
            loop {
                match file.try_lock() {
                    Err(TryLockError::WouldBlock) => sleep(LOCK_POLL).await,
                    result => return result.map_err(|error| error.to_string()),
                }
            }
        };
        let locked = timeout(LOCK_TIMEOUT, locking).await;
        locked
            .unwrap_or_else(|_| Err("another command holds it".into()))
            .map_err(failed)?;
        Ok(file)
    }

    async fn read(self: &Arc<Self>) -> Result<Saved, String> {
        let own = self.clone();
        let (path, command) = (self.path.display(), &self.command);
        let bytes = blocking(move || std::fs::read(&own.path)).await;
        let bytes = bytes.map_err(|error| match error.kind() {
            ErrorKind::NotFound => format!("this profile is not logged in; run '{command}'"),
            _ => format!("cannot read {path}: {error}"),
        })?;
        // The errors of the parser can quote a token.
        serde_json::from_slice(&bytes).map_err(|_| format!("{path} is damaged; run '{command}'"))
    }

    async fn write(&self, saved: &Saved) -> Result<(), String> {
        let (path, text) = (
            self.path.clone(),
            serde_json::to_string(saved).expect("it is plain data"),
        );
        let written = blocking(move || replace_file(&path, &text, PRIVATE)).await;
        written.map_err(|error| format!("cannot write {}: {error}", self.path.display()))
    }
}
