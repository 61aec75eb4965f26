//! Obtains tokens from an identity provider, for the console (code flow with PKCE, RFC 7636) and for `klamm login`
//! (device flow, RFC 8628). Decision 0075 has the reasons.
//!
//! Invariants:
//! - each step has all that it needs, so any node can run it
//! - a client gets an ID token only if this node accepts it for a login

mod answers;
pub mod messages;
mod parameters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use hyper::StatusCode;
use jsonwebtoken::dangerous::insecure_decode_claims;
use parking_lot::Mutex;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use uuid::Uuid;

use self::messages::Refusal::{self, Rejected, Unavailable};
use self::messages::{Outcome, Step, Tokens};
use self::parameters::Parameters;
use super::authentication::{Authentication, Surroundings};
use super::discovery::Endpoints;
use super::download::{Origin, error_code, post_form, query_of, url_encoded};
use klamm_base::base64;
use klamm_base::config::sign_on::{CLIENT_ID, OidcClient, REDIRECT_URL, SignOnConfig};
use klamm_base::time::Mono;
use klamm_base::urls::{Url, web_url};

/// Longest time for a step.
pub const TIMEOUT: Duration = Duration::from_secs(15);
/// Callers have no login, so they must not be able to flood the provider through a node.
const STEPS_AT_ONCE: usize = 16;
const DISCOVERY_LIFETIME: Duration = Duration::from_secs(300);

pub struct SignOn {
    turns: Semaphore,
    /// One for each issuer of the listeners.
    providers: Mutex<Vec<Arc<Provider>>>,
}

struct Provider {
    origin: Origin,
    endpoints: Endpoints,
    discovered: Mono,
    knows_redirect_url: AtomicBool,
}

impl Default for SignOn {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(STEPS_AT_ONCE),
            providers: Mutex::default(),
        }
    }
}

impl SignOn {
    pub async fn run(
        &self,
        step: &Step,
        authentication: &Authentication,
        at: &Surroundings,
    ) -> Result<Outcome, Refusal> {
        let not_offered = || {
            Unavailable(format!(
                "this listener has no single sign-on; {CLIENT_ID} turns it on"
            ))
        };
        let config = at.config.sign_on(&at.listener).ok_or_else(not_offered)?;
        let running = async {
            let _turn = self.turns.acquire().await;
            let provider = self
                .provider(&config, at.clock.mono())
                .await
                .map_err(Unavailable)?;
            let flow = Flow {
                provider: &provider,
                config,
                client: if step.is_device() {
                    config.device
                } else {
                    config.console
                },
                step,
                authentication,
                at,
            };
            flow.run().await
        };
        let late = |_| {
            Unavailable(format!(
                "the provider {} did not answer within {} s",
                config.issuer,
                TIMEOUT.as_secs()
            ))
        };
        timeout(TIMEOUT, running).await.map_err(late)?
    }

    async fn provider(
        &self,
        config: &SignOnConfig<'_>,
        now: Mono,
    ) -> Result<Arc<Provider>, String> {
        let origin = Origin::of_issuer(config.issuer, config.tokens)?;
        let is_current = |it: &&Arc<Provider>| {
            it.origin == origin && now.since(it.discovered) < DISCOVERY_LIFETIME
        };
        if let Some(known) = self.providers.lock().iter().find(is_current) {
            return Ok(known.clone());
        }
        let provider = Arc::new(Provider {
            endpoints: origin.discover().await?,
            origin,
            discovered: now,
            knows_redirect_url: AtomicBool::new(false),
        });
        let mut providers = self.providers.lock();
        providers.retain(|it| {
            it.origin != provider.origin && now.since(it.discovered) < DISCOVERY_LIFETIME
        });
        providers.push(provider.clone());
        Ok(provider)
    }
}

/// One step with one provider.
struct Flow<'a> {
    provider: &'a Provider,
    config: SignOnConfig<'a>,
    client: OidcClient<'a>,
    step: &'a Step,
    authentication: &'a Authentication,
    at: &'a Surroundings,
}

