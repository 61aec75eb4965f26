//! The options that name a second cluster, from which a command copies.

use std::path::PathBuf;

use clap::Args;

use super::client_properties;
use super::login::{AddressParser, Login};
use crate::error::{CliError, Result};
use crate::files;
use klamm_base::metadata::links;
use klamm_client::Client;
use klamm_network::connection::{Address, ClientOptions, login_of};

#[derive(Args)]
pub struct SourceOptions {
    /// Brokers of the source
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = AddressParser)]
    from: Vec<Address>,
    /// Kafka client configuration with the credentials and TLS settings for the source. Its bootstrap.servers can
    /// replace --from
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    client_config: Option<PathBuf>,
}

/// The options, with the contents of their files.
pub struct Source {
    pub servers: Vec<Address>,
    login: Option<Login>,
}

impl SourceOptions {
    pub fn read(&self) -> Result<Source> {
        let login = self
            .client_config
            .as_deref()
            .map(client_properties::read)
            .transpose()?;
        let in_file = login.as_ref().filter(|_| self.from.is_empty());
        let servers = in_file.map_or(&self.from, |it| &it.servers).clone();
        Ok(Source { servers, login })
    }
}

impl Source {
    pub fn check_address(&self) -> Result {
        if self.servers.is_empty() {
            return Err(CliError::Usage(
                "specify the source with --from HOST:PORT".into(),
            ));
        }
        Ok(())
    }

    /// For the nodes; `None` without `--client-config`.
    pub fn login(&self) -> Option<links::Login> {
        let login = self.login.as_ref()?;
        Some(login_of(
            login.identity.as_ref().map(|it| &it.sasl),
            login.tls.as_ref(),
        ))
    }

    /// A client with the timeouts of `like`, and none of its login.
    pub fn client(&self, like: &Client) -> Result<Client> {
        self.check_address()?;
        let login = self.login.clone().unwrap_or_default();
        let options = ClientOptions {
            credentials: login.identity.map(|it| it.sasl),
            tls: login.tls,
            ..like.options().clone()
        };
        Ok(Client::of_one_cluster(self.servers.clone(), options))
    }
}

/// Keeps the tips for the command's own login away from an error of the source.
pub fn at_source(error: impl std::fmt::Display) -> CliError {
    CliError::failed_with_tip(
        format!("the source: {error}"),
        "--from has the address of the source, and --client-config its credentials and TLS settings",
    )
}
