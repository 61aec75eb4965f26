//! Who this node is: its number, and the cluster that it continues, joins or creates.
//!
//! A data directory with a voter file continues in its cluster, whatever the configuration says
//! about other nodes.

use std::path::Path;
use std::sync::Arc;

use super::StartError;
use super::addresses::OwnListeners;
use super::joining::{self, Joiner, Outcome};
use super::listening::Sockets;
use klamm_base::config::protection::Protection;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::disk::Disk;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Roles;
use klamm_controller::quorum::{Start, inspect};
use klamm_network::connection::{Address, Resolver};
use klamm_network::peer::kept_secret::KeptSecret;
use klamm_network::peer::secret::Secrets;

pub(super) struct Identity {
    /// With the effective `node.id`.
    pub settings: Settings,
    pub secret: KeptSecret,
    pub start: Start,
    /// The cluster that has just admitted this node.
    pub cluster_id: Option<String>,
    /// The other nodes of that cluster.
    pub members: Vec<(BrokerId, Address)>,
    /// If this node creates a cluster: the nodes that will form it, with this one.
    pub listed_nodes: usize,
}

/// Finds out who this node is. With an empty directory and other nodes in the configuration, this
/// takes until one of them has admitted it. `dir` is the directory of the metadata log. `caller` is a
/// member of the cluster that expects this node.
pub(super) async fn find(
    settings: Settings,
    disk: &Arc<dyn Disk>,
    dir: &Path,
    sockets: Sockets,
    caller: Option<Address>,
    resolver: &Resolver,
) -> Result<(Identity, Sockets), StartError> {
    let config = BrokerConfig::of(&settings);
    let configured = Secrets::configured(&config.cluster);
    let secret = KeptSecret::open(dir, configured).map_err(|source| StartError::Secret {
        dir: dir.to_owned(),
        source,
    })?;
    let mut identity = Identity {
        settings,
        secret,
        start: Start::Found,
        cluster_id: None,
        members: Vec::new(),
        listed_nodes: 1,
    };
    if let Some(member) = inspect::member(&**disk, dir)? {
        identity.take_id(member.id);
        return Ok((identity, sockets));
    }
    let seeds = match caller {
        Some(caller) => vec![caller],
        None => joining::seeds(&config.cluster.controller_quorum_bootstrap_servers),
    };
    if seeds.is_empty() {
        return match joining::was_joining(&**disk, dir) {
            true => Err(StartError::JoinInterrupted(dir.to_owned())),
            false => may_found(&config).map(|()| (identity, sockets)),
        };
    }
    let listening = sockets.listen()?;
    let joiner = Joiner {
        seeds,
        resolver,
        node_id: identity.settings.chosen_node_id(),
        secret: &identity.secret,
        protection: Protection::of(&identity.settings),
        may_be_more_open: config.cluster.security_downgrade_enable,
        listeners: &OwnListeners::of(&config, &listening)?,
        tls: listening[config.node_listener()]
            .tls()
            .map(|tls| tls.client()),
        disk: disk.clone(),
        dir: dir.to_owned(),
    };
    match joiner.run(&listening).await? {
        Outcome::Joined(joined) => {
            identity.take_id(joined.node_id);
            identity.start = Start::Join {
                directory_id: joined.directory_id,
            };
            identity.cluster_id = Some(joined.cluster_id);
            identity.members = joined.members;
        }
        Outcome::Create { nodes } => {
            may_found(&config)?;
            identity.listed_nodes = nodes;
        }
    }
    Ok((identity, Sockets::Listening(listening)))
}

fn may_found(config: &BrokerConfig) -> Result<(), StartError> {
    match Roles::of(&config.node.process_roles) {
        Roles::Broker => Err(StartError::FounderMustVote),
        Roles::Both | Roles::Controller => Ok(()),
    }
}

impl Identity {
    fn take_id(&mut self, id: BrokerId) {
        if BrokerConfig::of(&self.settings).node.node_id != id {
            self.settings = std::mem::take(&mut self.settings).with_node_id(id);
        }
    }
}
