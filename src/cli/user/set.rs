//! `klamm user create` and `klamm user set-password`.

use clap::Args;
use serde::Serialize;

use super::close;
use super::name::name;
use super::password::NewPassword;
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::metadata::access::principals::user_as_typed;
use klamm_base::words::{argument, quoted};
use klamm_client::Client;
use klamm_client::credentials::{set_password, users};
use klamm_client::old_passwords::{Nodes, OldConnections};

#[derive(Args)]
#[command(
    after_help = "The user can authenticate with SCRAM-SHA-256 and SCRAM-SHA-512. The cluster stores no password, so the command prints it only once.

Examples:
  klamm user create alice
  klamm user create alice --ask
  klamm user create alice --new-password-file alice.txt"
)]
pub struct Create {
    /// Name of the user
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,
    #[command(flatten)]
    password: NewPassword,
}

#[derive(Args)]
#[command(
    after_help = "New connections need the new password. Open connections stay open, so that applications can change their password without an interruption; the command counts them.

Examples:
  klamm user set-password alice
  klamm user set-password alice --close-connections
  klamm user set-password alice --ask"
)]
pub struct SetPassword {
    /// Name of the user
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,
    #[command(flatten)]
    password: NewPassword,
    /// Close the connections that have authenticated with an earlier password
    #[arg(long)]
    close_connections: bool,
}

#[derive(Serialize)]
struct Output {
    name: String,
    /// Null if the user of the command has chosen it.
    password: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    old_connections: Option<OldConnections>,
}

impl Create {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let known = users(client, Some(std::slice::from_ref(&self.name))).await?;
        if known.contains_key(&self.name) {
            return Err(CliError::failed_with_tip(
                format!("user {} exists", self.name),
                format!(
                    "`klamm user set-password {}` changes the password",
                    argument(&self.name, "NAME")
                ),
            ));
        }
        let name = quoted(&user_as_typed(&self.name));
        set(client, self.name, &self.password)
            .await?
            .print(format, "Created user")?;
        if !format.is_json() {
            note(format!(
                "With access control, a new user may do nothing yet. For example:\n  klamm acl allow {name} read TOPIC --group GROUP"
            ));
        }
        Ok(())
    }
}

impl SetPassword {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let known = users(client, Some(std::slice::from_ref(&self.name))).await?;
        if !known.contains_key(&self.name) {
            return Err(CliError::failed_with_tip(
                format!("user {} does not exist", self.name),
                format!(
                    "`klamm user list` shows all users; `klamm user create {}` creates the user",
                    argument(&self.name, "NAME")
                ),
            ));
        }
        let done = "Changed the password of user";
        let login = client.options().credentials.as_ref();
        let is_own = login.and_then(|it| it.user()) == Some(&*self.name);
        let nodes = Nodes::connect(client).await?;
        if self.close_connections && nodes.is_none() {
            return Err(close::not_klamm());
        }
        let mut output = set(client, self.name, &self.password).await?;
        // A random password must be printed in any case.
        let mut counted = Ok(());
        if let Some(nodes) = nodes {
            let old = nodes
                .old_connections(&output.name, self.close_connections)
                .await;
            counted = old.map(|old| output.old_connections = Some(old));
        }
        output.print(format, done)?;
        if is_own {
            note(
                "warning: this command has authenticated with the old password. Put the new one into its profile or password file, or the next command cannot authenticate.",
            );
        } else if !format.is_json() {
            note("Put it into the profiles and .properties files of this user.");
        }
        counted?;
        output
            .old_connections
            .map_or(Ok(()), |old| close::conclude(&old, &output.name, format))
    }
}

async fn set(client: &Client, name: String, new: &NewPassword) -> Result<Output> {
    let (password, is_random) = new.choose(&name)?;
    set_password(client, &name, &password).await?;
    Ok(Output {
        name,
        password: is_random.then_some(password),
        old_connections: None,
    })
}

impl Output {
    fn print(&self, format: Format, done: &str) -> Result {
        format.print(self, || {
            let password = self
                .password
                .as_ref()
                .map(|password| format!("Password: {password}\n"));
            format!("{done} {}.\n{}", self.name, password.unwrap_or_default())
        })
    }
}
