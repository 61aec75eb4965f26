//! Runs the exchanges of all clients, and holds what they share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tracing::info;
use uuid::Uuid;

use super::accounts::{self, PasswordCheck};
use super::bearer::{BearerMessage, INVALID_TOKEN};
use super::download::Origin;
use super::exchange::{Exchange, Identity, Step};
use super::failure::Failure;
use super::failures::Failures;
use super::jwt::{Claims, InvalidToken};
use super::key_source::{KeySource, Pace};
use super::mechanism::Mechanism;
use super::plain::PlainMessage;
use super::scram::{Challenge, ClientFirst};
use super::source::Source;
use super::{delegation, jwt};
use crate::security::{Groups, Principal};
use klamm_base::config::BrokerConfig;
use klamm_base::config::def::sasl::{SaslConfig, USER_PREFIX, jaas};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::ScramMechanism;
use klamm_base::tasks::blocking;
use klamm_base::time::{Clock, Mono};

pub struct Authentication {
    failures: Mutex<Failures>,
    /// By listener.
    key_sources: Mutex<HashMap<Arc<str>, Arc<KeySource>>>,
    /// Salting a password takes milliseconds of a core. Clients must not occupy all of them.
    salting: Arc<Semaphore>,
}

/// What a login depends on beside the messages.
pub struct Surroundings {
    pub image: Arc<MetadataImage>,
    pub config: Arc<BrokerConfig>,
    pub listener: Arc<str>,
    pub clock: Clock,
}

impl Surroundings {
    /// The keys of SASL for a mechanism.
    pub fn rules(&self, mechanism: Mechanism) -> &SaslConfig {
        match self.config.listener(&self.listener) {
            Some(listener) => listener.sasl_of(mechanism.name()),
            None => &self.config.sasl,
        }
    }
}

impl Default for Authentication {
    fn default() -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self {
            failures: Mutex::default(),
            key_sources: Mutex::default(),
            salting: Arc::new(Semaphore::new(cores.div_ceil(2))),
        }
    }
}

