//! Open connections after their user, password or delegation token has changed.

use kafka_protocol::messages::ExpireDelegationTokenRequest;
use serde_json::json;

use super::delegation_tokens;
use super::login::{alice, assert_closed, is_served, launch, plain, scram};
use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::Client;
use crate::support::process::BrokerProcess;
use crate::support::waiting::eventually;

const ALICE: &str = "--user alice --password-file alice";

/// Creates the user bob, with the password `first`.
fn terminal(node: &BrokerProcess) -> Terminal {
    let at = Terminal::of(node.bootstrap());
    for (name, password) in [
        ("alice", "alice-secret"),
        ("first", "first"),
        ("second", "second"),
    ] {
        at.file(name, password);
    }
    at.ok(&format!(
        "user create bob --new-password-file first {ALICE}"
    ));
    at
}

fn cluster() -> Vec<BrokerProcess> {
    launch(&["cluster.secret=0123456789abcdef"]).start_cluster(3)
}

fn bob(node: &BrokerProcess, password: &str) -> Client {
    eventually("the password on this node", || {
        let mut client = Client::connect(node.address());
        (scram(&mut client, "bob", password, "").error_code == 0).then_some(client)
    })
}

#[test]
fn deleting_a_user_closes_its_connections_on_all_nodes() {
    let nodes = cluster();
    let at = terminal(&nodes[0]);
    let mut connections = Vec::from_iter(nodes.iter().map(|it| bob(it, "first")));
    let with_plain = connections.push_mut(Client::connect(nodes[1].address()));
    assert_eq!(plain(with_plain, "bob", "first").error_code, 0);
    let mut other = alice(&nodes[2]);
    at.ok(&format!("user delete bob {ALICE}"));
    connections.iter_mut().for_each(assert_closed);
    assert!(is_served(&mut other));
}

#[test]
fn user_that_deletes_itself_gets_the_answer() {
    let node = launch(&[]).start();
    let at = terminal(&node);
    let said = at.ok(&format!("user delete alice bob --yes {ALICE}"));
    assert!(
        said.contains("Deleted user alice") && said.contains("Deleted user bob"),
        "{said}"
    );
}

#[test]
fn new_password_leaves_connections_open_until_they_are_closed() {
    let nodes = cluster();
    let at = terminal(&nodes[0]);
    let mut old = Vec::from_iter(nodes.iter().map(|it| bob(it, "first")));
    at.fails(
        0,
        &format!("user set-password bob --new-password-file second {ALICE}"),
        &[
            "3 connections with an earlier password stay open",
            "klamm user close-connections bob",
        ],
    );
    assert!(old.iter_mut().all(is_served));
    let mut new = bob(&nodes[1], "second");
    let closed = at.json(&format!("user close-connections bob {ALICE}"));
    assert_eq!(
        closed,
        json!({"count": 3, "are_closed": true, "unknown_nodes": []})
    );
    old.iter_mut().for_each(assert_closed);
    assert!(is_served(&mut new));

    let own = "--user bob --password-file second";
    let changed = at.json(&format!("user set-password bob --close-connections {own}"));
    assert_eq!(changed["old_connections"]["unknown_nodes"], json!([]));
    assert_closed(&mut new);
}

#[test]
fn closing_connections_fails_while_a_node_does_not_answer() {
    let mut nodes = cluster();
    let at = terminal(&nodes[0]);
    bob(&nodes[2], "first");
    nodes[2].kill();
    at.fails(
        1,
        &format!("user close-connections bob {ALICE}"),
        &["may still be open"],
    );
}

#[test]
fn delegation_token_ends_with_its_owner_and_closes_its_connections() {
    let node = launch(&["delegation.token.secret.key=k"]).start();
    let at = terminal(&node);
    let mut owner = bob(&node, "first");
    let [(first, mut of_first), (second, mut of_second)] = [(); 2].map(|()| {
        let token = delegation_tokens::create(&mut owner, "bob");
        let mut client = Client::connect(node.address());
        let password = klamm_base::base64::encode(&token.hmac);
        assert_eq!(
            scram(&mut client, &token.token_id, &password, ",tokenauth=true").error_code,
            0
        );
        (token, client)
    });
    let expire = ExpireDelegationTokenRequest::default()
        .with_hmac(first.hmac)
        .with_expiry_time_period_ms(0);
    assert_eq!(owner.call(2, &expire).error_code, 0);
    assert_closed(&mut of_first);
    assert!(is_served(&mut of_second));
    at.ok(&format!("user delete bob {ALICE}"));
    assert_closed(&mut of_second);
    assert_eq!(delegation_tokens::log_in(&node, &second), 58);
}

#[test]
fn user_that_leaves_the_dynamic_jaas_config_loses_its_connections() {
    let users = |names: &str| {
        format!(
            "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required {names};"
        )
    };
    let node = launch(&[&users(r#"user_ann="x" user_ivy="x""#)]).start();
    let [mut ann, mut ivy] = ["ann", "ivy"].map(|name| {
        let mut client = Client::connect(node.address());
        assert_eq!(plain(&mut client, name, "x").error_code, 0);
        client
    });
    let change = users(r#"user_ann="y""#);
    terminal(&node).ok(&format!(
        "config alter --broker 1 --config '{change}' {ALICE}"
    ));
    assert_closed(&mut ivy);
    assert!(is_served(&mut ann));
}

#[test]
fn user_with_a_colon_in_its_name_logs_in_over_http() {
    let node = launch(&[]).start();
    let at = terminal(&node);
    at.file("colons", "a:b");
    for name in ["team", "team:ann"] {
        at.ok(&format!(
            "user create {name} --new-password-file colons {ALICE}"
        ));
        let session = Http::to(node.address())
            .as_user(name, "a:b")
            .get("/console/api/session");
        assert_eq!(session.ok()["principal"], format!("User:{name}"));
    }
}
