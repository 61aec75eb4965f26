//! `klamm bench`: every workload runs and reports results. The tests do not check speed.

use std::process::{Command, Stdio};
use std::time::Duration;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::cluster::Cluster;

const BRIEFLY: &str = "--warmup 0.1 --seconds 0.3 --rounds 1 --no-sync";

#[test]
fn every_workload_returns_results() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let there = node.address();
    for workload in [
        "api-versions",
        "produce --partitions 4",
        "produce --partitions 4 --rate 200",
        "flush",
        "fetch",
        "end-to-end --rate 100",
        "mixed --rate 100",
        "idle --connections 20",
        "partitions --count 20",
    ] {
        let report = at.json(&format!("bench {workload} -b {there} {BRIEFLY}"));
        let rounds = &report["brokers"][0]["rounds"];
        assert!(
            rounds.as_array().is_some_and(|rounds| rounds.len() == 1),
            "{workload}: {report}"
        );
    }
    let text = at.ok(&format!("bench api-versions -b {there} {BRIEFLY}"));
    assert!(text.contains("p99"), "{text}");
    assert_eq!(
        at.ok("topic list --names"),
        "",
        "what a benchmark makes, it takes away"
    );
}

#[test]
fn interrupted_benchmark_deletes_its_topic() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let there = node.address().to_string();
    for workload in [
        &["produce"][..],
        &["partitions", "--count", "5", "--warmup", "60"],
    ] {
        let mut child = Command::new(env!("CARGO_BIN_EXE_klamm"))
            .arg("bench")
            .args(workload)
            .args(["--seconds", "60", "--no-sync", "-b", &there])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the binary starts");
        while at.ok("topic list --names").is_empty() {
            assert!(
                child.try_wait().expect("it can be asked").is_none(),
                "{workload:?} has ended"
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        rustix::process::kill_process(
            rustix::process::Pid::from_child(&child),
            rustix::process::Signal::INT,
        )
        .unwrap();
        assert_eq!(
            child.wait().expect("it ends").code(),
            Some(130),
            "{workload:?}"
        );
        assert_eq!(at.ok("topic list --names"), "", "{workload:?}");
    }
}

#[test]
fn benchmark_of_an_existing_topic_waits_for_its_leader() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, "orders", 1, 1);
    let leader = cluster.leader("orders", 0);
    let other = cluster.nodes[(leader + 1) % 3].bootstrap();
    let at = Terminal::of(other.clone());
    let bench = |topic| format!("bench produce --topic {topic} -b {other} {BRIEFLY}");
    at.fails(1, &bench("absent"), &["no topic absent"]);

    cluster.nodes[leader].stop();
    cluster.wait_for("the partition has no leader", || {
        (cluster.partitions("orders")?[0].leader_id.0 < 0).then_some(())
    });
    std::thread::scope(|scope| {
        scope.spawn(|| at.ok(&bench("orders")));
        cluster.nodes[leader].start_again();
    });
}

#[test]
fn benchmark_without_a_broker_fails() {
    let at = Terminal::without_broker();
    at.fails(
        1,
        &format!("bench produce -b 127.0.0.1:1 {BRIEFLY}"),
        &["127.0.0.1:1"],
    );
    at.fails(2, "bench juggling", &["unrecognized subcommand"]);
}
