//! `klamm cluster token`: the command with which another node joins the cluster.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use crate::error::{CliError, Result};
use crate::files;
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_base::words::quoted;
use klamm_client::Client;
use klamm_network::connection::Address;
use klamm_network::peer::own_address::is_loopback;
use klamm_network::peer::secret::{Secret, Secrets};
use klamm_protocol::peer::{JoinTokenRequest, JoinTokenResponse, VERSION};

#[derive(Args)]
#[command(
    after_help = "Run this command on the machine of a node. A node shows the secret only to programs on its own machine. With the secret, a node can join the cluster and read all records.

Examples:
  klamm cluster token --to cluster.secret
  klamm cluster token --output json
  klamm cluster token --rotate --to cluster.secret"
)]
pub struct Token {
    /// Write the secret to this new file, for 'klamm serve --secret-file', and do not print it
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    to: Option<PathBuf>,
    /// Start a rotation of the cluster secret: write a new secret and the current one to the file. Nothing
    /// changes until the nodes are restarted with that file
    #[arg(long, requires = "to")]
    rotate: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Output {
    /// The address of this node for others.
    address: String,
    /// Left out if it was written to a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    command: String,
}

impl Token {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let connection = client.any().await?;
        let token = connection
            .send_version(&JoinTokenRequest {}, VERSION)
            .await?;
        if ErrorCode::try_from_code(token.error_code).is_some() {
            return Err(CliError::failed(token.error_message.to_string()));
        }
        let port = u16::try_from(token.port).unwrap_or(0);
        let address = Address::new(&*token.host, port);
        let security = match (token.needs_configuration, client.options()) {
            (true, _) => Security::Configured,
            (false, options) if options.tls.is_some() => Security::Created,
            (false, _) => Security::None,
        };
        if let Some(path) = &self.to {
            write(path, &self.secrets(&token)?)?;
        }
        if let Some(path) = self.to.as_ref().filter(|_| self.rotate) {
            let (path, steps) = (path.display().to_string(), ROTATION);
            let text = || format!("Wrote a new secret and the current one to {path}.\n{steps}");
            return format.print(&serde_json::json!({ "file": path }), text);
        }
        let brokers = client.registered_brokers().await?;
        // Also those of stopped nodes, which an empty node at their address would replace.
        let ports = brokers.values().map(|it| it.broker.address.port);
        let last_port = ports.fold(port, u16::max);
        let mut answer = answer(
            &address,
            last_port,
            &token.secret,
            self.to.as_deref(),
            security,
        );
        let options = token
            .audit_configs
            .iter()
            .map(|it| format!(" --set {}", quoted(it)));
        answer.command.extend(options);
        format.print(&answer, || format!("{}\n", answer.command))?;
        if answer.command.contains(&*token.secret) && !format.is_json() {
            note(
                "\nOther users of a machine can see this command while it runs. It is safer to leave out /SECRET, and to use\n\
                 the variable KLAMM_CLUSTER_SECRET or --secret-file FILE. 'klamm cluster token --to FILE' writes that file.",
            );
        }
        if security == Security::Configured {
            note(
                "\nThis cluster is secured, and rejects nodes with weaker security. Copy the security configs of this node to the klamm.toml of the new node.",
            );
        }
        if is_loopback(&address.host) {
            note(format!(
                "\nThis node can be reached from this machine only. For nodes on other machines, restart it with --listen 0.0.0.0:{port}.\n\
                 On this machine, each node needs its own port and directory, as above."
            ));
        }
        Ok(())
    }

    /// The secrets for the file.
    fn secrets(&self, token: &JoinTokenResponse) -> Result<Secrets> {
        let told = format!("{}\n{}", &*token.secret, &*token.previous_secret);
        match Secrets::parse(&told).map_err(CliError::failed)? {
            secrets if !self.rotate => Ok(secrets),
            Secrets {
                current,
                previous: None,
            } => Ok(Secrets {
                current: Secret::random(),
                previous: Some(current),
            }),
            _ => Err(CliError::failed_with_tip(
                "this node still accepts a previous secret",
                "finish that change first: restart every node with only the current secret",
            )),
        }
    }
}

const ROTATION: &str = "\
1. Copy the file to all nodes, and restart one after the other with --secret-file FILE or KLAMM_SECRET_FILE.
2. If the cluster was created with --secure, give all clients the new security/ca.pem.
3. Delete the second line of the file, and restart one node after the other again.
";

/// Never replaces a file: it may have the only copy of another secret.
fn write(path: &Path, secrets: &Secrets) -> Result {
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(secrets.to_text().as_bytes()))
        .map_err(|error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => CliError::failed_with_tip(
                format!(
                    "{} exists, and may have the only copy of another secret",
                    path.display()
                ),
                "specify a new file with --to",
            ),
            _ => CliError::file("create", path)(error),
        })
}

/// How the cluster is secured.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Security {
    None,
    /// By `--secure`.
    Created,
    /// By keys of the configuration.
    Configured,
}

/// A node on the same machine needs no secret, unless the cluster is secured. It gets the port after `last_port`.
fn answer(
    address: &Address,
    last_port: u16,
    secret: &str,
    file: Option<&Path>,
    security: Security,
) -> Output {
    let is_local = is_loopback(&address.host);
    let serve = match security {
        Security::None => "klamm serve",
        Security::Created => "klamm serve --secure",
        Security::Configured => "klamm serve --config klamm.toml",
    };
    let join = match file {
        Some(file) => format!(
            "--join {address} --secret-file {}",
            quoted(&file.to_string_lossy())
        ),
        None if is_local && security == Security::None => format!("--join {address}"),
        None => format!("--join {address}/{secret}"),
    };
    let other = last_port.checked_add(1).unwrap_or(9092);
    let place = match security {
        _ if is_local => format!(" --listen 127.0.0.1:{other} --data klamm-data-{other}"),
        Security::Configured => String::new(),
        Security::None | Security::Created => " --listen 0.0.0.0:9092".into(),
    };
    Output {
        address: address.to_string(),
        secret: file.is_none().then(|| secret.to_owned()),
        command: format!("{serve} {join}{place}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(host: &str, file: Option<&str>, security: Security) -> String {
        let (address, file) = (Address::new(host, 9092), file.map(Path::new));
        answer(&address, 9092, "0123456789abcdef", file, security).command
    }

    #[test]
    fn only_other_machines_and_secured_clusters_need_the_secret() {
        assert_eq!(
            command("n1.example", None, Security::None),
            "klamm serve --join n1.example:9092/0123456789abcdef --listen 0.0.0.0:9092"
        );
        assert_eq!(
            command("127.0.0.1", None, Security::None),
            "klamm serve --join 127.0.0.1:9092 --listen 127.0.0.1:9093 --data klamm-data-9093"
        );
        assert_eq!(
            command("127.0.0.1", None, Security::Created),
            "klamm serve --secure --join 127.0.0.1:9092/0123456789abcdef --listen 127.0.0.1:9093 --data klamm-data-9093"
        );
    }

    #[test]
    fn node_of_a_configured_cluster_takes_its_listeners_from_the_configuration() {
        assert_eq!(
            command("n1.example", Some("secret"), Security::Configured),
            "klamm serve --config klamm.toml --join n1.example:9092 --secret-file secret"
        );
    }
}
