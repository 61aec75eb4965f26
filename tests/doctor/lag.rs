//! Metrics, commands and the console agree on the lag, wherever partitions and coordinators are.

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::TestNode;
use crate::support::cluster::Cluster;
use crate::support::process::{Launch, own_port};
use crate::support::waiting::eventually;

/// The values of a metric's series that contain `label`.
fn values(scrapes: &str, metric: &str, label: &str) -> Vec<i64> {
    let series = scrapes
        .lines()
        .filter(|it| it.starts_with(&format!("{metric}{{")) && it.contains(label));
    series
        .map(|it| it.rsplit(' ').next().unwrap().parse().unwrap())
        .collect()
}

#[test]
fn lag_is_complete_on_five_nodes_and_unknown_without_a_leader() {
    let ports = [(); 5].map(|()| own_port());
    let launch = |port: u16| {
        let http = format!("http.listener=127.0.0.1:{port}");
        let settings = [
            &http,
            "offsets.topic.num.partitions=5",
            "share.coordinator.state.topic.num.partitions=5",
        ];
        Launch::with(&settings).in_memory().on_own_port()
    };
    let mut cluster = Cluster::of(launch(ports[0]).start());
    let first = cluster.nodes[0].address();
    cluster.nodes.extend(
        ports[1..]
            .iter()
            .map(|port| launch(*port).joining(first).start()),
    );
    cluster.wait_for_members();
    let at = Terminal::of(first.to_string());
    at.ok("topic create orders --replica-assignment 1,2,3,4,5");
    for partition in 0..5 {
        let hours = partition + 1;
        at.ok_with(
            "a\nb\nc\n",
            &format!("produce orders -p {partition} --timestamp '{hours}h ago'"),
        );
    }
    for group in ["a", "b", "c"] {
        at.ok(&format!(
            "group reset-offsets {group} --topic orders --to-offset 1 --execute"
        ));
    }
    at.ok("consume orders --share-group workers --from-beginning -n 1");
    cluster.wait_for("the worker has left", || {
        let reset = at.run("group reset-offsets workers --topic orders --to-offset 2 --execute");
        (reset.code == Some(0)).then_some(())
    });
    let wait_for = |cluster: &Cluster, nodes: usize, unknown: &[i64]| {
        cluster.wait_for("the lag of all groups", || {
            let scrape = |port: &u16| {
                Http::to(([127, 0, 0, 1], *port).into())
                    .get("/metrics")
                    .body
            };
            let all: String = ports[..nodes].iter().map(scrape).collect();
            let led = nodes as i64;
            let hours = values(&all, "klamm_consumergroup_lag_seconds", "")
                .into_iter()
                .map(|it| it / 3600);
            (values(&all, "kafka_consumergroup_lag", "") == [2 * led; 3]
                && values(&all, "klamm_sharegroup_lag", "") == [led]
                && hours.eq([led; 4])
                && values(&all, "klamm_consumergroup_unknown_partitions", "\"lag\"") == unknown)
                .then_some(())
        });
    };
    wait_for(&cluster, 5, &[]);
    assert!(at.ok("group describe a").contains("oldest       5 hours"));
    for node in &cluster.nodes {
        let shown = Http::to(node.address())
            .get("/console/api/group?name=workers")
            .ok();
        assert_eq!(shown["lag"], 5);
        assert_eq!(
            shown["oldest_unread"]["ms"].as_i64().unwrap() / 3_600_000,
            5
        );
    }

    let hanging = cluster.nodes[4].bootstrap();
    let commands = ["a", "b", "c"].map(|group| format!("group describe {group}"));
    let describe = commands
        .iter()
        .find(|it| !at.ok(it).contains(&hanging))
        .unwrap();
    cluster.nodes[4].pause();
    assert!(at.ok(describe).contains("the lag in 1 partition"));
    cluster.nodes[4].kill();
    wait_for(&cluster, 4, &[1; 4]);
    let described = at.ok("group describe a");
    assert!(
        described.contains("the lag in 1 partition") && described.contains("at least 4 hours"),
        "{described}"
    );
    at.fails(0, "group list", &["unknown in 3 partitions"]);
    let ran = at.run("doctor");
    ran.failed(
        3,
        "doctor",
        &["No answer from node 5", "unknown in 4 partitions"],
    );
    assert!(ran.stdout.starts_with("cluster "), "{ran:?}");
}

#[test]
fn scrape_does_not_need_the_bucket_for_records_that_are_only_there() {
    let bucket = tempfile::tempdir().unwrap();
    let node = TestNode::start(&[
        &format!("remote.log.storage.url=file://{}", bucket.path().display()),
        "remote.copy.interval.ms=200",
        "log.retention.check.interval.ms=100",
        "offsets.topic.num.partitions=1",
        "http.listener=127.0.0.1:0",
    ]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -c remote.storage.enable=true -c local.retention.ms=1");
    at.ok_with("a\nb\n", "produce orders --timestamp '2h ago'");
    let partition = node
        .node()
        .broker()
        .replicas
        .partition("orders", 0)
        .unwrap();
    eventually("the records have left the disk", || {
        partition
            .with_log(|log| log.log_start_offset())
            .filter(|it| *it == 2)
    });
    at.ok("group reset-offsets g --topic orders --to-earliest --execute");
    let all = Http::to(node.node().http().unwrap()).get("/metrics").body;
    assert_eq!(values(&all, "kafka_consumergroup_lag", ""), [2]);
    assert_eq!(
        values(&all, "klamm_consumergroup_lag_seconds", "")[0] / 3600,
        2
    );
    // With the record itself, the age would be known.
    assert_eq!(
        values(&all, "klamm_consumergroup_unknown_partitions", "\"age\""),
        [1]
    );
    let ran = at.run("topic alter orders -c remote.storage.enable=false -c remote.log.delete.on.disable=true --dry-run");
    ran.failed(0, "topic alter", &["about 2 records"]);
}

#[test]
fn progress_of_a_copy_has_no_lag_series() {
    let port = own_port();
    let node = TestNode::start(&[
        &format!("http.listener=127.0.0.1:{port}"),
        "offsets.topic.num.partitions=1",
    ]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with("a\n", "produce orders --timestamp '3h ago'");
    at.ok("topic copy orders backup");
    at.ok("consume orders --group billing --from-beginning -n 1");
    at.ok_with("b\n", "produce orders --timestamp '2h ago'");
    let scrape = eventually("the lag of the application", || {
        let scrape = Http::to(([127, 0, 0, 1], port).into()).get("/metrics").body;
        let lags = values(&scrape, "klamm_consumergroup_lag_seconds", "billing");
        lags.iter().any(|it| *it > 3600).then_some(scrape)
    });
    let of_copy = Vec::from_iter(
        scrape
            .lines()
            .filter(|it| it.contains("lag") && it.contains("klamm-copy-to-")),
    );
    assert_eq!(of_copy, [""; 0]);
}
