//! `klamm login`: the device flow of OAuth (RFC 8628), through a node. And `klamm logout`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use super::login::{AddressParser, Chosen};
use super::{CLIENT_ID, DEFAULT_BROKER, profile};
use crate::error::{CliError, Result};
use crate::output::{note, print};
use crate::{files, runtime, tips};
use klamm_base::replace_file::replace_file;
use klamm_base::visible::escaped;
use klamm_base::words::{plural, quoted};
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_network::connection::{Address, ClientOptions, Credentials, SignOnClient};
use klamm_network::security::sasl::sign_on::messages::{Device, Outcome, Refusal, Step, Tokens};

/// A provider that finds the polls too fast gets this much more time between them.
const SLOWER: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Shows an address and a code, and waits until you have entered the code there, on any device. The first login creates the profile from the options. Commands with this profile then renew the login by themselves. 'klamm logout' ends the login.

Examples:
  klamm login --profile work --bootstrap-server klamm.example.org:9092 --tls
  klamm login --profile work
  klamm topic list --profile work"
)]
pub struct LoginArgs {
    /// Profile to log in: ~/.config/klamm/NAME.toml, or the path of a file
    #[arg(
        long,
        value_name = "NAME",
        env = "KLAMM_PROFILE",
        hide_env_values = true
    )]
    profile: String,
    /// Brokers of a new profile [default: 127.0.0.1:9092]
    #[arg(long, short, value_name = "HOST:PORT", value_delimiter = ',', value_parser = AddressParser)]
    bootstrap_server: Vec<Address>,
    /// Use TLS, and trust the system's CA certificates
    #[arg(long)]
    tls: bool,
    /// Use TLS, and trust only the CA certificates in this file (PEM)
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    ca: Option<PathBuf>,
}

#[derive(Args)]
#[command(
    after_help = "Revokes the login at the identity provider, and deletes its tokens. The profile stays.

Examples:
  klamm logout --profile work"
)]
pub struct LogoutArgs {
    /// Profile to log out: ~/.config/klamm/NAME.toml, or the path of a file
    #[arg(
        long,
        value_name = "NAME",
        env = "KLAMM_PROFILE",
        hide_env_values = true
    )]
    profile: String,
}

pub fn log_out(LogoutArgs { profile: name }: LogoutArgs) -> Result {
    let chosen = profile::read(&name)?;
    if !chosen.sign_on {
        return Err(CliError::Usage(format!(
            "the profile {name} does not use single sign-on, so it has no login to end"
        )));
    }
    let saved = profile::saved_login(&name, &chosen.login()?)?;
    if !saved.path.exists() {
        return print("This profile is not logged in.\n");
    }
    let path = saved.path.display();
    runtime::run(async {
        let is_revoked = saved.log_out().await.map_err(|why| {
            CliError::failed_with_tip(
                format!("cannot log out: {why}"),
                format!("try again later; or delete {path}, and end the session at the provider"),
            )
        })?;
        if !is_revoked {
            note(
                "warning: the provider cannot revoke tokens, so a copy of them works until its session there ends",
            );
        }
        print("Logged out.\n")
    })
}

pub fn run(args: LoginArgs) -> Result {
    let (name, path) = (&args.profile, profile::path(&args.profile)?);
    let is_new = !path.exists();
    let chosen = if is_new {
        args.new_profile()?
    } else {
        args.existing_profile(&path)?
    };
    let text =
        toml::to_string(&chosen).map_err(|error| CliError::Usage(format!("--ca: {error}")))?;
    let saved = profile::saved_login(name, &chosen.login()?)?;
    runtime::run(async {
        let tokens = sign_on(&saved.client).await?;
        let options = ClientOptions {
            client_id: CLIENT_ID.into(),
            credentials: Some(Credentials::bearer_token(&tokens.id_token)),
            tls: saved.client.tls.clone(),
            ..ClientOptions::default()
        };
        let client = Client::of_one_cluster(saved.client.servers.clone(), options);
        let session = client.session().await?.unwrap_or_default();
        let brokers = client.metadata(Topics::None, false).await?.brokers;
        let nodes = Vec::from_iter(brokers.into_values().map(|it| it.address));
        if tokens.refresh_token.is_none() {
            note(
                "warning: the provider gave no refresh token, so this login ends with its token; an administrator can add offline_access to console.oidc.scopes",
            );
        }
        if is_new {
            create(&path, &text)?;
        }
        saved.save(tokens, &nodes).await.map_err(CliError::failed)?;
        let groups = match session.has_unknown_groups {
            true => "unknown groups".into(),
            false => plural(session.groups.len() as i64, "group"),
        };
        print(&format!(
            "Logged in as {}, with {}. Commands use this login with --profile {}.\n",
            escaped(&session.user),
            groups,
            quoted(name)
        ))
    })
}

