//! Logins of HTTP clients, with the accounts, delays and metrics of SASL.

use super::authentication::{close_after_delay, count, mechanisms, refuse, surroundings};
use super::session::Session;
use klamm_base::metrics::authentication::Outcome;
use klamm_network::security::sasl::sign_on::messages::{self, Refusal, Step};
use klamm_network::security::sasl::{Authentication, Failure, Identity, Mechanism};

/// The mechanism of a password, in the audit log.
pub const BASIC: &str = "HTTP Basic";

/// The content of the header `Authorization`.
pub enum Proof<'a> {
    Password { user: &'a str, password: &'a str },
    Token(&'a str),
}

impl Session {
    /// The mechanisms of this connection's listener.
    pub fn mechanisms(&self) -> Vec<Mechanism> {
        let names = mechanisms(self);
        let names = names.iter();
        names.filter_map(|it| Mechanism::from_name(it)).collect()
    }

    /// The user and the password in `USER:PASSWORD`. Both may contain colons, so the longest name of a user counts.
    pub fn split_basic<'a>(&self, pair: &'a str) -> Option<(&'a str, &'a str)> {
        const COLONS_MAX: usize = 8;
        let split_at = |(colon, _): (usize, &str)| (&pair[..colon], &pair[colon + 1..]);
        let mut splits = pair.match_indices(':').take(COLONS_MAX).map(split_at);
        let first = splits.next()?;
        let exists = |(user, _): &(&str, &str)| {
            Authentication::existing_user(user, &surroundings(self)).is_some()
        };
        Some(splits.filter(exists).last().unwrap_or(first))
    }

    /// Runs a step of a single sign-on. A refusal counts as a failed login, and is delayed.
    pub async fn sign_on(&self, step: &Step) -> Result<messages::Outcome, Refusal> {
        let (broker, at) = (&self.broker, surroundings(self));
        let outcome = broker.sign_on.run(step, &broker.authentication, &at).await;
        if let Err(Refusal::Rejected(reason) | Refusal::Unavailable(reason))
        | Ok(messages::Outcome::Deferred { reason, .. }) = &outcome
        {
            refuse(self, "OpenID Connect", &format!("single sign-on: {reason}")).await;
        }
        outcome
    }

    /// Checks a proof. The session stays as it is, because each request has a proof of its own. An error
    /// is the reason for the client, and is delayed.
    pub async fn verify(&self, proof: Proof<'_>) -> Result<Identity, String> {
        let (at, enabled) = (surroundings(self), self.mechanisms());
        let authentication = &self.broker.authentication;
        let (scheme, named) = match proof {
            Proof::Password { user, .. } => (BASIC, Authentication::existing_user(user, &at)),
            Proof::Token(_) => ("HTTP Bearer", None),
        };
        let verified = match proof {
            Proof::Password { user, password } => {
                authentication.password(user, password, &enabled, &at).await
            }
            Proof::Token(token) if enabled.contains(&Mechanism::OauthBearer) => {
                authentication.token(token, &at).await
            }
            Proof::Token(_) => Err(Failure::told("this listener accepts no tokens")),
        };
        match verified {
            Ok(identity) => {
                count(self, Outcome::Successful);
                self.audit_login(scheme, &identity);
                Ok(identity)
            }
            Err(failure) => {
                self.audit_failed_login(
                    scheme,
                    named.as_ref(),
                    &failure.reason(Mechanism::Plain, false),
                );
                let message = failure.message(Mechanism::Plain, false);
                close_after_delay(self, &message).await;
                Err(message)
            }
        }
    }
}
