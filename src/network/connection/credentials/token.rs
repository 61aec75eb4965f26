//! The tokens of OAUTHBEARER: a fixed one, a file that another program renews, a provider that gives them for client
//! credentials (RFC 6749, section 4.4), or those of `klamm login`.
//!
//! Invariant: no error shows a token or a secret.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hyper::StatusCode;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::saved_login::SavedLogin;
use super::{MECHANISM, Mechanism, SECRET};
use crate::security::sasl::download::{error_code, post_form, read_file, seconds_in, url_encoded};
use crate::security::tls::TlsClient;
use klamm_base::tasks::blocking;
use klamm_base::urls::web_url;

// The names of the texts. Links store them.
pub(crate) const FILE: &str = "sasl.token.file";
pub(crate) const URL: &str = "sasl.token.url";
const CLIENT_ID: &str = "sasl.client.id";
const CLIENT_SECRET: &str = "sasl.client.secret";
const SCOPE: &str = "sasl.scope";
const EXTENSIONS: &str = "sasl.extensions";
/// Comes before the names for the provider's TLS.
const PROVIDER: &str = "provider.";

/// Between the fields of a message (RFC 7628).
const SEPARATOR: &str = "\u{1}";
const TIMEOUT: Duration = Duration::from_secs(8);
/// Between two requests to the provider after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// In seconds, for a provider that does not tell.
const USUAL_LIFETIME: u32 = 60;

pub enum TokenSource {
    Fixed(String),
    /// It is read for each login. `token` is what it had at first.
    File {
        path: String,
        token: String,
    },
    Provider(Box<TokenProvider>),
    Saved(Arc<SavedLogin>),
}

pub struct TokenProvider {
    pub url: String,
    /// Set if the URL begins with `https`.
    pub tls: Option<TlsClient>,
    pub client_id: String,
    pub client_secret: String,
    pub scope: Option<String>,
}

pub(super) struct Tokens {
    source: TokenSource,
    extensions: Vec<String>,
    last: Mutex<Option<TokenResponse>>,
}

/// Of the provider.
#[derive(Clone)]
struct TokenResponse {
    token: Result<String, String>,
    ask_again_at: Instant,
    expires_at: Instant,
}

impl Tokens {
    pub fn new(source: TokenSource, extensions: Vec<String>) -> Self {
        Self {
            source,
            extensions,
            last: Mutex::default(),
        }
    }

    /// The first message of a login.
    pub async fn message(&self) -> Result<String, String> {
        let token = match &self.source {
            TokenSource::Fixed(token) => token.clone(),
            TokenSource::File { path, .. } => from_file(path).await?,
            // The box keeps HTTP out of the future of every connection.
            TokenSource::Provider(provider) => self.provided(provider).boxed().await?,
            TokenSource::Saved(login) => login.token().await?,
        };
        let bearer = format!("auth=Bearer {token}");
        let extensions = self.extensions.iter().map(String::as_str);
        let fields: Vec<&str> = ["n,,", &bearer]
            .into_iter()
            .chain(extensions)
            .chain(["", ""])
            .collect();
        Ok(fields.join(SEPARATOR))
    }

    /// A broker has refused the token.
    pub fn doubt(&self) {
        if let Some(last) = &mut *self.last.lock() {
            last.ask_again_at = last.ask_again_at.min(Instant::now() + PAUSE);
        }
    }

