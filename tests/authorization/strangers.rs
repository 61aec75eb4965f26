//! What a node shows and serves without authentication.

use std::net::SocketAddr;

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::sasl::login::{self, alice, handshake, is_served};
use crate::support::Client;
use crate::support::process::network::Network;
use crate::support::process::{Launch, own_port};
use crate::support::waiting::eventually;

const CONFIG: &str = "anonymous.allowed.networks";

#[test]
fn listener_without_authentication_serves_public_addresses_only_if_they_are_listed() {
    let Some(network) = Network::enter(1) else {
        return;
    };
    network.use_public_addresses();
    let host = &network.hosts[0];
    let launch = Launch::with(&["http.listener=0.0.0.0:8080"]).on_host(host);
    let mut node = launch.on_own_port().in_memory().start();
    let monitoring = Http::to((host.address, 8080).into());
    assert!(!is_served(&mut Client::connect(node.address())));
    node.wait_until_it_says(CONFIG);
    assert!(
        Http::to(node.address())
            .get("/topics")
            .error(403)
            .contains(CONFIG)
    );
    let statuses =
        || ["/metrics", "/connections", "/healthz"].map(|path| monitoring.get(path).status);
    assert_eq!(statuses(), [403, 403, 200]);
    assert_eq!(monitoring.get("/readyz").body, "");
    Terminal::of(node.bootstrap()).fails(1, "topic list --timeout 1", &[CONFIG]);

    node.stop();
    node.start_with(&[&format!("{CONFIG}=198.51.100.0/24")]);
    assert!(is_served(&mut Client::connect(node.address())));
    assert_eq!(statuses(), [200; 3]);
    node.stop();

    let secured = login::launch(&[]).on_host(host).start();
    assert_eq!(
        handshake(&mut Client::connect(secured.address()), "PLAIN").error_code,
        0
    );
    assert!(is_served(&mut alice(&secured)));
}

#[test]
fn nodes_with_public_addresses_form_a_cluster_by_their_secret() {
    let Some(network) = Network::enter(2) else {
        return;
    };
    network.use_public_addresses();
    let launch = Launch::with(&[
        "cluster.secret=0123456789abcdef",
        &format!("{CONFIG}=198.51.100.7"),
    ]);
    let launch = launch.on_own_port().in_memory();
    let first = launch.clone().on_host(&network.hosts[0]).start();
    let _second = launch
        .on_host(&network.hosts[1])
        .joining(first.address())
        .start();
    let at = Terminal::of(first.bootstrap());
    eventually("two nodes", || {
        (at.run("topic create t -r 2").code == Some(0)).then_some(())
    });
    at.ok_with("x\n", "produce t");
    assert!(
        at.ok("cluster connections --over 0.1")
            .contains("203.0.113.2")
    );
}

#[test]
fn secured_node_shows_no_user_on_its_http_listener() {
    let address = SocketAddr::from(([127, 0, 0, 1], own_port()));
    let node = login::launch(&[&format!("http.listener={address}")]).start();
    let at = Terminal::of(node.bootstrap());
    at.file("password", "alice-secret");
    let user = "--user alice --password-file password";
    at.ok(&format!("quota set alice --produce 1KiB {user}"));
    let mut client = alice(&node);
    client.make_topic("t");
    client.produce("t", &[&[0; 20_000]]);
    let metrics = Http::to(address).get("/metrics").body;
    assert!(metrics.contains("kafka_server_produce_queue_size 1") && !metrics.contains("alice"));
    at.fails(
        1,
        &format!("cluster connections --http {address}"),
        &["only after authentication"],
    );
    assert!(
        at.ok(&format!("cluster connections --over 0.1 {user}"))
            .contains("alice")
    );
}