impl Authentication {
    /// Continues a login with the next message of the client.
    pub fn step<'a>(
        &'a self,
        exchange: Exchange,
        message: &'a [u8],
        at: &'a Surroundings,
    ) -> BoxFuture<'a, Result<Step, Failure>> {
        Box::pin(async move {
            match exchange {
                Exchange::New(Mechanism::Plain) => self.plain(message, at).await,
                Exchange::New(Mechanism::Scram(hash)) => self.scram(hash, message, at).await,
                Exchange::New(Mechanism::OauthBearer) => self.bearer(message, at).await,
                Exchange::Scram(challenge) => {
                    let end = challenge.answer(message)?;
                    let ClientFirst { user, is_token, .. } = &challenge.first;
                    let identity = match is_token {
                        true => Self::owner_of_token(user, at)?,
                        false => Identity::of(user, challenge.source()),
                    };
                    Ok(Step::Done(identity, end))
                }
                Exchange::TokenRejected => Err(Failure::Told(INVALID_TOKEN.into())),
            }
        })
    }

    /// A delegation token has no groups, so it must not escape the deny ACLs of its owner's groups.
    fn owner_of_token(id: &str, at: &Surroundings) -> Result<Identity, Failure> {
        let mut identity = delegation::owner(at.image.access(), id, at.clock.wall_ms())?;
        let owner = identity.principal.name();
        let mut listeners = at
            .config
            .listener_security
            .values()
            .filter_map(|it| it.oauth());
        if listeners.any(|it| it.may_have_groups(owner)) && Self::existing_user(owner, at).is_none()
        {
            identity.groups = Groups::unknown();
        }
        Ok(identity)
    }

    /// The user as whom the next message tries to log in, if it has a password.
    pub fn named_user(exchange: &Exchange, message: &[u8], at: &Surroundings) -> Option<Principal> {
        match exchange {
            Exchange::New(Mechanism::Plain) => {
                Self::existing_user(PlainMessage::parse(message).ok()?.user, at)
            }
            Exchange::Scram(challenge) if !challenge.first.is_token => {
                Self::existing_user(&challenge.first.user, at)
            }
            _ => None,
        }
    }

    pub fn existing_user(user: &str, at: &Surroundings) -> Option<Principal> {
        let entries = at.rules(Mechanism::Plain).sasl_jaas_config.as_ref();
        let exists = at.image.access().has_user(user)
            || entries.is_some_and(|it| jaas::password_of(it.reveal(), user).is_some());
        exists.then(|| Principal::user(user))
    }

    /// Records a failed login. Returns how long its response must wait.
    pub fn delay_failure(&self, address: IpAddr, delay: Duration, now: Mono) -> Duration {
        self.failures.lock().add(address, delay, now)
    }

    /// Checks a password that arrives readable. Only accounts of the `enabled` mechanisms count.
    pub async fn password(
        &self,
        user: &str,
        password: &str,
        enabled: &[Mechanism],
        at: &Surroundings,
    ) -> Result<Identity, Failure> {
        let access = at.image.access();
        let has_account = |mechanism: &Mechanism| match mechanism {
            Mechanism::Plain => true,
            Mechanism::Scram(hash) => access.credential(user, *hash).is_some(),
            Mechanism::OauthBearer => false,
        };
        let entries = at.rules(Mechanism::Plain).sasl_jaas_config.as_ref();
        let configured = entries
            .filter(|_| enabled.contains(&Mechanism::Plain))
            .and_then(|entries| jaas::password_of(entries.reveal(), user));
        let check = PasswordCheck::new(access, user, password, configured);
        match self.salt(move || check.run()).await? {
            Some(source) if enabled.iter().any(has_account) => Ok(Identity::of(user, source)),
            _ => Err(Failure::Credentials),
        }
    }

    /// Checks a token of OAuth. The log says why it is rejected.
    pub async fn token(&self, token: &str, at: &Surroundings) -> Result<Identity, Failure> {
        match self.check_token(token, at).await {
            Ok(Claims {
                user,
                subject,
                groups,
                expires_ms,
            }) => Ok(Identity {
                groups,
                expires_ms: Some(expires_ms),
                ..Identity::of(&user, Source::Token(subject))
            }),
            Err(reason) => {
                info!(reason, "rejected a token of OAUTHBEARER");
                Err(Failure::Token(reason))
            }
        }
    }

    async fn plain(&self, message: &[u8], at: &Surroundings) -> Result<Step, Failure> {
        let PlainMessage { user, password } = PlainMessage::parse(message)?;
        let identity = self.password(user, password, &[Mechanism::Plain], at);
        Ok(Step::Done(identity.await?, Vec::new()))
    }

    async fn scram(
        &self,
        hash: ScramMechanism,
        message: &[u8],
        at: &Surroundings,
    ) -> Result<Step, Failure> {
        let first = ClientFirst::parse(message)?;
        let credential = if first.is_token {
            let key = &at.config.sasl.delegation_token_secret_key;
            let Some(key) = key.clone() else {
                return Err(Failure::told("this broker has no delegation tokens"));
            };
            let id = first.user.clone();
            let salted = self.salt(move || delegation::credential_of(key.reveal(), &id, hash));
            Arc::new(salted.await?)
        } else {
            accounts::credential_of(at.image.access(), &first.user, hash)
        };
        let nonce = Uuid::new_v4().simple().to_string();
        let (challenge, answer) = Challenge::new(hash, credential, first, &nonce);
        Ok(Step::Continue(Exchange::Scram(Box::new(challenge)), answer))
    }

    async fn bearer(&self, message: &[u8], at: &Surroundings) -> Result<Step, Failure> {
        let BearerMessage { token, wanted } = BearerMessage::parse(message)?;
        let identity = match self.token(token, at).await {
            Ok(identity) => identity,
            Err(failure) => return Ok(Step::Rejecting(failure, INVALID_TOKEN.into())),
        };
        let prefix = at.rules(Mechanism::OauthBearer).user_prefix();
        let in_token = identity.principal.name().strip_prefix(prefix);
        if wanted.is_some() && wanted != in_token {
            return Err(Failure::told(
                "Client requested an authorization id that is different from the token's principal name",
            ));
        }
        Ok(Step::Done(identity, Vec::new()))
    }

    pub(super) async fn check_token(
        &self,
        token: &str,
        at: &Surroundings,
    ) -> Result<jwt::Claims, String> {
        let rules = at.rules(Mechanism::OauthBearer);
        let origin = match at.config.sign_on(&at.listener) {
            Some(sign_on) if rules.sasl_oauthbearer_jwks_endpoint_url.is_none() => {
                Origin::of_issuer(sign_on.issuer, rules)?
            }
            _ => Origin::of(rules)?,
        };
        let source = {
            let mut sources = self.key_sources.lock();
            let existing = sources.get(&at.listener);
            let source = match existing.filter(|source| source.origin == origin) {
                Some(source) => source.clone(),
                None => KeySource::start(origin, Pace::of(rules), at.clock.clone()),
            };
            sources.insert(at.listener.clone(), source.clone());
            source
        };
        let mut has_unknown_key = false;
        loop {
            let keys = source.keys(has_unknown_key).await?;
            match keys.check(token, rules, at.clock.wall_ms()) {
                // A user may have got its password before the prefix was set.
                Ok(Claims { user, .. })
                    if !rules.user_prefix().is_empty()
                        && Self::existing_user(&user, at).is_some() =>
                {
                    return Err(format!(
                        "its user {user} is also a user with a password; delete that one, or change {USER_PREFIX}"
                    ));
                }
                Ok(claims) => return Ok(claims),
                Err(InvalidToken::Because(reason)) => return Err(reason),
                Err(InvalidToken::UnknownKey) if has_unknown_key => {
                    return Err("it is signed with a key that is not in the key set".into());
                }
                Err(InvalidToken::UnknownKey) => has_unknown_key = true,
            }
        }
    }

    /// Runs work that takes milliseconds, outside of the threads that serve connections.
    async fn salt<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let stopped = || Failure::told("the broker is stopping");
        let permit = self.salting.clone().acquire_owned().await;
        let permit = permit.map_err(|_| stopped())?;
        let salting = blocking(move || {
            let _permit = permit;
            work()
        });
        Ok(salting.await)
    }
}