    async fn provided(&self, provider: &TokenProvider) -> Result<String, String> {
        let began = Instant::now();
        let last = self.last.lock().clone();
        if let Some(last) = last.as_ref().filter(|it| began < it.ask_again_at) {
            return last.token.clone();
        }
        let asked = timeout(TIMEOUT, provider.ask()).await;
        let asked =
            asked.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs())));
        let now = Instant::now();
        let ask_again_at = now + PAUSE;
        let answer = match (asked, last.filter(|it| now < it.expires_at)) {
            (Ok((token, lifetime)), _) => TokenResponse {
                token: Ok(token),
                ask_again_at: began + lifetime / 2,
                expires_at: began + lifetime,
            },
            (Err(_), Some(valid)) => TokenResponse {
                ask_again_at,
                ..valid
            },
            (Err(why), None) => {
                let url = provider.url.split('?').next().unwrap_or_default();
                TokenResponse {
                    token: Err(format!("no token from {url}: {why}")),
                    ask_again_at,
                    expires_at: now,
                }
            }
        };
        self.last.lock().insert(answer).token.clone()
    }

    pub fn texts(&self) -> Vec<(String, String)> {
        let extensions = self.extensions.join(SEPARATOR);
        let mut texts = vec![(MECHANISM, Mechanism::OauthBearer.name())];
        texts.extend((!extensions.is_empty()).then_some((EXTENSIONS, &*extensions)));
        let mut tls = None;
        match &self.source {
            TokenSource::Fixed(token) => texts.push((SECRET, token)),
            TokenSource::File { path, token } => texts.extend([(FILE, &**path), (SECRET, token)]),
            // The login of a person is not for storing elsewhere.
            TokenSource::Saved(_) => {}
            TokenSource::Provider(it) => {
                texts.extend([
                    (URL, &*it.url),
                    (CLIENT_ID, &it.client_id),
                    (CLIENT_SECRET, &it.client_secret),
                ]);
                texts.extend(it.scope.as_deref().map(|scope| (SCOPE, scope)));
                tls = it.tls.as_ref();
            }
        }
        let tls = tls
            .into_iter()
            .flat_map(TlsClient::texts)
            .map(|(key, text)| (format!("{PROVIDER}{key}"), text));
        texts
            .into_iter()
            .map(|(key, text)| (key.to_owned(), text.to_owned()))
            .chain(tls)
            .collect()
    }
}

/// The source and the extensions in [`Tokens::texts`].
pub(super) fn from_texts<'a>(
    text: &dyn Fn(&str) -> Option<&'a str>,
) -> Result<(TokenSource, Vec<String>), String> {
    let owned = |key: &str| text(key).map(str::to_owned);
    let token = owned(SECRET).unwrap_or_default();
    let source = match (owned(URL), owned(FILE)) {
        (Some(url), _) => TokenSource::Provider(Box::new(TokenProvider {
            url,
            tls: TlsClient::from_texts(|key| text(&format!("{PROVIDER}{key}")))?,
            client_id: owned(CLIENT_ID).unwrap_or_default(),
            client_secret: owned(CLIENT_SECRET).unwrap_or_default(),
            scope: owned(SCOPE),
        })),
        (None, Some(path)) => TokenSource::File { path, token },
        (None, None) => TokenSource::Fixed(token),
    };
    let extensions = text(EXTENSIONS)
        .into_iter()
        .flat_map(|it| it.split(SEPARATOR));
    Ok((source, extensions.map(str::to_owned).collect()))
}

async fn from_file(path: &str) -> Result<String, String> {
    let own = path.to_owned();
    let read = timeout(TIMEOUT, blocking(move || read_file(&own))).await;
    let read = read.unwrap_or_else(|_| Err("its disk does not answer".into()));
    let bytes = read.map_err(|why| format!("cannot read the token in {path}: {why}"))?;
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    let token = text
        .split_whitespace()
        .next()
        .ok_or_else(|| format!("{path} has no token"))?;
    Ok(token.to_owned())
}

impl TokenProvider {
    /// Encodes the id and the secret as RFC 6749 (2.3.1) asks. Some providers do not decode them, so it is a choice.
    pub fn url_encoded(self) -> Self {
        Self {
            client_id: url_encoded(&self.client_id),
            client_secret: url_encoded(&self.client_secret),
            ..self
        }
    }

    /// A token and its lifetime.
    async fn ask(&self) -> Result<(String, Duration), String> {
        let url = web_url(&self.url).map_err(|error| error.to_string())?;
        let login = format!("{}:{}", self.client_id, self.client_secret);
        let mut form = vec![("grant_type", "client_credentials")];
        form.extend(self.scope.as_deref().map(|scope| ("scope", scope)));
        let (status, answer) = post_form(&url, self.tls.as_ref(), Some(&login), &form).await?;
        token_in(status, &answer)
    }
}

fn token_in(status: StatusCode, answer: &Value) -> Result<(String, Duration), String> {
    if !status.is_success() {
        let code = error_code(answer).map(|it| format!(" ({it})"));
        return Err(format!("it answers {status}{}", code.unwrap_or_default()));
    }
    let token = answer["access_token"]
        .as_str()
        .ok_or("its answer has no access_token")?;
    let seconds = seconds_in(&answer["expires_in"]).unwrap_or(USUAL_LIFETIME);
    Ok((token.to_owned(), Duration::from_secs(seconds.into())))
}
