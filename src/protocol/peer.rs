//! The messages between nodes of a cluster. Clients never send them, and ApiVersions does not list
//! them.
//!
//! All of them exist in one version and use Kafka's flexible encoding (KIP-482). A later version of
//! klamm adds fields as tagged fields, so that nodes of both versions understand each other.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::fields::{api, fields};

/// The lowest key of these APIs. Kafka's keys are far below.
pub const FIRST_KEY: i16 = 10_000;

/// The version in which all these messages are sent.
pub const VERSION: i16 = 0;

/// The time between two keep-alives on a connection with this `silence_limit_ms`.
pub fn keep_alive_interval(silence_limit: Duration) -> Duration {
    silence_limit / 8
}

fields! {
    /// The first message on a connection between nodes. See `klamm_network::peer`.
    PeerHelloRequest {
        /// −1 while the node has no id, because it is joining the cluster.
        node_id: i32,
        nonce: Uuid,
    }
}

fields! {
    PeerHelloResponse {
        error_code: i16,
        node_id: i32,
        cluster_id: StrBytes,
        nonce: Uuid,
        /// The sender is a single node, and wants to know if a cluster expects a member at its
        /// address; see `klamm_network::peer::recall`.
        [tag 0] accepts_calls: bool,
    }
}

fields! {
    /// Proves that the sender knows the secret of the cluster.
    PeerProofRequest {
        proof: Bytes,
        /// What the connection is for; see [`Purpose`].
        purpose: i8,
        /// The address at which other nodes reach the sender; empty if it is not known.
        host: StrBytes,
        port: i32,
        /// Chosen at each start. It tells a node from a copy of its data directory.
        [tag 0] process_id: Uuid,
        /// The id of the sender's metadata log.
        [tag 1] directory_id: Uuid,
        [tag 2] cluster_id: StrBytes,
        /// The member that the sender expects at this address, if another cluster has answered.
        [tag 3] expected_id: i32 = -1,
        /// The broker epoch with which the sender's directory was last used, if that was at another
        /// address.
        [tag 4] epoch_before_move: i64 = -1,
        /// The number of recoveries that the directory knew at the start of the sender.
        [tag 5] generation: i64,
        /// Set while the cluster changes its secret; `proof` is then that of the previous one.
        [tag 6] proof_of_new_secret: Bytes,
        /// Above 0, the sender asks for a watched connection (decision 56). Its correlation ids are then
        /// the milliseconds since the response, and the receiver rejects requests that are older than this
        /// limit. While a response takes time, the receiver sends empty frames as keep-alives.
        [tag 7] silence_limit_ms: i32,
        /// Above 0, a watched connection ends those of the same process and purpose with lower numbers.
        [tag 8] connection_number: i64,
    }
}

fields! {
    PeerProofResponse {
        /// DUPLICATE_BROKER_REGISTRATION for a copy of a running node, BROKER_ID_NOT_REGISTERED for
        /// a node that is no longer a member.
        error_code: i16,
        /// Proves that the receiver knows the secret, too. Empty if the proof of the sender was wrong.
        proof: Bytes,
        [tag 0] process_id: Uuid,
        /// What went wrong, for the user.
        [tag 1] error_message: StrBytes,
        /// The leader of the metadata quorum, for a sender that has moved or does not seem to be a member.
        [tag 2] leader: Option<Member>,
        /// The receiver applies `silence_limit_ms`. A node of release 0.6 watches its end only if this is set.
        [tag 3] is_watched: bool,
    }
}

api!(10_000, 0..=0, PeerHelloRequest => PeerHelloResponse);
api!(10_001, 0..=0, PeerProofRequest => PeerProofResponse);

fields! {
    /// A node and its address for other nodes.
    Member {
        node_id: i32,
        host: StrBytes,
        port: i32,
    }
}

fields! {
    /// A node with an empty directory asks to become a member of the cluster.
    JoinClusterRequest {
        /// The id that the node chose for its metadata log. The same one gets the same node id.
        directory_id: Uuid,
        /// The configured `node.id`, or −1 to get a free one.
        node_id: i32,
        /// The address at which other nodes reach the sender. Without a host, it is the one from which
        /// the sender connects.
        host: StrBytes,
        port: i32,
        /// The nonce in the sender's responses to PeerHello, which identifies it under any address.
        [tag 0] nonce: Uuid,
        /// The security of the sender's configuration; see [`klamm_base::config::protection`].
        [tag 1] protection: StrBytes,
        /// The sender has `security.downgrade.enable`.
        [tag 2] may_be_more_open: bool,
    }
}

fields! {
    JoinClusterResponse {
        error_code: i16,
        /// What went wrong, for the user.
        error_message: StrBytes,
        cluster_id: StrBytes,
        node_id: i32,
        /// The secret of the cluster, if the sender did not know it and may learn it. While it is
        /// changed, the previous one follows in a second line.
        secret: StrBytes,
        members: Vec<Member>,
    }
}

api!(10_002, 0..=0, JoinClusterRequest => JoinClusterResponse);

fields! {
    /// A message of the metadata quorum. `controller/quorum/message.rs` defines its contents.
    QuorumMessageRequest {
        message: Bytes,
    }
}

fields! {
    QuorumMessageResponse {
        error_code: i16,
        message: Bytes,
    }
}

api!(10_003, 0..=0, QuorumMessageRequest => QuorumMessageResponse);

fields! {
    /// A request that only the active controller can decide, as another node received or made it.
    ForwardRequest {
        api_key: i16,
        api_version: i16,
        body: Bytes,
        /// The client that has requested a change, for the record of events.
        [tag 0] principal: StrBytes,
        [tag 1] client_address: StrBytes,
    }
}