impl Flow<'_> {
    async fn run(&self) -> Result<Outcome, Refusal> {
        match self.step {
            Step::StartBrowser => self.start_browser().await,
            Step::StartDevice => self.start_device().await,
            Step::Redeem {
                code,
                verifier,
                nonce,
            } => {
                let form = [
                    ("grant_type", "authorization_code"),
                    ("code", code),
                    ("code_verifier", verifier),
                    ("redirect_uri", self.redirect_url()?),
                ];
                self.tokens(&form, Some(nonce)).await
            }
            Step::Poll {
                device_code,
                verifier,
            } => {
                let form = [
                    ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
                    ("device_code", device_code),
                    ("code_verifier", verifier),
                ];
                self.tokens(&form, None).await
            }
            Step::LogOut { refresh_token, .. } => self.log_out(refresh_token).await,
            Step::Renew { refresh_token, .. } => {
                let form = [
                    ("grant_type", "refresh_token"),
                    ("refresh_token", refresh_token),
                ];
                self.tokens(&form, None).await
            }
        }
    }

    fn redirect_url(&self) -> Result<&str, Refusal> {
        let missing = || Unavailable(format!("{REDIRECT_URL} is not set"));
        self.config.redirect_url.ok_or_else(missing)
    }

    fn parameters(&self) -> Parameters<'_> {
        let lacks_offline_scope = self.provider.endpoints.lacks_offline_scope;
        Parameters::new(
            self.config.scopes,
            self.config.parameters,
            lacks_offline_scope,
        )
    }

    async fn start_browser(&self) -> Result<Outcome, Refusal> {
        let [state, nonce, verifier] = [(); 3].map(|()| random_text());
        let (parameters, challenge) = (self.parameters(), challenge(&verifier));
        let mut query = parameters.of_browser();
        query.extend([
            ("response_type", "code"),
            ("client_id", self.client.id),
            ("redirect_uri", self.redirect_url()?),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        let endpoint = &self.provider.endpoints.authorization;
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        let url_with = |query: &[(&str, &str)]| format!("{endpoint}{separator}{}", query_of(query));
        let url = url_with(&query);
        query.retain(|(name, _)| *name != "prompt");
        query.push(("prompt", "none"));
        self.check_redirect_url(&url_with(&query)).await?;
        Ok(Outcome::Browser {
            url,
            state,
            nonce,
            verifier,
        })
    }

    /// A provider never sends a browser back to an unknown address, so the console could not explain that error.
    async fn check_redirect_url(&self, probe: &str) -> Result<(), Refusal> {
        if self.provider.knows_redirect_url.load(Relaxed) {
            return Ok(());
        }
        let probe = endpoint_of(probe)?;
        // The browser may reach an endpoint that this node does not.
        let answer = timeout(TIMEOUT / 5, self.provider.origin.get(&probe)).await;
        if matches!(answer, Ok(Ok(response)) if response.status() == StatusCode::BAD_REQUEST) {
            return Err(Unavailable(format!(
                "the provider does not know the client {:?} with the redirect address {}; register it there, or correct {CLIENT_ID} and {REDIRECT_URL}",
                self.client.id,
                self.redirect_url()?
            )));
        }
        self.provider.knows_redirect_url.store(true, Relaxed);
        Ok(())
    }

    async fn start_device(&self) -> Result<Outcome, Refusal> {
        let missing =
            || Unavailable("the provider has no device flow, which klamm login needs".into());
        let endpoint = self
            .provider
            .endpoints
            .device
            .as_ref()
            .ok_or_else(missing)?;
        // Keycloak requires PKCE in this flow, too, if the client has it. Other providers ignore it.
        let verifier = random_text();
        let (parameters, challenge) = (self.parameters(), challenge(&verifier));
        let mut form = parameters.of_device();
        form.extend([
            ("code_challenge", &*challenge),
            ("code_challenge_method", "S256"),
        ]);
        let (status, answer) = self.post(endpoint, &form).await?;
        if !status.is_success() {
            return Err(answers::refusal(self.step, self.client, status, &answer));
        }
        answers::device(&answer, verifier).map(Outcome::Device)
    }

    async fn log_out(&self, refresh_token: &str) -> Result<Outcome, Refusal> {
        let Some(endpoint) = &self.provider.endpoints.revocation else {
            return Ok(Outcome::LoggedOut { is_revoked: false });
        };
        let form = [
            ("token", refresh_token),
            ("token_type_hint", "refresh_token"),
        ];
        let (status, answer) = self.post(endpoint, &form).await?;
        // Google answers so for a token that has already ended.
        if !status.is_success() && error_code(&answer) != Some("invalid_token") {
            return Err(answers::refusal(self.step, self.client, status, &answer));
        }
        Ok(Outcome::LoggedOut { is_revoked: true })
    }

    async fn tokens(&self, form: &[(&str, &str)], nonce: Option<&str>) -> Result<Outcome, Refusal> {
        let (status, answer) = self.post(&self.provider.endpoints.token, form).await?;
        match (self.step, error_code(&answer)) {
            (Step::Poll { .. }, Some("authorization_pending")) => {
                return Ok(Outcome::Pending { is_too_fast: false });
            }
            (Step::Poll { .. }, Some("slow_down")) => {
                return Ok(Outcome::Pending { is_too_fast: true });
            }
            (_, None) if status.is_success() => {}
            _ => return Err(answers::refusal(self.step, self.client, status, &answer)),
        }
        let id_token = answer["id_token"].as_str();
        let id_token =
            id_token.ok_or_else(|| Rejected("the provider has sent no ID token".into()))?;
        let is_renewal = matches!(self.step, Step::Renew { .. });
        // Without a new refresh token, the old one stays valid (RFC 6749, section 6).
        let refresh_token = match (answer["refresh_token"].as_str(), self.step) {
            (None, Step::Renew { refresh_token, .. }) => Some(refresh_token.clone()),
            (new, _) => new.map(str::to_owned),
        };
        match (self.check(id_token, nonce).await, refresh_token) {
            (Ok(lifetime_ms), refresh_token) => Ok(Outcome::LoggedIn(Tokens {
                id_token: id_token.to_owned(),
                refresh_token,
                lifetime_ms,
            })),
            (Err(reason), Some(refresh_token)) if is_renewal => Ok(Outcome::Deferred {
                refresh_token,
                reason,
            }),
            // The code is spent, so the same step cannot succeed later.
            (Err(reason), _) => Err(Rejected(reason)),
        }
    }

    /// Returns the lifetime of the token in milliseconds.
    async fn check(&self, id_token: &str, nonce: Option<&str>) -> Result<i64, String> {
        let invalid = |why: &str| format!("this node rejects the provider's token: {why}");
        let claims: Value =
            insecure_decode_claims(id_token).map_err(|_| invalid("it is not a signed JWT"))?;
        let lifetime_ms = answers::check_id_token(
            &claims,
            nonce,
            (&self.config, self.client),
            self.at.clock.wall_ms(),
        )?;
        let verified = self.authentication.check_token(id_token, self.at).await;
        verified.map(|_| lifetime_ms).map_err(|why| invalid(&why))
    }

    async fn post(&self, url: &str, form: &[(&str, &str)]) -> Result<(StatusCode, Value), Refusal> {
        let (status, answer) = self.post_with(self.client.secret, url, form).await?;
        // For Entra ID, one client is confidential in the browser, and public in the device flow.
        if self.step.is_device()
            && self.client.secret.is_some()
            && error_code(&answer) == Some("invalid_client")
        {
            return self.post_with(None, url, form).await;
        }
        Ok((status, answer))
    }

    /// Adds the id of the client, and this secret.
    async fn post_with(
        &self,
        secret: Option<&str>,
        url: &str,
        form: &[(&str, &str)],
    ) -> Result<(StatusCode, Value), Refusal> {
        let (endpoints, id) = (&self.provider.endpoints, self.client.id);
        // Some device endpoints read only the form. Other endpoints may insist on the header, which is the default.
        let prefers_form = matches!(self.step, Step::StartDevice);
        let is_in_form =
            endpoints.takes_secret_in_form && (prefers_form || !endpoints.takes_secret_in_header);
        let (mut form, mut login) = (form.to_vec(), None);
        match secret {
            Some(secret) if is_in_form => form.push(("client_secret", secret)),
            Some(secret) => login = Some(format!("{}:{}", url_encoded(id), url_encoded(secret))),
            None => {}
        }
        // Some token endpoints reject an id in both places.
        if login.is_none() || prefers_form {
            form.push(("client_id", id));
        }
        let url = endpoint_of(url)?;
        let tls = self
            .provider
            .origin
            .tls_for(&url)
            .await
            .map_err(Unavailable)?;
        let answer = post_form(&url, tls.as_ref(), login.as_deref(), &form).await;
        answer.map_err(|why| Unavailable(format!("the provider does not answer: {why}")))
    }
}

fn endpoint_of(url: &str) -> Result<Url, Refusal> {
    web_url(url).map_err(|_| Unavailable("the provider has an endpoint with an invalid URL".into()))
}

/// 64 hexadecimal digits with 244 random bits.
fn random_text() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

fn challenge(verifier: &str) -> String {
    let encoded = base64::encode(&Sha256::digest(verifier));
    encoded
        .trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_")
}

#[cfg(test)]
mod tests {
    #[test]
    fn challenge_is_that_of_rfc_7636() {
        let verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
        assert_eq!(
            super::challenge(verifier),
            "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
        );
    }
}
