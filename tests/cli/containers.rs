//! What containers need: addresses that are set after the start, the probe for rolling restarts, and
//! the variables of Kafka's images. `packaging/test-containers` runs the chart and the Compose files.

use std::process::Command;

use crate::cli::served::Served;
use crate::cli::terminal::{Ran, Terminal, words};
use crate::support::cluster::Cluster;
use crate::support::process::{BrokerProcess, own_port};
use crate::support::waiting::eventually;

const SET: &str = "config alter --broker 1 --add-config advertised.listeners";

/// The address of broker 1 in the metadata of the broker at `bootstrap`.
fn advertised(at: &Terminal, bootstrap: &str) -> String {
    let first = &at.json(&format!("cluster brokers -b {bootstrap}"))[0];
    format!("{}:{}", first["host"].as_str().unwrap(), first["port"])
}

#[test]
fn advertised_address_of_a_single_node_can_be_set_and_corrected() {
    let mut node = BrokerProcess::start(&[]);
    let (own, at) = (node.bootstrap(), Terminal::of(node.bootstrap()));
    // Nothing listens at these addresses, so the next command cannot use them.
    let [first, second] = [(); 2].map(|()| format!("127.0.0.1:{}", own_port()));
    // A broker applies a config after the controller has confirmed it.
    let is_soon = |address: &str| {
        crate::support::waiting::eventually(address, || {
            (advertised(&at, &own) == address).then_some(())
        })
    };
    for address in [&first, &second] {
        at.ok(&format!("{SET}=PLAINTEXT://{address}"));
        is_soon(address);
    }
    node.stop();
    node.start_again();
    assert_eq!(advertised(&at, &own), second);
    let status = at.run("cluster status").stdout;
    assert!(status.contains("advertised.listeners"), "{status}");
    assert!(!status.contains("recover"), "{status}");
    at.ok("config alter --broker 1 --delete-config advertised.listeners");
    is_soon(&own);

    at.fails(1, &format!("{SET}=OTHER://h:1"), &["not in listeners"]);
    at.fails(1, &format!("{SET}={}", "h".repeat(300)), &["at most 253"]);
    let for_all = "config alter --broker-defaults --add-config advertised.listeners=h";
    at.fails(1, for_all, &["broker id must be specified"]);
}

#[test]
fn cluster_spreads_a_new_address_but_keeps_the_one_for_nodes() {
    let at = Terminal::without_broker();
    let ports = [(); 4].map(|()| own_port());
    let start = |id: usize, more: &str| {
        let [inner, outer] = [ports[2 * id - 2], ports[2 * id - 1]];
        let arguments = format!(
            "--data {id} --set listeners=IN://127.0.0.1:{inner},OUT://127.0.0.1:{outer} \
             --set listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT {more}"
        );
        Served::start(&at, &arguments)
    };
    let _nodes = [
        start(1, ""),
        start(2, &format!("--join 127.0.0.1:{}", ports[0])),
    ];
    // The second node passes the command on to the first.
    let second = format!("-b 127.0.0.1:{}", ports[2]);
    let says = ["the other nodes use the listener IN"];
    at.fails(1, &format!("{SET}=IN://127.0.0.1:1 {second}"), &says);
    let new = format!("127.0.0.1:{}", own_port());
    at.ok(&format!("{SET}=OUT://{new} {second}"));
    let outer = format!("127.0.0.1:{}", ports[3]);
    eventually("the second node has the new address", || {
        (advertised(&at, &outer) == new).then_some(())
    });
    let inner = format!("127.0.0.1:{}", ports[2]);
    assert_eq!(advertised(&at, &inner), format!("127.0.0.1:{}", ports[0]));
}

#[test]
fn restarted_node_is_in_sync_only_when_the_others_may_stop() {
    let mut cluster = Cluster::start(3, &[]);
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create orders --replica-assignment 1:2:3");
    cluster.nodes[2].stop();
    let backlog = "a record that needs a fetch of its own\n".repeat(600);
    at.ok_with(&backlog, "produce orders --acks 1 --batch-size 100");
    let http = format!("127.0.0.1:{}", own_port());
    at.fails(1, &format!("health --http {http}"), &["http.listener"]);
    cluster.nodes[2].start_with(&[
        &format!("http.listener={http}"),
        "replica.fetch.max.bytes=1",
        "replica.fetch.response.max.bytes=1",
    ]);
    assert_eq!(at.ok(&format!("health --http {http}")), "ready\n");
    cluster.wait_for("the probe", || {
        let ran = at.run(&format!("health --in-sync --http {http}"));
        (ran.code == Some(0)).then_some(())
    });
    let metadata = cluster.metadata_at(2, Some("orders")).unwrap();
    assert_eq!(metadata.topics[0].partitions[0].isr_nodes.len(), 3);
}

