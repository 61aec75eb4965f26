//! Finds out who answers at an address, and which process each other node is.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use uuid::Uuid;

use super::Peers;
use super::handshake::{self, Greeted, Introduction, greet};
use super::occupant::{Occupant, Verdict};
use crate::connection::{Address, ClientError, Connection};
use klamm_base::ErrorCode;
use klamm_base::concerns::Concern;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_protocol::peer::Purpose;

/// Longest time for a visit. The handshake that waits for it has twice as long.
const VISIT: Duration = Duration::from_secs(1);
/// Enough for the third name server, with the usual 5 s for each.
const FIRST_LOOK_UP: Duration = Duration::from_secs(15);

/// The kind of concern about the address of a member at which something else answers.
pub(super) const WRONG_ADDRESS: &str = "other-node-at-address";

/// What to do with a copy of a data directory.
pub const COPY_ADVICE: &str = "Stop the copy. To run a backup as a separate cluster, use 'klamm cluster recover --new-cluster --data DIR' first. To replace a lost node, start an empty one with its node.id.";

impl Peers {
    /// Finds out who answers at an address. The node there learns nothing about this one.
    pub fn visit<'a>(&'a self, address: &'a Address) -> BoxFuture<'a, Occupant> {
        Box::pin(async move { self.visit_as(-1, address).await })
    }

    /// Finds out whether another process answers as this node at an address. That process reports
    /// the attempt.
    pub async fn find_original(&self, address: &Address) -> Verdict {
        let occupant = self.visit_as(self.id, address).await;
        occupant.judge(self.id, self.process_id, true)
    }

    async fn visit_as(&self, caller: BrokerId, address: &Address) -> Occupant {
        // A slow name server must not make a running node seem silent.
        if self
            .resolver
            .resolve(&address.host, FIRST_LOOK_UP)
            .await
            .is_err()
        {
            return Occupant::Silent;
        }
        let visiting = async {
            let tls = self.tls.get().map(|tls| tls.client());
            let connection = handshake::open(address, caller, tls, &self.resolver).await?;
            let greeted = greet(&connection, caller).await?;
            self.identify(caller, &connection, &greeted).await
        };
        match timeout(VISIT, visiting).await {
            Ok(Ok(occupant)) => occupant,
            Ok(Err(ClientError::Connect { source, .. }))
                if source.kind() == ErrorKind::ConnectionRefused =>
            {
                Occupant::Vacant
            }
            Ok(Err(ClientError::Refused { .. } | ClientError::NotKafka { .. })) => Occupant::Vacant,
            _ => Occupant::Silent,
        }
    }

    async fn identify(
        &self,
        caller: BrokerId,
        connection: &Connection,
        greeted: &Greeted,
    ) -> Result<Occupant, ClientError> {
        let id = greeted.node_id;
        if id < 0 {
            return Ok(Occupant::Joining(greeted.nonce()));
        }
        // A process that may be a copy must not introduce itself to other members.
        let is_other = self.is_other_cluster(&greeted.cluster_id) || (caller >= 0 && id != caller);
        let Some(secret) = self.secret.get().filter(|_| !is_other) else {
            return Ok(Occupant::Vacant);
        };
        let own = Introduction {
            process_id: self.process_id,
            ..Introduction::default()
        };
        let answer = handshake::introduce(connection, greeted, secret, Purpose::Requests, own);
        let process_id = answer.await?.process_id;
        Ok(Occupant::Member { id, process_id })
    }

    /// Decides whether a process that has proven the secret is node `id`. If so, records it with the
    /// address that it has told. For `is_unfenced` see [`Occupant::judge`].
    pub async fn recognize(
        &self,
        id: BrokerId,
        process_id: Uuid,
        address: Option<Address>,
        is_unfenced: bool,
    ) -> Verdict {
        let (known_process, known_address) = {
            let state = self.state.lock();
            let process = state.processes.get(&id).copied();
            (process, state.addresses.get(id).cloned())
        };
        let is_known = known_process == Some(process_id);
        if let Some(known) = known_address.filter(|_| !is_known && !has_bug(Bug::CopyReplacesNode))
        {
            let verdict = self.visit(&known).await.judge(id, process_id, is_unfenced);
            if verdict != Verdict::Accepted {
                return verdict;
            }
        }
        self.state.lock().processes.insert(id, process_id);
        if let Some(address) = address {
            self.learn(id, address);
        }
        Verdict::Accepted
    }

