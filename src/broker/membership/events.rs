//! The events of this node: copies for other nodes, and the failures of its log directories.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::Broker;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::join_all;
use klamm_protocol::events::CopyEventsRequest;
use klamm_protocol::peer::{Purpose, VERSION};

/// Number of other nodes that keep an event.
const COPIES: usize = 2;
/// Most nodes that are asked to keep it.
const ATTEMPTS: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(2);

/// Gives the new events of this node to others, until `stop`. A failed attempt is not repeated.
pub async fn copy(broker: Arc<Broker>, stop: CancellationToken) {
    let copying = async {
        loop {
            let events = broker.events().take_uncopied().await;
            let keepers = keepers(&broker.controller.image(), broker.id);
            if keepers.is_empty() {
                continue;
            }
            let events = events.iter().map(|event| event.to_json().into()).collect();
            let request = CopyEventsRequest { events };
            let (mut keepers, mut missing) = (keepers.into_iter(), COPIES);
            // Together, because a stopping node cannot wait for one that does not answer.
            while missing > 0 && keepers.len() > 0 {
                let asked = keepers.by_ref().take(missing);
                let sent = asked.map(|id| timeout(TIMEOUT, send(&broker, id, &request)));
                let sent = join_all(sent).await;
                missing -= sent.iter().filter(|it| **it == Ok(Some(()))).count();
            }
        }
    };
    stop.run_until_cancelled(copying).await;
}

async fn send(broker: &Broker, to: BrokerId, request: &CopyEventsRequest) -> Option<()> {
    let connection = broker.peers.connection(to, Purpose::Requests).await.ok()?;
    connection
        .send_version(request, VERSION)
        .await
        .ok()
        .map(drop)
}

/// The running nodes with the next ids, those in other racks first.
fn keepers(image: &MetadataImage, own: BrokerId) -> Vec<BrokerId> {
    let rack = image.broker(own).and_then(|broker| broker.rack.as_ref());
    let others = image.brokers().values();
    let mut others: Vec<_> = others.filter(|it| it.id != own && !it.fenced).collect();
    others.sort_by_key(|it| (it.rack.as_ref() == rack, it.id < own, it.id));
    others.iter().take(ATTEMPTS).map(|it| it.id).collect()
}

/// Records each failed log directory that is not in `known` yet.
pub(super) fn report_failed_directories(broker: &Broker, known: &mut BTreeSet<PathBuf>) {
    let (id, logs) = (broker.id, &broker.replicas.logs);
    let mut report = |path: &Path, reason: &dyn std::fmt::Display| {
        if known.insert(path.to_owned()) {
            let path = path.display();
            let message = format!("The log directory {path} of node {id} failed: {reason}.");
            let event = Event::new(Kind::DirectoryFailed, message).node(id);
            broker.events().record(event);
        }
    };
    for directory in logs.directories() {
        if let Some(offline) = directory.offline() {
            report(directory.path(), &offline.reason);
        }
    }
    for unusable in logs.unusable_directories() {
        report(&unusable.path, &unusable.reason);
    }
}
