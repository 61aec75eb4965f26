//! Logins of HTTP clients, with the accounts, delays and metrics of SASL.

use super::authentication::{count, mechanisms, refuse, surroundings};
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

    /// Runs a step of a single sign-on. A refusal counts as a failed login, and is delayed.
    pub async fn sign_on(&self, step: &Step) -> Result<messages::Outcome, Refusal> {
        let (broker, at) = (&self.broker, surroundings(self));
        let outcome = broker.sign_on.run(step, &broker.authentication, &at).await;
        if let Err(Refusal::Rejected(reason) | Refusal::Unavailable(reason))
        | Ok(messages::Outcome::Deferred { reason, .. }) = &outcome
        {
            refuse(
                self,
                "OpenID Connect",
                None,
                &format!("single sign-on: {reason}"),
            )
            .await;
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
                self.audit_login(scheme, &identity.principal);
                Ok(identity)
            }
            Err(failure) => {
                let reason = failure.message(Mechanism::Plain, false);
                refuse(self, scheme, named.as_ref(), &reason).await;
                Err(reason)
            }
        }
    }
}
