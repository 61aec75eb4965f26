//! How nodes that have Kafka's keys find each other. Pure.
//!
//! Invariant: nodes that Kafka would join into one cluster never start as separate ones.

use super::demands::AUTHORIZER;
use crate::config_import::{Given, listeners};
use klamm_base::config::listeners::Listener;

pub(super) const SEEDS: &str = "controller.quorum.bootstrap.servers";
const VOTERS: &str = "controller.quorum.voters";
const CONTROLLERS: &str = "controller.listener.names";
const ROLES: &str = "process.roles";
const ZOOKEEPER: &str = "zookeeper.connect";

const OWN_SEEDS: &str =
    "list the nodes in KLAMM_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, and set KLAMM_CLUSTER_SECRET";

/// The beginning of the secrets that klamm derives for open clusters.
const OPEN_SECRET: &str = "of-an-open-cluster-";

/// The other nodes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Seeds {
    /// Kafka's key that names them.
    pub key: &'static str,
    pub addresses: String,
    pub note: Option<String>,
}

/// Removes the keys about the cluster from `given`. Returns `None` for a single node, and for one whose
/// user has named the other nodes. An error has the key that klamm cannot follow.
pub(super) fn arrange(
    given: &mut Given,
    is_set: &dyn Fn(&str) -> bool,
) -> Result<Option<Seeds>, (&'static str, String)> {
    let has_one_role = |roles: String| listeners::elements(&roles).count() == 1;
    if given.remove(ROLES).is_some_and(has_one_role) && !is_set(ROLES) {
        let why = "klamm follows Kafka's variables only for nodes with both roles; remove the services of the controllers, and make the brokers the voters";
        return Err((ROLES, why.into()));
    }
    let controllers = controllers(given);
    if is_set(SEEDS) {
        return Ok(None);
    }
    let Some((key, addresses)) = controllers else {
        return match given.contains_key(ZOOKEEPER) && expects_others(given) {
            true => Err((
                ZOOKEEPER,
                format!(
                    "klamm has no ZooKeeper to find the other nodes; {OWN_SEEDS}. For a single node, remove this variable"
                ),
            )),
            false => Ok(None),
        };
    };
    let unknown = || {
        (
            key,
            format!("the ports of the nodes are unknown; {OWN_SEEDS}"),
        )
    };
    if is_set("listeners") {
        return Err(unknown());
    }
    if keep_controller_listener(given) {
        return Ok(Some(Seeds {
            key,
            addresses: addresses.join(","),
            note: None,
        }));
    }
    let port = port_for_nodes(given).ok_or_else(unknown)?;
    let hosts = addresses.iter().filter_map(|it| it.rsplit_once(':'));
    let addresses: Vec<_> = hosts.map(|(host, _)| format!("{host}:{port}")).collect();
    Ok(Some(Seeds {
        key,
        addresses: addresses.join(","),
        note: Some(format!(
            "klamm looks for these hosts at port {port}, because it has no listener for controllers"
        )),
    }))
}

/// Takes the addresses of Kafka's controllers. `None` if this node is the only one.
fn controllers(given: &mut Given) -> Option<(&'static str, Vec<String>)> {
    let mut take = |key| given.remove(key).filter(|it| !it.is_empty());
    let (voters, seeds) = (take(VOTERS), take(SEEDS));
    let Some(voters) = voters else {
        let seeds = seeds?;
        return Some((SEEDS, listeners::elements(&seeds).map(Into::into).collect()));
    };
    let voters = listeners::elements(&voters).map(|it| it.split_once('@').unwrap_or(("", it)));
    let mut voters: Vec<_> = voters.map(|(id, at)| (id.parse().ok(), at)).collect();
    // The first address creates the cluster, so all nodes need the same order.
    voters.sort();
    let is_single = matches!(voters[..], [(id, _)] if id == node_id(given).or(Some(1)));
    let addresses = voters.iter().map(|(_, at)| (*at).to_owned());
    (!is_single).then(|| (VOTERS, addresses.collect()))
}

fn node_id(given: &Given) -> Option<i32> {
    given
        .get("node.id")
        .or(given.get("broker.id"))?
        .parse()
        .ok()
}

/// The signs of a second broker in a configuration for ZooKeeper.
fn expects_others(given: &Given) -> bool {
    let has_replicas =
        |(key, value): (&String, &String)| key.ends_with("replication.factor") && value != "1";
    node_id(given).is_some_and(|id| id > 1) || given.iter().any(has_replicas)
}

/// Makes the listener for controllers an ordinary one, so that the addresses of the voters work. It then
/// serves clients, too, so this is done only if all listeners are open.
fn keep_controller_listener(given: &mut Given) -> bool {
    let list = given.get("listeners").cloned().unwrap_or_default();
    let is_of_controllers =
        |it: &&str| listeners::is_of_controllers(&listeners::name_of(it), given);
    let (own, mut all): (Vec<_>, Vec<_>) = listeners::elements(&list).partition(is_of_controllers);
    let is_secured = |text: &&str| {
        let protocol = listeners::protocol_of(&listeners::name_of(text), given);
        protocol.is_some_and(|it| it != "PLAINTEXT")
    };
    if own.is_empty()
        || own.iter().any(is_secured)
        || listeners::has_secured(&all.join(","), given)
        || given.get(AUTHORIZER).is_some_and(|it| !it.is_empty())
    {
        return false;
    }
    // Last, because the first listener is the default for nodes and commands.
    all.extend(own);
    let pair = |text: &&str| format!("{}:PLAINTEXT", listeners::name_of(text));
    let map: Vec<_> = all.iter().map(pair).collect();
    given.insert(listeners::MAP.into(), map.join(","));
    given.insert("listeners".into(), all.join(","));
    given.remove(CONTROLLERS);
    true
}

/// The port of the listener between brokers.
fn port_for_nodes(given: &Given) -> Option<u16> {
    let name = given.get("inter.broker.listener.name");
    let name = name.or(given.get("security.inter.broker.protocol"));
    let name = name.map_or("PLAINTEXT", String::as_str);
    let lists = ["advertised.listeners", "listeners"].into_iter();
    let all = lists.flat_map(|key| given.get(key));
    let mut all = all.flat_map(|list| listeners::elements(list).flat_map(Listener::parse));
    let found = all.find(|it| it.name.eq_ignore_ascii_case(name));
    found.map(|it| it.port)
}

/// A cluster secret that all nodes with this cluster id share. It gives no protection, like an open cluster
/// of Kafka.
pub(super) fn open_secret(cluster_id: &str) -> String {
    format!("{OPEN_SECRET}{:08x}", crc32c::crc32c(cluster_id.as_bytes()))
}

pub fn is_open_secret(secret: &str) -> bool {
    secret.starts_with(OPEN_SECRET)
}
