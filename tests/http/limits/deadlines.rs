//! Idle connections, late logins, and the end of sessions.

use std::io::Read;
use std::net::SocketAddr;

use klamm_base::metadata::access::AclOperation;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};

use super::*;
use crate::http::secured::{self, allow};
use crate::support::waiting::eventually;

const FURTHER_ADDRESSES: [&str; 2] = [
    "schema.registry.listener=127.0.0.1:0",
    "rest.proxy.listener=127.0.0.1:0",
];

fn addresses(node: &TestNode) -> [SocketAddr; 3] {
    let parts = node.node().parts();
    [node.address(), parts[0].1, parts[1].1]
}

/// On each address: a silent connection, one with half a request, and one with a finished request.
fn idle_connections(node: &TestNode) -> Vec<BufReader<TcpStream>> {
    let mut all = Vec::new();
    for http in addresses(node).map(Http::to) {
        for sent in ["", "GET / HT", &http.request("GET", "/", "")] {
            let mut socket = http.connect().unwrap();
            socket.get_mut().write_all(sent.as_bytes()).unwrap();
            all.push(socket);
        }
    }
    all
}

/// The timeout of the sockets is shorter than the time that HTTP allows between requests.
fn assert_closed(sockets: Vec<BufReader<TcpStream>>) {
    for (number, mut socket) in sockets.into_iter().enumerate() {
        let rest = socket.read_to_end(&mut Vec::new());
        assert!(rest.is_ok(), "connection {number}: {rest:?}");
    }
}

#[test]
fn idle_connections_and_streams_are_closed() {
    let idle_limit = ["connections.max.idle.ms=2000"];
    let node = TestNode::start(&[&FURTHER_ADDRESSES[..], &idle_limit].concat());
    let sockets = idle_connections(&node);
    let mut stream = Stream::open(&Http::to(node.address()), "");
    assert_eq!(stream.receive()["error_code"], 200);
    let last = stream.receive().to_string();
    assert!(last.contains("408") && last.contains("connections.max.idle.ms"));
    assert_eq!(stream.receive(), Value::Null);
    assert_closed(sockets);
}

#[test]
fn connections_without_a_login_are_closed_and_others_stay() {
    let node = secured::node(&FURTHER_ADDRESSES);
    let alice = user(&node, "alice");
    let mut logged_in = begin(&alice, "GET", "/topics", "");
    HttpResponse::read(&mut logged_in).unwrap().ok();
    assert_closed(idle_connections(&node));
    let request = alice.request("GET", "/topics", "");
    logged_in.get_mut().write_all(request.as_bytes()).unwrap();
    HttpResponse::read(&mut logged_in).unwrap().ok();
}

#[test]
fn stream_ends_with_its_session_and_a_waiting_call_does_not() {
    let node = node_with_topic(&[
        "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=2000",
        // This user has no SCRAM account.
        "listener.name.sasl_plaintext.scram-sha-256.connections.max.reauth.ms=1",
    ]);
    let admin = user(&node, "admin");
    let mut stream = Stream::open(&admin, "");
    assert_eq!(stream.receive()["error_code"], 200);
    let waited = admin.get("/topics/t/partitions/0/records?offset=1&timeout=2100");
    assert_eq!(waited.ok(), json!([]));
    stream.send();
    let last = stream.receive().to_string();
    assert!(last.contains("401") && last.contains("connections.max.reauth.ms"));
    assert_eq!(stream.receive(), Value::Null);
    assert_eq!(Stream::open(&admin, "").receive()["offset"], 1);
}

#[test]
fn silent_stream_ends_with_its_session() {
    let node = node_with_topic(&["connections.max.reauth.ms=2000"]);
    let mut stream = Stream::open(&user(&node, "admin"), "");
    assert_eq!(stream.receive()["error_code"], 200);
    let last = stream.receive().to_string();
    assert!(last.contains("connections.max.reauth.ms"), "{last}");
}

#[test]
fn consumer_instance_survives_a_new_password_and_ends_with_its_user() {
    let node = node_with_topic(&["group.initial.rebalance.delay.ms=0"]);
    let (admin, account) = (user(&node, "admin"), "/console/api/user?name=carol");
    allow(&node, "carol", AclOperation::Read, Topic, "t");
    allow(&node, "carol", AclOperation::Read, Group, "g");
    admin.put(account, json!("old")).ok();
    let (old, new) = (admin.as_user("carol", "old"), admin.as_user("carol", "new"));
    old.post("/consumers/g", json!({"name": "i"})).ok();
    admin.put(account, json!("new")).ok();
    let subscription = "/consumers/g/instances/i/subscription";
    new.post(subscription, json!({"topics": ["t"]})).ok();
    let members = cluster_path(&admin) + "/consumer-groups/g/consumers";
    let count = || {
        admin.get(&members).json()["data"]
            .as_array()
            .map_or(0, Vec::len)
    };
    eventually("the member", || (count() == 1).then_some(()));
    admin.delete(account).ok();
    eventually("the end of the member", || (count() == 0).then_some(()));
}