fields! {
    ForwardResponse {
        /// An error of the whole request. NOT_CONTROLLER if the receiver is not the active
        /// controller; nothing was decided then.
        error_code: i16,
        error_message: StrBytes,
        /// The metadata offset that the sender must have applied to see the decision.
        metadata_offset: i64,
        body: Bytes,
    }
}

api!(10_004, 0..=0, ForwardRequest => ForwardResponse);

fields! {
    /// A user on the same machine asks how another node can join the cluster.
    JoinTokenRequest {}
}

fields! {
    JoinTokenResponse {
        error_code: i16,
        /// What went wrong, for the user.
        error_message: StrBytes,
        /// The address at which other nodes reach this one.
        host: StrBytes,
        port: i32,
        secret: StrBytes,
        /// Set while the cluster changes its secret.
        [tag 0] previous_secret: StrBytes,
        /// The node is secured by keys of its configuration, which a new node needs, too.
        [tag 1] needs_configuration: bool,
        /// The configs of the audit log that a new node needs, each as `key=value`.
        [tag 2] audit_configs: Vec<StrBytes>,
    }
}

api!(10_005, 0..=0, JoinTokenRequest => JoinTokenResponse);

/// The tagged field of a topic in WriteTxnMarkers that has its [`MarkerEpochs`].
pub const MARKER_EPOCHS_TAG: i32 = 10_000;

fields! {
    /// The leaders for which a coordinator has sent markers.
    MarkerEpochs {
        topic_id: Uuid,
        /// In the order of the topic's partitions in the request.
        leader_epochs: Vec<i32>,
        /// The topic has had the name earlier. It gets the marker only if the transaction is open in it.
        [tag 0] is_former: bool,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::ApiMessage;

    fn round_trip<M: ApiMessage + PartialEq + std::fmt::Debug>(message: M) -> Bytes {
        let mut bytes = BytesMut::new();
        message.write(&mut bytes, VERSION).unwrap();
        let bytes = bytes.freeze();
        assert_eq!(M::read(&mut bytes.clone(), VERSION).unwrap(), message);
        bytes
    }

    fn response() -> JoinClusterResponse {
        JoinClusterResponse {
            error_code: 41,
            error_message: StrBytes::from_static_str("no"),
            cluster_id: StrBytes::from_static_str("abc"),
            node_id: 3,
            secret: StrBytes::default(),
            members: vec![Member {
                node_id: 1,
                host: StrBytes::from_static_str("::1"),
                port: 9092,
            }],
        }
    }

    #[test]
    fn messages_are_read_as_written() {
        round_trip(response());
        round_trip(PeerProofRequest {
            proof: Bytes::from_static(b"proof"),
            purpose: 2,
            process_id: Uuid::from_u128(7),
            expected_id: 1,
            ..Default::default()
        });
        round_trip(PeerProofResponse {
            leader: response().members.pop(),
            ..Default::default()
        });
        round_trip(QuorumMessageRequest {
            message: Bytes::from(vec![7; 100_000]),
        });
    }

    #[test]
    fn incomplete_messages_are_errors() {
        let bytes = round_trip(response());
        for length in 0..bytes.len() {
            assert!(JoinClusterResponse::read(&mut bytes.slice(..length), VERSION).is_err());
        }
    }
}

/// What a connection to another node is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum Purpose {
    /// Messages of the metadata quorum.
    Quorum = 0,
    /// A broker's registration, heartbeats and ISR changes at the active controller.
    Control = 1,
    /// Forwarded requests.
    Requests = 2,
    // 3 and 4 are reserved.
    /// Transaction markers. Their responses wait for replicas.
    Markers = 5,
    /// Partitions that a transaction includes. Produce requests wait for the responses.
    Transactions = 6,
    /// Heartbeats of the leader of the metadata quorum.
    QuorumHeartbeat = 7,
    /// The state of share groups. Responses wait for replicas.
    ShareState = 8,
    /// Dead letters of share groups. A slow topic for them must not delay acknowledgements.
    DeadLetters = 9,
    /// Copies of damaged records.
    Repair = 10,
    /// Requests to connect to the sender. Their responses wait for that.
    Callback = 11,
    /// A [replication stream](super::replication) follows the handshake, instead of requests.
    Stream = 12,
    /// The steps of a restore point. Commits wait for their responses.
    Backup = 13,
    /// Questions about the lag of groups. Responses wait for disks.
    Lag = 14,
    /// Calls for the workers of share groups. Responses do not wait.
    Workers = 15,
    /// Erasures. Responses wait until segments are rewritten.
    Erasure = 16,
}

impl Purpose {
    const ALL: [Self; 15] = [
        Self::Quorum,
        Self::Control,
        Self::Requests,
        Self::Markers,
        Self::Transactions,
        Self::QuorumHeartbeat,
        Self::ShareState,
        Self::DeadLetters,
        Self::Repair,
        Self::Callback,
        Self::Stream,
        Self::Backup,
        Self::Lag,
        Self::Workers,
        Self::Erasure,
    ];

    /// Whether the connection is watched. The others have short timeouts or their own heartbeats.
    pub fn is_watched(self) -> bool {
        !matches!(self, Self::QuorumHeartbeat | Self::Callback | Self::Stream)
    }

    /// Whether a newer connection ends the older one. Raft needs no order, and a vote that has timed out
    /// must not end a slow snapshot.
    pub fn is_ordered(self) -> bool {
        self.is_watched() && self != Self::Quorum
    }

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|purpose| *purpose as i8 == code)
    }
}
