//! Commands on a cluster that has lost records, or whose nodes cannot all be reached.

use std::fs::File;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::cli::served::Served;
use crate::cli::terminal::{Terminal, words};
use crate::support::cluster::Cluster;
use crate::support::process::own_port;
use crate::support::waiting::wait_until;

fn lines(name: &str, count: usize) -> String {
    (0..count)
        .map(|number| format!("{name}{number}\n"))
        .collect()
}

#[test]
fn consumers_read_the_records_that_replace_truncated_ones() {
    let mut cluster = Cluster::start(
        3,
        &[
            "offsets.topic.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
        ],
    );
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create orders --replica-assignment 1:2 --config min.insync.replicas=1");
    at.ok_with(&lines("both", 50), "produce orders");
    let consume = |group: &str| {
        at.run(&format!(
            "consume orders --group {group} --from-beginning -e"
        ))
    };
    consume("early");
    cluster.wait_until_in_sync("__consumer_offsets", 3);
    cluster.nodes[1].stop();
    at.ok_with(&lines("lost", 50), "produce orders");
    assert_eq!(consume("early").stdout, lines("lost", 50));
    assert_eq!(consume("late").stdout.lines().count(), 100);
    let output = at.dir().join("output");
    let printed = || std::fs::read_to_string(&output).unwrap();
    let mut running = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(words(&format!(
            "consume orders --from-beginning -n 180 --timeout 120 -b {}",
            cluster.bootstrap()
        )))
        .stdout(File::create(&output).unwrap())
        .stderr(File::create(at.dir().join("warnings")).unwrap())
        .spawn()
        .unwrap();
    wait_until("it has read the log", || printed().contains("lost49"));

    cluster.nodes[0].kill();
    cluster.nodes[1].start_again();
    wait_until("the second node leads", || {
        at.run("cluster elect --unclean --yes");
        at.json("topic describe orders")[0]["partitions"][0]["leader"] == 2
    });
    // The log first ends below the committed offset, and then above it.
    at.ok_with(&lines("new", 20), "produce orders");
    let early = consume("early");
    at.ok_with(&lines("newer", 60), "produce orders");
    let late = consume("late");
    let all_new = lines("new", 20) + &lines("newer", 60);
    assert_eq!((&early.stdout, &late.stdout), (&lines("new", 20), &all_new));
    wait_until("the running consumer has ended", || {
        running.try_wait().unwrap().is_some()
    });
    assert!(printed().ends_with(&all_new), "{}", printed());
    let warned = std::fs::read_to_string(at.dir().join("warnings")).unwrap();
    for said in [early.stderr, late.stderr, warned] {
        assert!(said.contains("truncated after offsets 50 to 99"), "{said}");
    }
    assert_eq!(consume("late").stdout, "");
}

#[test]
fn topics_are_listed_without_the_numbers_of_an_unreachable_node() {
    let at = Terminal::without_broker();
    let [inner, outer, other_inner, other_outer, nowhere] =
        [(); 5].map(|()| format!("127.0.0.1:{}", own_port()));
    let start = |inner: &str, outer: &str, more: &str| {
        Served::start(
            &at,
            &format!(
                "--set listeners=IN://{inner},OUT://{outer} --set listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT {more}"
            ),
        )
    };
    let _nodes = [
        start(&inner, &outer, ""),
        start(
            &other_inner,
            &other_outer,
            &format!(
                "--data 2 --join {inner} --set advertised.listeners=IN://{other_inner},OUT://{nowhere}"
            ),
        ),
    ];
    for (topic, node) in [("far", 2), ("near", 1)] {
        at.ok(&format!(
            "topic create {topic} --replica-assignment {node} -b {inner}"
        ));
    }
    let ran = at.run(&format!("topic list --output json -b {outer}"));
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let rows: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert!(
        rows[0]["records"].is_null() && rows[1]["records"] == 0,
        "{rows}"
    );
    assert!(
        ran.stderr.contains(&format!("advertises {nowhere}")),
        "{ran:?}"
    );
    let connections = at.run(&format!("cluster connections --over 0.1 -b {outer}"));
    assert!(connections.stdout.contains("Node:2"), "{connections:?}");
    for ran in [
        connections,
        at.run(&format!("group list -b {outer}")),
        at.run(&format!("transaction list -b {outer}")),
    ] {
        assert!(
            ran.code == Some(3) && ran.stderr.contains(&nowhere),
            "{ran:?}"
        );
    }
}

#[test]
fn lists_do_not_wait_for_a_frozen_node() {
    let cluster = Cluster::start(3, &[]);
    let at = Terminal::of(format!(
        "{},{}",
        cluster.nodes[2].bootstrap(),
        cluster.nodes[0].bootstrap()
    ));
    at.ok("topic create orders --partitions 3");
    cluster.nodes[2].pause();
    let began = Instant::now();
    wait_until("the groups are listed", || {
        at.run("group list --timeout 300").code == Some(0)
    });
    assert!(at.ok("topic list --timeout 300").contains("orders"));
    assert!(began.elapsed() < Duration::from_secs(200));
}

#[test]
fn lists_of_brokers_name_the_stopped_one() {
    let mut cluster = Cluster::start(3, &[]);
    let at = Terminal::of(cluster.nodes[0].bootstrap());
    cluster.nodes[2].stop();
    for command in ["cluster log-dirs", "cluster connections --over 0.1"] {
        wait_until("the list has a warning", || {
            let ran = at.run(command);
            ran.code == Some(0) && ran.stderr.contains("warning: broker 3 is stopped")
        });
        let named = format!("{command} --broker 3");
        at.fails(1, &named, &["broker 3 is stopped"]);
    }
}
