//! The start of a node with an empty data directory that has other nodes in its configuration: it
//! joins their cluster, or creates one with them.
//!
//! Invariants:
//! - the id of the data directory is on the disk before the cluster learns it. A node that stops
//!   while it joins gets the same number when it starts again
//! - the node keeps trying for as long as the cause may pass, and says what it waits for

mod answering;
mod seeds;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use tokio::time::{sleep, timeout};
use tracing::info;
use uuid::Uuid;

use self::seeds::{Seed, Step, next_step};
use super::StartError;
use super::addresses::OwnListeners;
use klamm_base::ErrorCode;
use klamm_base::config::protection::Protection;
use klamm_base::disk::Disk;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::uuid64;
use klamm_base::tasks::join_all;
use klamm_network::connection::{Address, ClientError, Connection, Resolver};
use klamm_network::peer::handshake::{Greeted, Introduction, address_of, greet, introduce, open};
use klamm_network::peer::kept_secret::KeptSecret;
use klamm_network::peer::old_releases::OLD_RELEASE;
use klamm_network::peer::own_address::is_loopback;
use klamm_network::peer::secret::Secrets;
use klamm_network::security::tls::TlsClient;
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::{JoinClusterRequest, VERSION};
use klamm_server::listener::Listener;

/// File with the id of the data directory, while the node joins.
const JOINING: &str = "directory.id";
/// Longest time to ask one node who it is.
const ASKING: Duration = Duration::from_secs(3);
/// Pause before the nodes are asked again.
const RETRY_AFTER: Duration = Duration::from_millis(300);

/// A node that has no cluster yet.
pub(super) struct Joiner<'a> {
    /// At least one.
    pub seeds: Vec<Address>,
    pub resolver: &'a Resolver,
    /// `node.id`, if it is configured.
    pub node_id: Option<BrokerId>,
    pub secret: &'a KeptSecret,
    pub protection: Protection,
    /// `security.downgrade.enable`
    pub may_be_more_open: bool,
    pub listeners: &'a OwnListeners,
    /// The TLS of the listeners for nodes, if they use it.
    pub tls: Option<TlsClient>,
    pub disk: Arc<dyn Disk>,
    /// Directory of the metadata log.
    pub dir: PathBuf,
}

/// The cluster that has admitted this node.
pub(super) struct Joined {
    pub directory_id: Uuid,
    pub cluster_id: String,
    pub node_id: BrokerId,
    pub members: Vec<(BrokerId, Address)>,
}

pub(super) enum Outcome {
    Joined(Joined),
    /// This node must create a cluster, which the listed nodes will join. `nodes` includes this one.
    Create {
        nodes: usize,
    },
}

/// What an address in the configuration leads to.
enum Found {
    Own,
    /// With the nonce that identifies the process. The list may have several addresses of one.
    Searching(Uuid),
    Member(Box<Connection>, Greeted),
    Unreachable(ClientError),
}

/// Why a cluster has not admitted this node.
enum Refusal {
    /// Trying again would not help.
    Final(StartError),
    /// The cause may pass.
    Now(String),
}

