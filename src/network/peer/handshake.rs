//! The handshake with which a connection between nodes begins. Both sides prove that they know the
//! secret of the cluster.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::CONNECT_TIMEOUT;
use super::secret::{Greeting, Secret, Secrets, Side};
use crate::connection::{Address, ClientError, ClientOptions, Connection, Resolver};
use crate::security::tls::TlsClient;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::{Member, PeerHelloRequest, PeerProofRequest, VERSION};

/// How the client ids of connections between nodes begin.
pub const CLIENT_IDS: [&str; 2] = ["klamm-node-", "klamm-joining-node"];

/// The answer of a node to the first message.
pub struct Greeted {
    /// −1 if the node has no cluster yet.
    pub node_id: BrokerId,
    /// Empty if the node has no cluster yet.
    pub cluster_id: String,
    /// See [`super::recall`].
    pub accepts_calls: bool,
    greeting: Greeting,
}

impl Greeted {
    /// The random number of the other node. A node without a cluster sends the same one in all its
    /// answers, so that it recognizes itself.
    pub fn nonce(&self) -> Uuid {
        self.greeting.called_nonce
    }
}

/// Opens a connection that other nodes recognize as one between nodes. `id` is −1 for a node that
/// is joining the cluster.
pub fn open<'a>(
    address: &'a Address,
    id: BrokerId,
    tls: Option<TlsClient>,
    resolver: &'a Resolver,
) -> BoxFuture<'a, Result<Connection, ClientError>> {
    Box::pin(async move {
        let client_id = match id {
            ..0 => CLIENT_IDS[1].to_owned(),
            id => format!("{}{id}", CLIENT_IDS[0]),
        };
        let options = ClientOptions {
            client_id,
            tls,
            resolver: resolver.clone(),
            connect_timeout: CONNECT_TIMEOUT,
            // A whole frame of a replication stream.
            reserved_bytes: 16 << 20,
            ..ClientOptions::default()
        };
        Connection::open(address, &options).await
    })
}

/// Asks a node who it is. Can be used once for each connection.
pub fn greet(connection: &Connection, id: BrokerId) -> BoxFuture<'_, Result<Greeted, ClientError>> {
    Box::pin(async move {
        let caller_nonce = Uuid::new_v4();
        let hello = PeerHelloRequest {
            node_id: id,
            nonce: caller_nonce,
        };
        let hello = connection.send_version(&hello, VERSION).await?;
        if let Some(code) = ErrorCode::try_from_code(hello.error_code) {
            return Err(refused(
                connection,
                code,
                "it refuses connections of other nodes",
            ));
        }
        Ok(Greeted {
            node_id: hello.node_id,
            cluster_id: hello.cluster_id.to_string(),
            accepts_calls: hello.accepts_calls,
            greeting: Greeting {
                caller: id,
                called: hello.node_id,
                caller_nonce,
                called_nonce: hello.nonce,
                tls_binding: connection.tls_binding(),
            },
        })
    })
}

/// What a node says about itself with its proof. A joining node has only an address.
#[derive(Default)]
pub struct Introduction {
    pub address: Option<Address>,
    pub process_id: Uuid,
    pub directory_id: Uuid,
    pub cluster_id: String,
    /// The member that should have answered, if a node of another cluster has.
    pub expected_id: Option<BrokerId>,
    pub epoch_before_move: Option<i64>,
    pub generation: i64,
    /// Asks for a watched connection; see [`PeerProofRequest`].
    pub silence_limit: Option<Duration>,
    pub connection_number: i64,
}

pub const OTHER_SECRET: &str = "the two nodes have different cluster secrets (cluster.secret)";

/// The answer of a node that has proven the secret.
pub struct ProofResponse {
    pub process_id: Uuid,
    /// Why the node does not accept the caller.
    pub rejection: Option<(ErrorCode, String)>,
    /// The node that can decide whether the caller is a member.
    pub leader: Option<(BrokerId, Address)>,
}

/// Proves that this node knows the secret, and checks the proof of the other one.
pub fn introduce<'a>(
    connection: &'a Connection,
    greeted: &'a Greeted,
    secrets: &'a Secrets,
    purpose: Purpose,
    own: Introduction,
) -> BoxFuture<'a, Result<ProofResponse, ClientError>> {
    Box::pin(async move {
        let (host, port) = own.address.map_or_else(Default::default, |address| {
            (address.host, i32::from(address.port))
        });
        let greeting = &greeted.greeting;
        let prove = |secret: &Secret| secret.prove(Side::Caller, greeting).to_vec().into();
        let new_secret = secrets.previous.as_ref().map(|_| &secrets.current);
        let proof = PeerProofRequest {
            proof: prove(secrets.oldest()),
            proof_of_new_secret: new_secret.map(prove).unwrap_or_default(),
            purpose: purpose as i8,
            host: StrBytes::from_string(host),
            port,
            process_id: own.process_id,
            directory_id: own.directory_id,
            cluster_id: StrBytes::from_string(own.cluster_id),
            expected_id: own.expected_id.unwrap_or(-1),
            epoch_before_move: own.epoch_before_move.unwrap_or(-1),
            generation: own.generation,
            silence_limit_ms: own.silence_limit.map_or(0, |it| it.as_millis() as i32),
            connection_number: own.connection_number,
        };
        let answer = connection.send_version(&proof, VERSION).await?;
        if secrets
            .proven(Side::Called, greeting, &[&answer.proof])
            .is_none()
        {
            return Err(refused(
                connection,
                ErrorCode::ClusterAuthorizationFailed,
                OTHER_SECRET,
            ));
        }
        if let Some(limit) = own.silence_limit.filter(|_| answer.is_watched) {
            connection.watch(limit);
        }
        let code = ErrorCode::try_from_code(answer.error_code);
        Ok(ProofResponse {
            process_id: answer.process_id,
            rejection: code.map(|code| (code, answer.error_message.to_string())),
            leader: answer.leader.as_ref().and_then(address_of),
        })
    })
}

/// `None` if the member has no valid address.
pub fn address_of(member: &Member) -> Option<(BrokerId, Address)> {
    Some((member.node_id, Address::told(&member.host, member.port)?))
}

pub(super) fn refused(connection: &Connection, code: ErrorCode, message: &str) -> ClientError {
    let subject = format!("connecting to the node at {}", connection.address());
    ClientError::refused_with(subject, code, Some(message))
}

/// The id of the cluster at the other end; `None` if the broker is too old to have one. klamm tells it without a
/// login, and before it has joined its cluster.
pub async fn cluster_id_at(connection: &Connection) -> Result<Option<String>, ClientError> {
    if connection.versions().is_klamm() {
        return Ok(Some(greet(connection, -1).await?.cluster_id));
    }
    if connection.version_of::<MetadataRequest>()? < 2 {
        return Ok(None);
    }
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let metadata = connection.send(&request).await?;
    Ok(metadata.cluster_id.map(|id| id.to_string()))
}
