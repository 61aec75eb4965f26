//! Authenticates the clients of listeners with SASL.
//!
//! Clients send ApiVersions, then SaslHandshake with the name of a mechanism, then its messages in
//! SaslAuthenticate. After version 0 of SaslHandshake, the messages are frames without a header.
//! Before all this, nothing else is decoded. After a failure, the connection is closed.

use std::time::{Duration, Instant};

use tracing::info;

use super::login::Attempt;
use super::session::Session;
use crate::doctor::causes::access::failed_login;
use klamm_base::ids::TimestampMs;
use klamm_base::metrics::authentication::Outcome;
use klamm_network::security::sasl::{
    Authentication, Exchange, Failure, Identity, Mechanism, Standing, Step, Surroundings,
};

/// The broker's answer to a message of SASL.
pub struct SaslResponse {
    pub message: Vec<u8>,
    /// Time until the client must authenticate itself again; 0 if it need not, or is not
    /// authenticated yet.
    pub lifetime_ms: i64,
}

/// The mechanisms that clients of the session's listener may use, as configured.
pub fn mechanisms(session: &Session) -> Vec<String> {
    let config = session.broker.config();
    let listener = config.listener(&session.listener);
    listener.map_or_else(Vec::new, |one| one.sasl.sasl_enabled_mechanisms.clone())
}

pub fn surroundings(session: &Session) -> Surroundings {
    let broker = &session.broker;
    Surroundings {
        image: broker.metadata.image().clone(),
        config: broker.config().clone(),
        listener: session.listener.clone(),
        clock: broker.clock.clone(),
    }
}

/// Continues an authentication with the next message of the client. An error is the reason for the
/// client; the connection is closed after it was sent.
pub async fn advance(
    session: &Session,
    mut attempt: Attempt,
    message: &[u8],
) -> Result<SaslResponse, String> {
    let broker = &session.broker;
    let at = surroundings(session);
    let mechanism = attempt.mechanism;
    let named = session
        .audit_log()
        .and_then(|_| Authentication::named_user(&attempt.exchange, message, &at));
    let is_recorded = matches!(attempt.exchange, Exchange::TokenRejected);
    let step = match attempt.conflict {
        Some(previous) => Err(Failure::Told(format!(
            "SASL mechanism '{}' requested by client is not supported for re-authentication of mechanism '{}'",
            mechanism.name(),
            previous.name()
        ))),
        None => {
            let exchange = std::mem::replace(&mut attempt.exchange, Exchange::New(mechanism));
            broker.authentication.step(exchange, message, &at).await
        }
    };
    let is_again = session.is_authenticated();
    let failure = match step {
        Ok(Step::Continue(exchange, message)) => {
            return Ok(resume(session, attempt, exchange, message));
        }
        Ok(Step::Rejecting(failure, message)) => {
            // Now, because many clients close the connection instead of acknowledging this.
            session.audit_failed_login(
                mechanism.name(),
                None,
                &failure.reason(mechanism, is_again),
            );
            return Ok(resume(session, attempt, Exchange::TokenRejected, message));
        }
        Ok(Step::Done(identity, message)) => {
            let limit_ms = at.rules(mechanism).connections_max_reauth_ms;
            let lifetime_ms = lifetime_ms(limit_ms, identity.expires_ms, at.clock.wall_ms());
            match session.authenticate(&identity) {
                Ok(()) => {
                    let lifetime = lifetime_ms.map(|ms| Duration::from_millis(ms as u64));
                    let expires = lifetime.and_then(|life| Instant::now().checked_add(life));
                    session.login.complete(&attempt, expires);
                    session.audit_login(mechanism.name(), &identity);
                    count(
                        session,
                        if is_again {
                            Outcome::SuccessfulAgain
                        } else {
                            Outcome::Successful
                        },
                    );
                    return Ok(SaslResponse {
                        message,
                        lifetime_ms: lifetime_ms.unwrap_or(0),
                    });
                }
                Err(failure) => failure,
            }
        }
        Err(failure) => failure,
    };
    if !is_recorded {
        session.audit_failed_login(
            mechanism.name(),
            named.as_ref(),
            &failure.reason(mechanism, is_again),
        );
    }
    let message = failure.message(mechanism, is_again);
    close_after_delay(session, &message).await;
    Err(message)
}