impl LoginArgs {
    fn new_profile(&self) -> Result<Chosen> {
        let servers = match &self.bootstrap_server[..] {
            [] => DEFAULT_BROKER.to_owned(),
            all => Vec::from_iter(all.iter().map(Address::to_string)).join(","),
        };
        // Later commands run in other directories.
        let ca = self.ca.as_deref().map(std::path::absolute).transpose();
        Ok(Chosen {
            bootstrap_server: Some(servers),
            sign_on: true,
            tls: self.tls || self.ca.is_some(),
            ca: ca.map_err(|error| CliError::Usage(format!("--ca: {error}")))?,
            ..Chosen::default()
        })
    }

    /// It is never changed, because it may have the only copy of a password.
    fn existing_profile(&self, path: &Path) -> Result<Chosen> {
        let (chosen, path) = (profile::read(&self.profile)?, path.display());
        if !chosen.sign_on {
            return Err(CliError::Usage(format!(
                "{path} is a profile for another kind of login; choose a new name, or replace its user and password with sign-on = true"
            )));
        }
        let has_options = !self.bootstrap_server.is_empty() || self.tls || self.ca.is_some();
        if has_options && chosen != self.new_profile()? {
            return Err(CliError::Usage(format!(
                "{path} exists with other settings; leave out the options, edit the file, or choose a new name"
            )));
        }
        Ok(chosen)
    }
}

fn create(path: &Path, text: &str) -> Result {
    let created = std::fs::create_dir_all(path.parent().unwrap_or(path))
        .and_then(|()| replace_file(path, text, 0o600));
    created.map_err(|error| CliError::failed(format!("cannot write {}: {error}", path.display())))
}

async fn sign_on(client: &SignOnClient) -> Result<Tokens> {
    let failed = |refusal| {
        let (Refusal::Rejected(why) | Refusal::Unavailable(why)) = refusal;
        let of_plain = why.contains("uses TLS").then_some(
            "use --ca FILE with the CA certificate of the cluster, or --tls if the system knows it",
        );
        match of_plain.or(tips::of_tls(&why)) {
            Some(tip) => CliError::failed_with_tip(format!("cannot log in: {why}"), tip),
            None => CliError::failed(format!("cannot log in: {why}")),
        }
    };
    let Outcome::Device(device) = client.send(&Step::StartDevice).await.map_err(failed)? else {
        return Err(CliError::failed("cannot log in: the node has sent no code"));
    };
    let Device {
        device_code,
        verifier,
        user_code,
        url,
        ..
    } = device;
    note(format!(
        "Open {} and enter the code {}",
        escaped(&url),
        escaped(&user_code)
    ));
    let deadline = Instant::now() + Duration::from_secs(device.lifetime_seconds.into());
    let mut pause = Duration::from_secs(device.interval_seconds.clamp(1, 60).into());
    let (poll, mut last_warning) = (
        Step::Poll {
            device_code,
            verifier,
        },
        String::new(),
    );
    while Instant::now() < deadline {
        sleep(pause).await;
        match client.send(&poll).await {
            Ok(Outcome::LoggedIn(tokens)) => return Ok(tokens),
            Ok(Outcome::Pending { is_too_fast: true }) => pause += SLOWER,
            Ok(_) => {}
            // A node or the provider may restart while the user types.
            Err(Refusal::Unavailable(why)) if why == last_warning => {}
            Err(Refusal::Unavailable(why)) => {
                note(format!("warning: {}; trying again", escaped(&why)));
                last_warning = why;
            }
            Err(rejected) => return Err(failed(rejected)),
        }
    }
    Err(CliError::failed("cannot log in: the code has expired"))
}
