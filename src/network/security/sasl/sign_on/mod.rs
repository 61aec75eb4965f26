//! Obtains tokens from an identity provider, for the console (code flow with PKCE, RFC 7636) and for `klamm login`
//! (device flow, RFC 8628). Decision 0075 has the reasons.
//!
//! Invariants:
//! - each step has all that it needs, so any node can run it
//! - a client gets an ID token only if this node accepts it for a login

mod answers;
pub mod messages;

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
use super::authentication::{Authentication, Surroundings};
use super::discovery::Endpoints;
use super::download::{Origin, error_code, post_form, query_of, url_encoded};
use klamm_base::base64;
use klamm_base::config::sign_on::{CLIENT_ID, REDIRECT_URL, SignOnConfig};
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
            Step::Renew { refresh_token } => {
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

    fn scope(&self) -> String {
        let others = self
            .config
            .scopes
            .iter()
            .map(String::as_str)
            .filter(|it| *it != "openid");
        Vec::from_iter(["openid"].into_iter().chain(others)).join(" ")
    }

    async fn start_browser(&self) -> Result<Outcome, Refusal> {
        let [state, nonce, verifier] = [(); 3].map(|()| random_text());
        let query = query_of(&[
            ("response_type", "code"),
            ("client_id", self.config.client_id),
            ("redirect_uri", self.redirect_url()?),
            ("scope", &self.scope()),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge(&verifier)),
            ("code_challenge_method", "S256"),
        ]);
        let endpoint = &self.provider.endpoints.authorization;
        let url = format!(
            "{endpoint}{}{query}",
            if endpoint.contains('?') { '&' } else { '?' }
        );
        self.check_redirect_url(&url).await?;
        Ok(Outcome::Browser {
            url,
            state,
            nonce,
            verifier,
        })
    }

    /// A provider never sends a browser back to an unknown address, so the console could not explain that error.
    async fn check_redirect_url(&self, url: &str) -> Result<(), Refusal> {
        if self.provider.knows_redirect_url.load(Relaxed) {
            return Ok(());
        }
        let probe = endpoint_of(&format!("{url}&prompt=none"))?;
        // The browser may reach an endpoint that this node does not.
        let answer = timeout(TIMEOUT / 5, self.provider.origin.get(&probe)).await;
        if matches!(answer, Ok(Ok(response)) if response.status() == StatusCode::BAD_REQUEST) {
            return Err(Unavailable(format!(
                "the provider does not know the client {:?} with the redirect address {}; register it there, or correct {CLIENT_ID} and {REDIRECT_URL}",
                self.config.client_id,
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
        let form = [
            ("scope", &*self.scope()),
            ("code_challenge", &challenge(&verifier)),
            ("code_challenge_method", "S256"),
        ];
        let (status, answer) = self.post(endpoint, &form).await?;
        if !status.is_success() {
            return Err(answers::refusal(self.step, status, &answer));
        }
        answers::device(&answer, verifier).map(Outcome::Device)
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
            _ => return Err(answers::refusal(self.step, status, &answer)),
        }
        let id_token = answer["id_token"].as_str();
        let id_token =
            id_token.ok_or_else(|| Rejected("the provider has sent no ID token".into()))?;
        let is_renewal = matches!(self.step, Step::Renew { .. });
        // Without a new refresh token, the old one stays valid (RFC 6749, section 6).
        let refresh_token = match (answer["refresh_token"].as_str(), self.step) {
            (None, Step::Renew { refresh_token }) => Some(refresh_token.clone()),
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
            insecure_decode_claims(id_token).map_err(|_| invalid("it is no signed JWT"))?;
        let lifetime_ms =
            answers::check_id_token(&claims, nonce, &self.config, self.at.clock.wall_ms())?;
        let verified = self.authentication.check_token(id_token, self.at).await;
        verified.map(|_| lifetime_ms).map_err(|why| invalid(&why))
    }

    /// Adds the id and the secret of the client.
    async fn post(&self, url: &str, form: &[(&str, &str)]) -> Result<(StatusCode, Value), Refusal> {
        let SignOnConfig {
            client_id,
            client_secret,
            ..
        } = self.config;
        let (mut form, mut login) = (form.to_vec(), None);
        match client_secret {
            Some(secret) if self.provider.endpoints.wants_secret_in_form => {
                form.push(("client_secret", secret))
            }
            Some(secret) => {
                login = Some(format!(
                    "{}:{}",
                    url_encoded(client_id),
                    url_encoded(secret)
                ))
            }
            None => {}
        }
        // Some token endpoints reject an id in both places, and some device endpoints read only the form.
        if login.is_none() || matches!(self.step, Step::StartDevice) {
            form.push(("client_id", client_id));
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
