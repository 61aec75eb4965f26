//! Chooses the schema registry of a command, and the login there.
//!
//! Invariant: the login of the brokers goes only to the bootstrap servers, unless
//! `--registry-same-login` is set.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::login::Login;
use super::{Connect, password, stores};
use crate::error::{CliError, Result};
use crate::files;
use klamm_client::registry::{Authorization, Registry, Server, Url};
use klamm_network::connection::Address;

/// The variable with the password of `--registry-user`.
const PASSWORD: &str = "KLAMM_REGISTRY_PASSWORD";

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Schema registry")]
pub struct RegistryOptions {
    /// Use this schema registry; several URLs are separated by commas. The brokers' credentials are sent only to
    /// the brokers [default: the bootstrap servers]
    // Parsed later, because the errors of clap quote the value, which may have a password.
    #[arg(
        long,
        global = true,
        value_name = "URL",
        env = "KLAMM_REGISTRY",
        hide_env_values = true
    )]
    registry: Option<String>,
    /// Authenticate to the registry as this user. The password comes from --registry-password-file, the variable
    /// KLAMM_REGISTRY_PASSWORD or a prompt
    #[arg(long, global = true, value_name = "NAME")]
    registry_user: Option<String>,
    /// File with the password for the registry in its first line; without --registry-user, a bearer token
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path())]
    registry_password_file: Option<PathBuf>,
    /// Trust the CA certificates in this file for the registry (PEM)
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path())]
    registry_ca: Option<PathBuf>,
    /// Also use the brokers' credentials and TLS settings for --registry
    #[arg(long, global = true, conflicts_with_all = ["registry_user", "registry_password_file", "registry_ca"])]
    registry_same_login: bool,
}

/// A second registry, from which a command copies.
#[derive(Args)]
pub struct SourceRegistry {
    /// The registry to copy
    #[arg(long, value_name = "URL")]
    from: String,
    /// Authenticate to that registry as this user, or with this API key
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    from_user: Option<String>,
    /// File with the password in its first line; without --from-user, a bearer token
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    from_password_file: Option<PathBuf>,
    /// Trust the CA certificates in this file for that registry (PEM)
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    from_ca: Option<PathBuf>,
}

/// The registry of the cluster to which a command copies.
#[derive(Args)]
pub struct TargetRegistry {
    /// Schema registry of the target cluster [default: the brokers of --to]
    #[arg(long, value_name = "URL", requires = "to")]
    to_registry: Option<String>,
    /// Authenticate to that registry as this user, or with this API key
    #[arg(long, value_name = "NAME", requires = "to_registry_password_file")]
    to_registry_user: Option<String>,
    /// File with the password in its first line; without --to-registry-user, a bearer token
    #[arg(long, value_name = "FILE", requires = "to", value_parser = files::path())]
    to_registry_password_file: Option<PathBuf>,
    /// Trust the CA certificates in this file for that registry (PEM)
    #[arg(long, value_name = "FILE", requires = "to", value_parser = files::path())]
    to_registry_ca: Option<PathBuf>,
}

impl TargetRegistry {
    pub fn open(&self, target: &Connect) -> Result<Registry> {
        let options = RegistryOptions {
            registry: self.to_registry.clone(),
            registry_user: self.to_registry_user.clone(),
            registry_password_file: self.to_registry_password_file.clone(),
            registry_ca: self.to_registry_ca.clone(),
            registry_same_login: false,
        };
        let opened = target.registry(&options);
        opened.map_err(|error| {
            CliError::Usage(error.to_string().replace("--registry", "--to-registry"))
        })
    }
}

impl SourceRegistry {
    pub fn open(self, like: &Connect) -> Result<Registry> {
        let options = RegistryOptions {
            registry: Some(self.from.clone()),
            registry_user: self.from_user,
            registry_password_file: self.from_password_file,
            registry_ca: self.from_ca,
            registry_same_login: false,
        };
        let opened =
            urls(&self.from).and_then(|_| options.open(&[], &Login::default(), like.timeout));
        opened.map_err(|error| CliError::Usage(error.to_string().replace("--registry", "--from")))
    }
}

impl RegistryOptions {
    pub(super) fn open(
        &self,
        brokers: &[Address],
        login: &Login,
        timeout: Duration,
    ) -> Result<Registry> {
        let named = self.registry.as_deref().filter(|it| !it.is_empty());
        let of_broker = |address: &Address| Url {
            is_https: login.tls.is_some(),
            address: address.clone(),
            path: String::new(),
        };
        let urls = match named {
            Some(text) => urls(text)?,
            None => brokers.iter().map(of_broker).collect(),
        };
        let (own_login, mut servers) = (self.login()?, Vec::new());
        for url in urls {
            // A forgotten `s` in `https` must not reveal the password.
            let is_weaker = login.tls.is_some() && !url.is_https;
            let is_broker =
                self.registry_same_login || brokers.contains(&url.address) && !is_weaker;
            let identity = login.identity.as_ref().filter(|_| is_broker);
            let http = own_login
                .clone()
                .or(identity.and_then(|it| it.http.clone()));
            let tls = match (&self.registry_ca, &login.tls) {
                _ if !url.is_https => None,
                (None, Some(tls)) if is_broker => Some(tls.clone()),
                (ca, _) => Some(stores::of_options(ca.as_deref(), None, None).map_err(of_own_ca)?),
            };
            let login = match named {
                Some(_) => http.map(Authorization::even_unencrypted),
                None => http,
            };
            servers.push(Server {
                url,
                tls,
                login,
                inside: None,
            });
        }
        Ok(Registry::new(servers, timeout))
    }

    fn login(&self) -> Result<Option<Authorization>> {
        let file = self.registry_password_file.as_deref();
        let secret = file.map(password::from_file).transpose()?;
        let Some(user) = &self.registry_user else {
            return Ok(secret.map(|token| Authorization::bearer(&token)));
        };
        let secret = secret.or(std::env::var(PASSWORD).ok().filter(|it| !it.is_empty()));
        let secret = match secret {
            Some(secret) => secret,
            None => password::ask(&format!("Enter the password of {user} for the registry: "))
                .map_err(|error| {
                    CliError::Usage(format!(
                        "{error}; use --registry-password-file FILE or the variable {PASSWORD}"
                    ))
                })?,
        };
        Ok(Some(Authorization::basic(user, &secret)))
    }
}

fn urls(text: &str) -> Result<Vec<Url>> {
    let urls: Result<_, _> = text.split(',').map(str::parse).collect();
    urls.map_err(|why| CliError::Usage(format!("--registry: {why}")))
}

fn of_own_ca(error: CliError) -> CliError {
    CliError::Usage(error.to_string().replace("--ca ", "--registry-ca "))
}