    /// Whether no other process has become node `id` since this one was recognized.
    pub fn is_current(&self, id: BrokerId, process_id: Uuid) -> bool {
        let state = self.state.lock();
        let known = state.processes.get(&id);
        known.is_none_or(|known| *known == process_id)
    }

    /// Whether this process is the last one that was recognized as node `id`.
    pub fn has_recognized(&self, id: BrokerId, process_id: Uuid) -> bool {
        self.state.lock().processes.get(&id) == Some(&process_id)
    }

    /// Something else has answered at the address of member `id`. A single node of another cluster
    /// may be that member with an empty disk, so it learns that it is expected.
    pub(super) async fn met_other(&self, id: BrokerId, connection: &Connection, greeted: &Greeted) {
        if greeted.node_id < 0 {
            return;
        }
        let address = connection.address();
        let concern = match self.is_other_cluster(&greeted.cluster_id) {
            true => Concern {
                problem: format!(
                    "A node of another cluster answers at {address}, the address of node {id}."
                ),
                advice: format!(
                    "If that is node {id} with an empty disk, stop it, move its data directory away, and start it with the --join option that 'klamm cluster token' prints on a running node. If node {id} is permanently lost, use 'klamm cluster remove {id}'."
                ),
            },
            false => Concern {
                problem: format!(
                    "Node {} answers at {address}, the address of node {id}.",
                    greeted.node_id
                ),
                advice: format!(
                    "Start node {id} at a free address. If it is permanently lost, use 'klamm cluster remove {id}'."
                ),
            },
        };
        self.notices.raise(WRONG_ADDRESS, id, concern);
        if greeted.accepts_calls
            && self.is_other_cluster(&greeted.cluster_id)
            && let Some(secret) = self.secret.get()
        {
            let call = Introduction {
                expected_id: Some(id),
                ..self.introduction()
            };
            // The other node rejects a proof of another cluster in any case.
            let _ =
                handshake::introduce(connection, greeted, secret, Purpose::Requests, call).await;
        }
    }

    /// Another node has rejected this one.
    pub(super) fn on_rejected(&self, by: BrokerId, code: ErrorCode, message: &str) {
        let rejection = match code {
            ErrorCode::BrokerIdNotRegistered => Rejection::Removed(message.to_owned()),
            ErrorCode::DuplicateBrokerRegistration => {
                let concern = Concern {
                    problem: format!("Node {by} rejects this process: {message}."),
                    advice: COPY_ADVICE.into(),
                };
                self.notices.raise("rejected-as-copy", self.id, concern);
                Rejection::Copy(message.to_owned())
            }
            _ => return,
        };
        self.rejection.send_if_modified(|known| {
            let is_final = matches!(known, Some(Rejection::Removed(_)));
            if !is_final {
                *known = Some(rejection);
            }
            !is_final
        });
    }

    /// Waits until another node rejects this one in a way that `counts`.
    pub async fn rejected(&self, counts: fn(&Rejection) -> bool) -> Rejection {
        let mut rejections = self.rejection.subscribe();
        let found = rejections.wait_for(|found| found.as_ref().is_some_and(counts));
        let found = found.await.ok().and_then(|found| found.clone());
        found.expect("the sender is a field of self")
    }
}

/// Why the cluster does not accept this process as its node, in the words of the rejecting node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("{0}, so this data directory seems to be a copy. {COPY_ADVICE}")]
    Copy(String),
    #[error("{0}")]
    Removed(String),
}
