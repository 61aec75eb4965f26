//! Finds the other nodes again when this one starts, or when it has lost them. Their addresses, or
//! that of this node, may have changed in the meantime; each new connection tells both sides the
//! current ones.

use std::ops::RangeFrom;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::contacts::Contacts;
use super::joining;
use klamm_base::concerns::{Concern, Concerns};
use klamm_base::config::BrokerConfig;
use klamm_base::tasks::join_all;
use klamm_broker::Broker;
use klamm_network::connection::Address;
use klamm_network::peer::handshake::OTHER_SECRET;
use klamm_protocol::peer::Purpose;

/// Pause between two connections to a missing node. An empty node at its address waits only briefly
/// for them ([`klamm_network::peer::recall`]).
const CALL_EVERY: Duration = Duration::from_millis(100);
/// Pause between two searches of a starting node.
const SEARCH_EVERY: Duration = Duration::from_millis(500);
/// A node that hears of no leader for this time may be lost itself.
const LOST: Duration = Duration::from_secs(2);
/// The user learns after this time what a starting node waits for.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The log repeats that after this time.
const REMIND_AFTER: Duration = Duration::from_secs(60);

const NO_MAJORITY: &str = "waiting-for-majority";

/// The addresses at which nodes of the cluster were, or may be. After a restart of all machines, each
/// may have the address of another one.
pub(super) fn places(broker: &Broker, config: &BrokerConfig, own: Option<Address>) -> Vec<Address> {
    let seeds = joining::seeds(&config.cluster.controller_quorum_bootstrap_servers);
    let known = broker.peers.addresses().into_values();
    known.chain(own).chain(seeds).collect()
}

/// Connects to other nodes again and again while this one starts, and says what it waits for.
/// Nodes that do not answer at their last known address are looked for at `places`.
pub(super) async fn find(broker: &Broker, places: &[Address]) -> ! {
    let searching = async {
        let _concern = ClearOnDrop(broker.concerns());
        let (mut told, mut due) = (String::new(), Instant::now() + TIMEOUT);
        let patient_until = due;
        let mut turns = 0..;
        loop {
            let missing = connect(broker).await;
            if !missing.is_empty() || broker.controller.quorum().leader().is_none() {
                meet(broker, places, &mut turns).await;
            }
            if Instant::now() >= patient_until {
                let awaited = report(broker, &missing);
                if awaited != told || Instant::now() >= due {
                    info!("still starting: {awaited}");
                    (told, due) = (awaited, Instant::now() + REMIND_AFTER);
                }
            }
            sleep(contacts(broker).pause(SEARCH_EVERY, 0)).await;
        }
    };
    tokio::select! {
        never = searching => never,
        never = call(broker) => never,
    }
}

/// Raises a concern while the majority is missing. Returns what the start waits for.
fn report(broker: &Broker, missing: &[Missing]) -> String {
    let names: Vec<&str> = missing.iter().map(|it| &*it.name).collect();
    let unreached = match missing {
        [] => String::new(),
        _ => format!(" Not reached: {}.", names.join(", ")),
    };
    if let Some(leader) = broker.controller.quorum().leader() {
        broker.concerns().replace(NO_MAJORITY, []);
        return format!(
            "waiting until the controller, node {leader}, accepts this node.{unreached}"
        );
    }
    let id = broker.id;
    let concern = match missing.iter().find(|it| it.has_other_secret) {
        Some(Missing { name, .. }) => Concern {
            problem: format!("Node {id} has another cluster secret than {name}."),
            advice: format!(
                "Give node {id} the secret of the others, which 'klamm cluster token' prints there: restart it with --secret-file FILE or cluster.secret. To change the secret, follow docs/security.md."
            ),
        },
        None => Concern {
            problem: format!(
                "Node {id} waits for a majority of the voters of the metadata quorum.{unreached}"
            ),
            advice: if broker.peers.has_met_old_release() {
                format!(
                    "To put off the upgrade, start node {id} with its previous binary. That works until a majority of the voters has run the new one."
                )
            } else {
                "Start the other nodes. If they are permanently lost, 'klamm cluster recover' continues without them.".into()
            },
        },
    };
    let awaited = format!("{} {}", concern.problem, concern.advice);
    broker
        .concerns()
        .raise(NO_MAJORITY, &id.to_string(), concern);
    awaited
}

struct ClearOnDrop<'a>(&'a Concerns);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        self.0.replace(NO_MAJORITY, []);
    }
}

/// Tells the other nodes the address of this one while it hears of no leader of the metadata quorum.
/// The leader may look for it at a wrong address, or may have removed it. This node would not notice,
/// because its own connections still work.
pub(super) async fn return_to(broker: Arc<Broker>, places: Vec<Address>, stop: CancellationToken) {
    let (mut leaders, mut turns) = (broker.controller.quorum().leaders(), 0..);
    let returning = async {
        while leaders.wait_for(Option::is_none).await.is_ok() {
            let searching = async {
                for attempts in 0..=u32::MAX {
                    sleep(contacts(&broker).pause(LOST, attempts)).await;
                    meet(&broker, &places, &mut turns).await;
                }
            };
            tokio::select! {
                _ = leaders.wait_for(Option::is_some) => {}
                () = searching => {}
                _ = call(&broker) => {}
            }
        }
    };
    stop.run_until_cancelled(returning).await;
}

/// Ends the concerns about other nodes that are no longer raised, and keeps their names resolved.
pub(super) async fn watch(broker: Arc<Broker>, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = broker.peers.watch_names() => {}
        never = broker.peers.notices().expire() => never,
    }
}

/// Connects to missing nodes as often as a leader would.
async fn call(broker: &Broker) -> ! {
    loop {
        sleep(contacts(broker).pause(CALL_EVERY, 0)).await;
        connect(broker).await;
    }
}

/// A node that was not reached.
struct Missing {
    name: String,
    has_other_secret: bool,
}

fn contacts(broker: &Broker) -> Contacts {
    Contacts {
        own: broker.id,
        known: broker.peers.addresses(),
        voters: broker.controller.quorum().possible_leaders(),
    }
}

/// Connects to the near nodes.
async fn connect(broker: &Broker) -> Vec<Missing> {
    let (peers, contacts) = (&broker.peers, contacts(broker));
    let near: Vec<_> = contacts.near().collect();
    let connecting = near.into_iter().map(async |(id, address)| {
        let error = peers.connection(*id, Purpose::Requests).await.err()?;
        debug!(node = id, %error, "cannot connect to another node");
        Some(Missing {
            name: format!("node {id} at {address}"),
            has_other_secret: error.to_string().contains(OTHER_SECRET),
        })
    });
    join_all(connecting).await.into_iter().flatten().collect()
}

/// Exchanges addresses with nodes at `places` and at the known addresses.
async fn meet(broker: &Broker, places: &[Address], turns: &mut RangeFrom<usize>) {
    let (peers, contacts) = (&broker.peers, contacts(broker));
    let all = contacts.to_search(places, turns.next().unwrap_or_default());
    for met in join_all(all.into_iter().map(|address| peers.meet(address))).await {
        if let Err(error) = met {
            debug!(%error, "found no other node at an address");
        }
    }
}
