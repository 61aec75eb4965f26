//! The options with which a command logs in: a user, a profile, or a `client.properties` of Kafka.
//!
//! A profile is a small TOML file with the same names as the options. `--user` replaces the user of
//! the profile or file, and a TLS option replaces its TLS settings.

use std::path::PathBuf;

use clap::Args;

use super::login::{Chosen, Login};
use super::{client_properties, own_node, profile};
use crate::error::{CliError, Result};
use crate::files;
use crate::tips;

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Authentication")]
pub struct LoginOptions {
    /// Authenticate as this user. The password comes from --password-file, the variable KLAMM_PASSWORD or a
    /// prompt
    // The id differs from that of the argument USER of some commands, because clap passes the values
    // of global ids on to the other levels.
    #[arg(
        id = "login_user",
        long = "user",
        global = true,
        value_name = "NAME",
        env = "KLAMM_USER",
        hide_env_values = true
    )]
    user: Option<String>,
    /// File with the password in its first line, or with a token for OAUTHBEARER
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path())]
    password_file: Option<PathBuf>,
    /// SASL mechanism: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER [default: the best one that
    /// the broker accepts]
    #[arg(long, global = true, value_name = "NAME")]
    mechanism: Option<String>,
    /// Use TLS, and trust the system's CA certificates
    #[arg(long, global = true)]
    tls: bool,
    /// Use TLS, and trust only the CA certificates in this file (PEM)
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path())]
    ca: Option<PathBuf>,
    /// Use TLS, and present this client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path())]
    cert: Option<PathBuf>,
    /// Private key of --cert, if it is in another file (PEM)
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path())]
    cert_key: Option<PathBuf>,
    /// Kafka client configuration with the address, credentials and TLS settings, such as client.properties
    #[arg(long, global = true, value_name = "FILE", value_parser = files::path(), env = "KLAMM_COMMAND_CONFIG", hide_env_values = true)]
    command_config: Option<PathBuf>,
    /// Profile with the address, credentials and TLS settings: ~/.config/klamm/NAME.toml, or the path of a file
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "KLAMM_PROFILE",
        hide_env_values = true
    )]
    profile: Option<String>,
}

impl LoginOptions {
    /// Reads the files, and asks for a password if there is none.
    pub fn resolve(self) -> Result<Login> {
        let from_file = match (&self.command_config, &self.profile) {
            (Some(_), Some(_)) => {
                return Err(CliError::Usage(
                    "use either --command-config or --profile (or their variables), not both"
                        .into(),
                ));
            }
            (Some(path), None) => client_properties::read(path)?,
            (None, Some(name)) => profile::login(name)?,
            (None, None) => Login::default(),
        };
        let own = Chosen {
            user: self.user,
            password_file: self.password_file,
            mechanism: self.mechanism,
            tls: self.tls,
            ca: self.ca,
            cert: self.cert,
            cert_key: self.cert_key,
            ..Chosen::default()
        }
        .login()?;
        Ok(Login {
            servers: from_file.servers,
            identity: own.identity.or(from_file.identity),
            tls: own.tls.or(from_file.tls),
        })
    }
}

/// The login to the secured broker of this container, whose data directory is in the environment.
pub fn own_broker() -> Result<Login> {
    let Some(path) = own_node::security_file("client.properties") else {
        return Ok(Login::default());
    };
    let Login { identity, tls, .. } = client_properties::read(&path)?;
    // Health checks ask for the versions. They must survive a new password.
    let needs_user = tips::command() != "cluster api-versions";
    Ok(Login {
        // Its addresses are for other machines.
        servers: Vec::new(),
        identity: identity.filter(|_| needs_user),
        tls,
    })
}