/// `klamm serve --check` with only these variables.
fn check(at: &Terminal, variables: &str, options: &str) -> Ran {
    let variables = variables.split_whitespace();
    let output = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(words(&format!("serve --check {options}")))
        .current_dir(at.dir())
        .env_clear()
        .envs(variables.filter_map(|word| word.split_once('=')))
        .output()
        .expect("the binary starts");
    let text = |bytes| String::from_utf8(bytes).expect("klamm writes UTF-8");
    Ran {
        code: output.status.code(),
        stdout: text(output.stdout),
        stderr: text(output.stderr),
    }
}

#[test]
fn variables_of_kafka_apply_only_where_they_are_meant() {
    const IMAGE: &str = "KLAMM_LISTENERS=PLAINTEXT://0.0.0.0:9092";
    const BROKER: &str = "KAFKA_NODE_ID=1";
    let at = Terminal::without_broker();
    at.file("klamm.toml", "");
    Served::start(&at, "--data old --listen 127.0.0.1:0").stop();
    for (variables, options, warning) in [
        (BROKER, "", None),
        (IMAGE, "", None),
        ("", "--data old --kafka-variables true", None),
        ("KAFKA_HOME=/opt", "", Some("another program")),
        (BROKER, "--data old", Some("created without them")),
        (BROKER, "--config klamm.toml", Some("configuration file")),
        (BROKER, "--kafka-variables false", Some("turned off")),
        (BROKER, "--set num.partitions=2", Some("also set for klamm")),
    ] {
        let ran = check(&at, &format!("{variables} KAFKA_NUM_PARTITIONS=7"), options);
        assert_eq!(ran.code, Some(0), "{ran:?}");
        let is_applied = ran.stdout.contains("KAFKA_NUM_PARTITIONS");
        assert_eq!(is_applied, warning.is_none(), "{variables} {options}");
        let is_reported = |why| ran.stderr.contains(why);
        assert_eq!(is_reported("KAFKA_NUM_PARTITIONS"), !is_applied, "{ran:?}");
        assert!(warning.is_none_or(is_reported), "{ran:?}");
    }

    let login = format!("{IMAGE} KAFKA_LISTENERS=SASL_PLAINTEXT://:9092");
    let ran = check(&at, &login, "");
    assert!(ran.stdout.contains("SASL_PLAINTEXT://:9092"), "{ran:?}");
    for options in ["--data old", "--set listeners=PLAINTEXT://:9092"] {
        check(&at, &login, options).failed(2, options, &["KAFKA_LISTENERS asks for"]);
    }
    let voters = format!(
        "{login} KAFKA_INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1"
    );
    check(&at, &voters, "").failed(2, &voters, &["KLAMM_CLUSTER_SECRET"]);
    let with_secret = format!("{voters} KLAMM_CLUSTER_SECRET=correct-horse-battery");
    assert_eq!(check(&at, &with_secret, "").code, Some(0));
}

#[test]
fn everyone_is_allowed_as_in_kafka_unless_an_earlier_release_has_denied_them() {
    let mut at = Terminal::without_broker();
    at.variables = vec![
        ("KAFKA_AUTHORIZER_CLASS_NAME", "StandardAuthorizer".into()),
        ("KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND", "true".into()),
    ];
    let start = |at: &Terminal| Served::start(at, "--listen 127.0.0.1:0");
    let run =
        |at: &Terminal, node: &Served, line: &str| at.run(&format!("{line} -b {}", node.address()));
    start(&at).stop();
    let node = start(&at);
    assert!(node.said().contains("has no ACLs"), "{}", node.said());
    assert_eq!(run(&at, &node, "topic create orders").code, Some(0));
    let status = run(&at, &node, "cluster status");
    assert!(
        status.code == Some(0) && status.stdout.contains("has no ACLs"),
        "{status:?}"
    );
    run(&at, &node, "acl allow alice read orders");
    assert!(
        !run(&at, &node, "cluster status")
            .stdout
            .contains("has no ACLs")
    );
    node.stop();

    // As release 0.5 has left it.
    at.file("klamm-data/.klamm-kafka-variables", "");
    let node = start(&at);
    assert_eq!(run(&at, &node, "topic create other").code, Some(1));
    let advice = [
        ("KLAMM_ALLOW_EVERYONE_IF_NO_ACL_FOUND", "true"),
        ("KLAMM_SECURITY_DOWNGRADE_ENABLE", "true"),
    ];
    for (variable, value) in advice {
        assert!(
            node.said().contains(&format!("{variable}={value}")),
            "{}",
            node.said()
        );
        at.variables.push((variable, value.into()));
    }
    node.stop();
    start(&at).stop();
    at.variables.pop();
    assert_eq!(run(&at, &start(&at), "topic create other").code, Some(0));
}