fn resume(
    session: &Session,
    mut attempt: Attempt,
    exchange: Exchange,
    message: Vec<u8>,
) -> SaslResponse {
    attempt.exchange = exchange;
    session.login.resume(attempt);
    SaslResponse {
        message,
        lifetime_ms: 0,
    }
}

/// Time until a session expires; `None` if it does not.
fn lifetime_ms(
    limit_ms: i64,
    token_expires_ms: Option<TimestampMs>,
    now_ms: TimestampMs,
) -> Option<i64> {
    let of_token = token_expires_ms.map(|end| end.saturating_sub(now_ms));
    let limit = (limit_ms > 0).then_some(limit_ms);
    // 0 would tell the client that there is no end.
    of_token.into_iter().chain(limit).min().map(|ms| ms.max(1))
}

/// Records a failed login of an unknown user, and [closes the connection](close_after_delay).
pub async fn refuse(session: &Session, mechanism: &'static str, reason: &str) {
    session.audit_failed_login(mechanism, None, reason);
    close_after_delay(session, reason).await;
}

/// Closes the connection after the response to the current request. Returns when it may be sent.
pub(super) async fn close_after_delay(session: &Session, reason: &str) {
    session.login.refuse();
    let is_again = session.is_authenticated();
    count(
        session,
        if is_again {
            Outcome::FailedAgain
        } else {
            Outcome::Failed
        },
    );
    info!(peer = %session.peer, listener = %session.listener, reason, "authentication failed");
    session.report(failed_login(reason, &mechanisms(session)));
    let broker = &session.broker;
    let delay = {
        let config = broker.config();
        let sasl = config
            .listener(&session.listener)
            .map_or(&config.sasl, |one| &one.sasl);
        Duration::from_millis(sasl.connection_failed_authentication_delay_ms.max(0) as u64)
    };
    let now = broker.clock.mono();
    let delay = broker
        .authentication
        .delay_failure(session.peer.ip(), delay, now);
    tokio::time::sleep(delay).await;
}

pub(super) fn count(session: &Session, outcome: Outcome) {
    let metrics = &session.broker.metrics.authentication;
    metrics.count(&session.listener, outcome);
}

impl Session {
    /// Whether the client has logged in with a token whose groups count, even if this one names none.
    pub(super) fn may_have_groups(&self) -> bool {
        let config = self.broker.config();
        let oauth = config.listener(&self.listener).and_then(|it| it.oauth());
        self.login.mechanism() == Some(Mechanism::OauthBearer)
            && oauth.is_some_and(|it| it.groups_claim().is_some())
    }

    /// Stores who the client is. A later authentication must lead to the same principal.
    fn authenticate(&self, identity: &Identity) -> Result<(), Failure> {
        if self.is_authenticated() && *self.principal() != identity.principal {
            return Err(Failure::Told(format!(
                "Cannot change principals during re-authentication from User.{}: User.{}",
                self.principal().name(),
                identity.principal.name()
            )));
        }
        self.set_login(identity.groups.clone(), identity.source.clone());
        self.authenticated_as(identity.principal.clone());
        // The user may have been deleted, or got a new password, since the first message.
        if self.standing() != Standing::Valid {
            return Err(Failure::Credentials);
        }
        Ok(())
    }
}

/// The mechanism with this name, if clients of the session's listener may use it.
pub fn enabled(session: &Session, name: &str) -> Option<Mechanism> {
    let is_enabled = mechanisms(session).iter().any(|one| one == name);
    Mechanism::from_name(name).filter(|_| is_enabled)
}

#[cfg(test)]
mod tests {
    use super::lifetime_ms;

    #[test]
    fn sessions_end_with_the_token_or_after_the_configured_time() {
        assert_eq!(lifetime_ms(0, None, 1000), None);
        assert_eq!(lifetime_ms(500, None, 1000), Some(500));
        assert_eq!(lifetime_ms(0, Some(1200), 1000), Some(200));
        assert_eq!(lifetime_ms(500, Some(1200), 1000), Some(200));
        assert_eq!(lifetime_ms(100, Some(1200), 1000), Some(100));
        assert_eq!(lifetime_ms(0, Some(900), 1000), Some(1));
    }
}
