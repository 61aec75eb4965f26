//! A login, and the settings that describe it.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use serde::{Deserialize, Serialize};

use super::{password, stores};
use crate::error::{CliError, Result};
use klamm_client::registry::Authorization;
use klamm_network::connection::{Address, Credentials, SavedLogin, TokenSource};
use klamm_network::security::tls::TlsClient;

/// The variable with the password of `--user`.
const PASSWORD: &str = "KLAMM_PASSWORD";

const USER_IN_ADDRESS: &str =
    "the address of a broker cannot contain a user or a password; write HOST:PORT, and use --user";

/// The resolved login.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// The brokers that a profile or file names.
    pub servers: Vec<Address>,
    pub identity: Option<Identity>,
    pub tls: Option<TlsClient>,
}

/// The same secret for Kafka's protocol and for HTTP.
#[derive(Clone, Debug)]
pub struct Identity {
    pub sasl: Credentials,
    /// `None` for delegation tokens and client credentials.
    pub http: Option<Authorization>,
}

/// The settings of a login, with the names of the options. Also the content of a profile.
#[derive(Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Chosen {
    pub bootstrap_server: Option<String>,
    pub user: Option<String>,
    pub password: Option<String>,
    pub password_file: Option<PathBuf>,
    pub mechanism: Option<String>,
    /// Only in profiles: use the tokens of `klamm login`.
    pub sign_on: bool,
    pub tls: bool,
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub cert_key: Option<PathBuf>,
}

impl Identity {
    /// `mechanism` is the name of the mechanism in `sasl`. With OAUTHBEARER, the secret is a token.
    pub(super) fn new(sasl: Credentials, secret: &str, mechanism: Option<&str>) -> Self {
        let is = |name: &str| mechanism.is_some_and(|it| it.eq_ignore_ascii_case(name));
        let http = match sasl.user().map(|user| Authorization::basic(user, secret)) {
            _ if is("OAUTHBEARER") => Some(Authorization::bearer(secret)),
            basic if is("PLAIN") => basic.map(Authorization::even_unencrypted),
            basic => basic,
        };
        Self { sasl, http }
    }

    pub(super) fn saved(login: Arc<SavedLogin>) -> Self {
        Self {
            sasl: Credentials::tokens(TokenSource::Saved(login.clone()), Vec::new()),
            http: Some(Authorization::saved(login)),
        }
    }
}

impl Login {
    pub fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.identity.is_none() && self.tls.is_none()
    }
}

impl Chosen {
    pub(super) fn login(self) -> Result<Login> {
        let servers = self.bootstrap_server.as_deref().unwrap_or_default();
        Ok(Login {
            servers: addresses(servers)?,
            identity: self.identity()?,
            tls: self.tls_client()?,
        })
    }

    fn identity(&self) -> Result<Option<Identity>> {
        let mechanism = self.mechanism.as_deref();
        let takes_token = mechanism.is_some_and(|name| name.eq_ignore_ascii_case("OAUTHBEARER"));
        let (user, what) = match &self.user {
            Some(user) => (user.as_str(), format!("the password of {user}")),
            // A token names its user.
            None if takes_token => ("", "the token".to_owned()),
            None if mechanism.is_none() && self.password_file.is_none() => return Ok(None),
            None => {
                return Err(CliError::Usage(
                    "--password-file and --mechanism need --user NAME".into(),
                ));
            }
        };
        let mechanism = mechanism.map(str::parse).transpose();
        let mechanism = mechanism.map_err(CliError::Usage)?;
        let secret = self.secret(&what)?;
        let sasl = Credentials::password(user, &secret, mechanism);
        Ok(Some(Identity::new(
            sasl,
            &secret,
            self.mechanism.as_deref(),
        )))
    }

    /// The password or token.
    fn secret(&self, what: &str) -> Result<String> {
        if let Some(password) = &self.password {
            return Ok(password.clone());
        }
        if let Some(path) = &self.password_file {
            return password::from_file(path);
        }
        match std::env::var(PASSWORD) {
            Ok(password) if !password.is_empty() => Ok(password),
            _ => password::ask(&format!("Enter {what}: ")).map_err(|error| {
                CliError::Usage(format!(
                    "{error}; use --password-file FILE or the variable {PASSWORD} for {what}"
                ))
            }),
        }
    }

    fn tls_client(&self) -> Result<Option<TlsClient>> {
        let [ca, cert, key] = [&self.ca, &self.cert, &self.cert_key].map(Option::as_deref);
        match self.tls || ca.or(cert).or(key).is_some() {
            true => stores::of_options(ca, cert, key).map(Some),
            false => Ok(None),
        }
    }
}

/// Addresses of brokers, separated by commas.
pub(super) fn addresses(text: &str) -> Result<Vec<Address>> {
    if text.contains('@') {
        return Err(CliError::Usage(USER_IN_ADDRESS.into()));
    }
    let parts = text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty());
    parts
        .map(|part| part.parse().map_err(CliError::Usage))
        .collect()
}

/// Parses `--bootstrap-server`. The errors of clap quote the value, which may have a password.
#[derive(Clone)]
pub(super) struct AddressParser;

impl TypedValueParser for AddressParser {
    type Value = Address;

    fn parse_ref(
        &self,
        command: &clap::Command,
        argument: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Address, clap::Error> {
        if value.as_encoded_bytes().contains(&b'@') {
            let message = format!("{USER_IN_ADDRESS}\n");
            return Err(clap::Error::raw(ErrorKind::ValueValidation, message).with_cmd(command));
        }
        (|text: &str| text.parse::<Address>()).parse_ref(command, argument, value)
    }
}
