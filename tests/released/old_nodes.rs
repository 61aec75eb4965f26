//! A node refuses the nodes of releases 0.1 to 0.5, whichever side connects. The tests play the old node.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use bytes::BufMut;
use kafka_protocol::messages::api_versions_response::SupportedFeatureKey;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::Encodable;
use uuid::Uuid;

use super::unpack;
use crate::cli::terminal::Terminal;
use crate::support::node::{Client, TestNode};
use crate::support::process::Launch;
use klamm_base::ErrorCode;
use klamm_network::peer::secret::{Greeting, Side};
use klamm_protocol::ApiRequest;
use klamm_protocol::peer::{
    JoinClusterRequest, PeerHelloRequest, PeerHelloResponse, PeerProofRequest, Purpose,
};

const ADVICE: &str = "start them with the new binary";

fn connect_as(node: &TestNode, version: &'static str) -> Client {
    let mut client = node.connect();
    let request = ApiVersionsRequest::default()
        .with_client_software_name("klamm".into())
        .with_client_software_version(version.into());
    assert_eq!(client.call(3, &request).error_code, 0);
    client
}

/// Proves the secret as node 2. Returns the error and its message.
fn prove(node: &TestNode, client: &mut Client) -> (i16, String) {
    let hello = PeerHelloRequest {
        node_id: 2,
        nonce: Uuid::nil(),
    };
    let hello = client.call(0, &hello);
    let greeting = Greeting {
        caller: 2,
        called: hello.node_id,
        caller_nonce: Uuid::nil(),
        called_nonce: hello.nonce,
        tls_binding: None,
    };
    let secret = &node.node().broker().peers.secret().get().unwrap().current;
    let proof = PeerProofRequest {
        proof: secret.prove(Side::Caller, &greeting).to_vec().into(),
        purpose: Purpose::Quorum as i8,
        ..Default::default()
    };
    let response = client.call(0, &proof);
    (response.error_code, response.error_message.to_string())
}

#[test]
fn old_node_can_neither_connect_nor_join() {
    let node = TestNode::start(&["cluster.secret=the-secret-of-this-test"]);
    let unsupported = ErrorCode::UnsupportedVersion.code();
    for version in ["0.1.0", "0.4.0", "0.5.0"] {
        let (code, message) = prove(&node, &mut connect_as(&node, version));
        assert!(
            code == unsupported && message.contains(ADVICE),
            "{version}: {message}"
        );
        let joined = connect_as(&node, version).call(0, &JoinClusterRequest::default());
        assert!(
            joined.error_code == unsupported && joined.error_message.contains(ADVICE),
            "{version}: {joined:?}"
        );
    }
    let (code, message) = prove(&node, &mut connect_as(&node, "0.6.0"));
    assert_eq!(code, ErrorCode::BrokerIdNotRegistered.code(), "{message}");
}

/// Listens like node 2 of release 0.5, up to the proof of the secret.
fn old_node(cluster_id: &str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, cluster_id) = (listener.local_addr().unwrap(), cluster_id.to_owned());
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let (socket, cluster_id) = (socket.unwrap(), cluster_id.clone());
            std::thread::spawn(move || answer(socket, &cluster_id));
        }
    });
    address
}

fn answer(mut socket: TcpStream, cluster_id: &str) -> std::io::Result<()> {
    loop {
        let mut length = [0; 4];
        socket.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        socket.read_exact(&mut request)?;
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([request[at], request[at + 1]]));
        let mut response = request[4..8].to_vec();
        if key == <ApiVersionsRequest as ApiRequest>::KEY {
            let levels = SupportedFeatureKey::default()
                .with_name("klamm.version".into())
                .with_max_version(3);
            let versions = ApiVersionsResponse::default().with_supported_features(vec![levels]);
            versions.encode(&mut response, version).unwrap();
        } else if key == PeerHelloRequest::KEY {
            let hello = PeerHelloResponse {
                node_id: 2,
                cluster_id: cluster_id.to_owned().into(),
                ..Default::default()
            };
            // The header has no tagged fields.
            response.put_u8(0);
            klamm_protocol::encode_response(&hello, version, &mut response).unwrap();
        } else {
            return Ok(());
        }
        socket.write_all(&(response.len() as u32).to_be_bytes())?;
        socket.write_all(&response)?;
    }
}

#[test]
fn empty_node_does_not_join_an_old_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let launch = Launch::default().data(dir.path());
    let launch = launch.joining(old_node("AAAAAAAAAAAAAAAAAAAAAQ"));
    launch.refused().says(&["release 0.5 or earlier", ADVICE]);
}

#[test]
fn upgraded_node_reports_the_member_that_is_still_old() {
    let dir = unpack("90ec702/cluster.tar.gz");
    let data = dir.path().join("1");
    let properties = std::fs::read_to_string(data.join("meta.properties")).unwrap();
    let mut lines = properties.lines();
    let cluster_id = lines.find_map(|it| it.strip_prefix("cluster.id=")).unwrap();
    let launch = Launch::default().on_own_port().data(data);
    let node = launch.joining(old_node(cluster_id)).begin();
    node.wait_until_it_says("Node 2 runs klamm 0.5 or earlier");
    node.wait_until_it_says("start node 1 with its previous binary");

    // The node closes the connections of clients, so a command asks the next bootstrap server.
    let next = TestNode::start(&[]);
    let servers = format!("{},{}", node.bootstrap(), next.address());
    Terminal::of(servers).ok("topic list");
}
