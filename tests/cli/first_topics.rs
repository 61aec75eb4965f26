//! `klamm serve --topic` and `KAFKA_CREATE_TOPICS`.

use crate::cli::served::Served;
use crate::cli::terminal::Terminal;
use crate::support::process::own_port;
use crate::support::waiting::wait_until;

/// Name, partitions and replicas of each topic.
fn topics(at: &Terminal, node: &Served) -> Vec<String> {
    let listed = at.json(&format!("topic list -b {}", node.address()));
    let rows = listed.as_array().unwrap().iter();
    rows.map(|it| {
        format!(
            "{}:{}:{}",
            it["name"].as_str().unwrap(),
            it["partitions"],
            it["replication_factor"]
        )
    })
    .collect()
}

#[test]
fn missing_topics_exist_at_the_ready_line_and_others_stay_as_they_are() {
    let mut at = Terminal::without_broker();
    at.variables = vec![("KAFKA_CREATE_TOPICS", "users:2:1:compact,orders:9".into())];
    let node = Served::start(&at, "--listen 127.0.0.1:0 --topic orders:3 --topic plain");
    assert_eq!(topics(&at, &node), ["orders:3:1", "plain:1:1", "users:2:1"]);
    let there = format!("-b {}", node.address());
    assert!(
        at.ok(&format!("config describe --topic users {there}"))
            .contains("compact")
    );
    at.ok_with("kept\n", &format!("produce orders {there}"));
    at.ok(&format!("topic delete users {there}"));
    node.stop();

    let node = Served::start(&at, "--listen 127.0.0.1:0 --topic orders:5:1:compact");
    assert_eq!(topics(&at, &node), ["orders:3:1", "plain:1:1", "users:2:1"]);
    let read = format!("consume orders --from-beginning -e -b {}", node.address());
    assert_eq!(at.ok(&read), "kept\n");
}

#[test]
fn topic_with_too_many_replicas_is_a_problem_until_a_node_joins() {
    let at = Terminal::without_broker();
    let address = format!("127.0.0.1:{}", own_port());
    let first = Served::start(&at, &format!("--listen {address} --topic orders:1:2"));
    let status = format!("cluster status -b {address}");
    assert!(
        at.run(&status)
            .stdout
            .contains("cannot create the topic orders")
    );
    let _second = Served::start(
        &at,
        &format!(
            "--listen 127.0.0.1:{} --join {address} --data two --topic orders:1:2",
            own_port()
        ),
    );
    assert_eq!(topics(&at, &first), ["orders:1:2"]);
    wait_until("the problem has ended", || {
        !at.run(&status).stdout.contains("cannot create")
    });
}

#[test]
fn temporary_broker_starts_only_with_its_topics() {
    let at = Terminal::without_broker();
    at.fails(2, "serve --temporary --topic orders:many", &["orders:3"]);
    at.fails(
        1,
        "serve --temporary --listen 127.0.0.1:0 --topic orders:1:3",
        &["cannot create the topic orders"],
    );
}