impl Joiner<'_> {
    pub(super) async fn run(&self, listening: &[Listener]) -> Result<Outcome, StartError> {
        let nonce = Uuid::new_v4();
        tokio::select! {
            joined = self.search(nonce) => joined,
            () = answering::answer(listening, nonce) => unreachable!("it answers until it is dropped"),
        }
    }

    async fn search(&self, nonce: Uuid) -> Result<Outcome, StartError> {
        let mut told = String::new();
        loop {
            let mut found = join_all(self.seeds.iter().map(|seed| self.ask(seed, nonce))).await;
            let seen: Vec<Seed> = found.iter().map(Found::seed).collect();
            let waits_for = match next_step(&seen) {
                Step::Found => {
                    let others: BTreeSet<Uuid> = found.iter().filter_map(Found::searcher).collect();
                    return Ok(Outcome::Create {
                        nodes: others.len() + 1,
                    });
                }
                Step::Wait => self.awaited(&found),
                Step::Join(at) => match self.enter(found.swap_remove(at), nonce).await {
                    Ok(joined) => return Ok(Outcome::Joined(joined)),
                    Err(Refusal::Final(error)) => return Err(error),
                    Err(Refusal::Now(why)) => why,
                },
            };
            if told != waits_for {
                info!("not in a cluster yet, trying again: {waits_for}");
                told = waits_for;
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Asks the node at an address who it is.
    async fn ask(&self, seed: &Address, nonce: Uuid) -> Found {
        let asking = async {
            let connection = open(seed, -1, self.tls.clone(), self.resolver).await?;
            let greeted = greet(&connection, -1).await?;
            Ok((connection, greeted))
        };
        match timeout(ASKING, asking).await {
            Ok(Ok((_, greeted))) if greeted.nonce() == nonce => Found::Own,
            Ok(Ok((_, greeted))) if greeted.node_id < 0 => Found::Searching(greeted.nonce()),
            Ok(Ok((connection, greeted))) => Found::Member(Box::new(connection), greeted),
            Ok(Err(error)) => Found::Unreachable(error),
            Err(_) => Found::Unreachable(ClientError::ConnectTimeout {
                address: seed.clone(),
                waited: ASKING,
            }),
        }
    }

    /// What this node waits for, for the log.
    fn awaited(&self, found: &[Found]) -> String {
        let unreachable: Vec<String> = found
            .iter()
            .filter_map(|found| match found {
                Found::Unreachable(error) => Some(error.to_string()),
                _ => None,
            })
            .collect();
        match (&found[0], &unreachable[..]) {
            (Found::Own, _) => format!(
                "this node creates the cluster when all others in controller.quorum.bootstrap.servers have answered; {}",
                unreachable.join("; ")
            ),
            (Found::Searching(_), _) => format!("{} has no cluster yet, either", self.seeds[0]),
            (_, []) => format!("waiting for {}", self.seeds[0]),
            (_, unreachable) => {
                let hint = match self.seeds.iter().all(|seed| is_loopback(&seed.host)) {
                    true => "",
                    false => {
                        ". A node that listens on localhost can be reached from its own machine only; --listen 0.0.0.0:PORT changes that"
                    }
                };
                unreachable.join("; ") + hint
            }
        }
    }

    /// Asks a node for admission to its cluster.
    async fn enter(&self, found: Found, nonce: Uuid) -> Result<Joined, Refusal> {
        let Found::Member(connection, greeted) = found else {
            return Err(Refusal::Now("the node has left its cluster".into()));
        };
        if !connection.versions().is_klamm() {
            return Err(Refusal::Final(StartError::NotAdmitted(OLD_RELEASE.into())));
        }
        let ip = connection.local().map(|local| local.ip().to_canonical());
        let own = self.listeners.for_nodes(ip.filter(|ip| !ip.is_loopback()));
        let proven = self.secret.get();
        if let Some(secret) = proven {
            let own = Introduction {
                address: Some(own.clone()),
                ..Introduction::default()
            };
            let proving = introduce(&connection, &greeted, secret, Purpose::Requests, own);
            proving.await.map_err(|error| match error {
                ClientError::Refused { .. } => {
                    Refusal::Final(StartError::OtherSecret(connection.address().clone()))
                }
                error => Refusal::Now(error.to_string()),
            })?;
        }
        let directory_id = directory_id(&*self.disk, &self.dir).map_err(Refusal::Final)?;
        let host = match self.listeners.adapts() {
            true => String::new(),
            false => own.host,
        };
        let request = JoinClusterRequest {
            directory_id,
            node_id: self.node_id.unwrap_or(-1),
            host: StrBytes::from_string(host),
            port: own.port.into(),
            nonce,
            protection: StrBytes::from_string(self.protection.to_text()),
            may_be_more_open: self.may_be_more_open,
        };
        let answer = connection.send_version(&request, VERSION).await;
        let answer = answer.map_err(|error| Refusal::Now(error.to_string()))?;
        match ErrorCode::try_from_code(answer.error_code) {
            None => {}
            Some(code) if code.is_retriable() => {
                return Err(Refusal::Now(answer.error_message.to_string()));
            }
            Some(_) => {
                let why = answer.error_message.to_string();
                return Err(Refusal::Final(StartError::NotAdmitted(why)));
            }
        }
        self.keep_secret(&answer.secret).map_err(Refusal::Final)?;
        let mut members: Vec<(BrokerId, Address)> =
            answer.members.iter().filter_map(address_of).collect();
        // This address is known to work; the registered one may not.
        let seed = connection.address().clone();
        match members.iter_mut().find(|(id, _)| *id == greeted.node_id) {
            Some((_, address)) if is_loopback(&address.host) => *address = seed,
            Some(_) => {}
            None => members.push((greeted.node_id, seed)),
        }
        Ok(Joined {
            directory_id,
            cluster_id: answer.cluster_id.to_string(),
            node_id: answer.node_id,
            members,
        })
    }

    /// Later starts need the secret, too, but no configuration. `told` is empty if this node already
    /// knows it.
    fn keep_secret(&self, told: &str) -> Result<(), StartError> {
        let kept = match told.is_empty() {
            true => self.secret.get_or_create().map(drop),
            false => {
                let secret = Secrets::parse(told).map_err(StartError::NotAdmitted)?;
                self.secret.adopt(secret)
            }
        };
        kept.map_err(|source| StartError::Secret {
            dir: self.dir.clone(),
            source,
        })
    }
}

impl Found {
    fn searcher(&self) -> Option<Uuid> {
        match self {
            Found::Searching(nonce) => Some(*nonce),
            _ => None,
        }
    }

    fn seed(&self) -> Seed {
        match self {
            Found::Own => Seed::Own,
            Found::Searching(_) => Seed::Searching,
            Found::Member(..) => Seed::Member,
            Found::Unreachable(_) => Seed::Unreachable,
        }
    }
}

/// The id of the data directory, which is chosen before the first request for admission.
fn directory_id(disk: &dyn Disk, dir: &Path) -> Result<Uuid, StartError> {
    let path = dir.join(JOINING);
    let failed = |source| StartError::Joining {
        path: path.clone(),
        source,
    };
    if disk.exists(&path) {
        let text = disk.read(&path).map_err(failed)?;
        let id = std::str::from_utf8(&text).ok().and_then(uuid64::parse);
        return id.ok_or_else(|| failed(std::io::Error::other("it contains no id")));
    }
    let id = uuid64::random();
    disk.replace(&path, uuid64::to_string(id).as_bytes())
        .map_err(failed)?;
    Ok(id)
}

/// Whether the node stopped while it joined a cluster.
pub(super) fn was_joining(disk: &dyn Disk, dir: &Path) -> bool {
    disk.exists(&dir.join(JOINING))
}

/// Removes what is needed only until the node has its metadata log.
pub(super) fn done(disk: &dyn Disk, dir: &Path) {
    let _ = disk.remove_file(&dir.join(JOINING));
}

/// The configured addresses.
pub(super) fn seeds(configured: &[String]) -> Vec<Address> {
    configured
        .iter()
        .filter_map(|text| Address::from_str(text).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::simulated::SimulatedDisk;

    #[test]
    fn directory_keeps_its_id_until_it_is_a_member() {
        let (disk, dir) = (SimulatedDisk::default(), Path::new("/d"));
        disk.create_dir_all(dir).unwrap();
        assert!(!was_joining(&disk, dir));
        let id = directory_id(&disk, dir).unwrap();
        assert!(was_joining(&disk, dir));
        assert_eq!(directory_id(&disk, dir).unwrap(), id);
        done(&disk, dir);
        assert!(!was_joining(&disk, dir));
        assert_ne!(directory_id(&disk, dir).unwrap(), id);
    }
}
