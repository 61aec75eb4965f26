//! `klamm cluster recover`: continues a cluster from the data directories of stopped nodes.
//! [`klamm_controller::quorum::recovery`] decides; this file checks that no other node runs, and
//! asks the user.

mod text;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::choice::is_confirmed;
use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::private;
use klamm_base::disk::RealDisk;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::join_all;
use klamm_controller::quorum::recovery::{Recovery, RecoveryError, RecoveryOptions, Report};
use klamm_network::connection::{Address, Resolver};
use klamm_network::peer::handshake::{greet, open};

/// Longest time for a machine to accept a connection, and for a node to say who it is.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A slow name server must not make a running node seem stopped.
const LOOK_UP: Duration = Duration::from_secs(60);

#[derive(Args)]
#[command(
    group(ArgGroup::new("kind").required(true).args(["from_this_node", "new_cluster"])),
    after_help = "The command works on the data directories of stopped nodes. It shows what they have and what would be lost, and asks before it changes anything. If it is interrupted, repeat it.

After the loss of most voters: stop all remaining nodes, compare them with --dry-run, and recover from the one with the newest metadata. Start it, then the others that remain, and then empty nodes with --join in place of the lost ones.

For a backup in a bucket, see 'klamm backup restore'.

For a copy of the data directories: restore the data directories of one node or of several, and give each with --data. The new cluster has another id and secret, and does not know the addresses of the original one.

Examples:
  klamm cluster recover --from-this-node --data /var/lib/klamm --dry-run
  klamm cluster recover --from-this-node --data /var/lib/klamm --lost 2,3,5
  klamm cluster recover --new-cluster --data restored/1 --data restored/2 --data restored/3"
)]
pub struct Recover {
    /// Recover the cluster from this node after a majority of its voters is permanently lost
    #[arg(long)]
    from_this_node: bool,
    /// Create a separate cluster from copies of data directories
    #[arg(long)]
    new_cluster: bool,
    /// Data directory of a stopped node, or its `log.dirs` with commas; repeat it for further nodes
    #[arg(long, value_name = "DIR", required = true)]
    data: Vec<String>,
    /// Nodes that will not return [default, if this node is one of three voters: the other two]
    #[arg(
        long,
        value_name = "IDS",
        value_delimiter = ',',
        conflicts_with = "new_cluster"
    )]
    lost: Option<Vec<BrokerId>>,
    /// Show what would be kept and lost; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Recover without asking
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct Output<'a> {
    /// False for a dry run, and if no recovery is needed.
    recovered: bool,
    #[serde(flatten)]
    report: &'a Report,
}

/// What answers at an address of another node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    Nothing,
    /// A node of this cluster.
    Member,
    /// An empty node, or one of another cluster.
    Stranger,
    /// A process that does not say who it is: it is paused, needs TLS, or is another program.
    Unknown,
}

impl Recover {
    pub async fn run(self, format: Format) -> Result {
        let split = |dirs: &String| dirs.split(',').map(|dir| dir.trim().into()).collect();
        let nodes: Vec<Vec<PathBuf>> = self.data.iter().map(split).collect();
        nodes
            .iter()
            .flatten()
            .try_for_each(|dir| check_owner(dir))?;
        private::keep_from_others(&[]);
        let options = RecoveryOptions {
            new_cluster: self.new_cluster,
            lost: self.lost.map(BTreeSet::from_iter),
        };
        let recovery = Recovery::read(Arc::new(RealDisk), &nodes, options).map_err(failed)?;
        let report = recovery.report();
        if self.dry_run || !report.is_needed {
            let recovered = false;
            return format.print(&Output { recovered, report }, || {
                text::findings(report) + text::unchanged(report)
            });
        }
        if !self.new_cluster {
            check_others(&recovery).await?;
        }
        match format.is_json() {
            false => print(&text::findings(report))?,
            true if self.yes => {}
            true => note(text::findings(report)),
        }
        if !self.yes {
            confirm().await?;
        }
        let report = &recovery.apply().map_err(|error| {
            let tip = "remove the cause and repeat the command; the nodes may not start until then";
            CliError::failed_with_tip(error.to_string(), tip)
        })?;
        let recovered = true;
        format.print(&Output { recovered, report }, || text::next_steps(report))
    }
}

fn failed(error: RecoveryError) -> CliError {
    match error {
        RecoveryError::Refused { problem, advice } => CliError::failed_with_tip(problem, advice),
        error => CliError::failed(error.to_string()),
    }
}

/// The node could not write to files that root has created.
fn check_owner(dir: &Path) -> Result {
    let owner = std::fs::metadata(dir.join("meta.properties")).map_or(0, |file| file.uid());
    if owner == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    Err(CliError::failed_with_tip(
        format!("{} belongs to the user with id {owner}", dir.display()),
        format!("run the command as that user, for example with sudo -u '#{owner}'"),
    ))
}

/// Fails if another node of the cluster may run. It could have newer data, or be part of a majority.
async fn check_others(recovery: &Recovery) -> Result {
    let cluster_id = recovery.previous_cluster_id();
    let others = recovery.addresses_of_others();
    let running = join_all(others.iter().map(async |(id, addresses)| {
        let addresses: Vec<Address> = addresses
            .iter()
            .map(|(host, port)| Address::new(host.as_str(), *port))
            .collect();
        let found = join_all(addresses.iter().map(|at| visit(at, cluster_id))).await;
        let at = |wanted| Some(&addresses[found.iter().position(|it| *it == wanted)?]);
        let unknown = at(Found::Unknown).filter(|_| at(Found::Stranger).is_none());
        let member = at(Found::Member).map(|at| format!("node {id} answers at {at}"));
        member.or(unknown.map(|at| format!("a process listens at {at}, the address of node {id}")))
    }));
    let running: Vec<String> = running.await.into_iter().flatten().collect();
    if running.is_empty() {
        return Ok(());
    }
    Err(CliError::failed_with_tip(
        format!("the cluster still runs: {}", running.join("; ")),
        "nothing was changed. If most voters still have their data, start them: the cluster needs no recovery. Otherwise stop all nodes and repeat the command. For a copy of the data directories, use --new-cluster",
    ))
}

async fn visit(address: &Address, cluster_id: &str) -> Found {
    let resolver = Resolver::default();
    let Ok(resolved) = resolver.resolve(&address.host, LOOK_UP).await else {
        return Found::Nothing;
    };
    let with_port = |ip| SocketAddr::new(ip, address.port);
    let targets: Vec<SocketAddr> = resolved.addresses.into_iter().map(with_port).collect();
    let connecting = TcpStream::connect(&targets[..]);
    if !matches!(timeout(TIMEOUT, connecting).await, Ok(Ok(_))) {
        return Found::Nothing;
    }
    let greeting = async { greet(&open(address, -1, None, &resolver).await?, -1).await };
    match timeout(TIMEOUT, greeting).await {
        Ok(Ok(greeted)) if greeted.cluster_id == cluster_id => Found::Member,
        Ok(Ok(_)) => Found::Stranger,
        _ => Found::Unknown,
    }
}

async fn confirm() -> Result {
    if !io::stdin().is_terminal() {
        return Err(CliError::failed_with_tip(
            "nothing was changed",
            "pass --yes to recover without asking",
        ));
    }
    match is_confirmed("Recover? This cannot be undone.").await {
        true => Ok(()),
        false => Err(CliError::failed("nothing was changed")),
    }
}
