//! Consumer instances behind a load balancer: each call goes to another node.

use super::*;
use crate::support::cluster::Cluster;
use crate::support::process::{Launch, own_port};

fn cluster(more: &[&str]) -> (Cluster, [SocketAddr; 3]) {
    let cluster = Cluster::start(3, &[&QUICK, more].concat());
    cluster.create_topic(0, "t", 1, 3);
    cluster.wait_until_in_sync("t", 3);
    let addresses = [0, 1, 2].map(|at| cluster.nodes[at].address());
    (cluster, addresses)
}

fn write(cluster: &Cluster, leader: usize, value: i64) {
    let value = value.to_string();
    cluster.wait_for("a write", || {
        let records = batch(&[value.as_bytes()]);
        cluster
            .connect(leader)
            .try_produce("t", 0, -1, records)
            .ok()
    });
}

#[test]
fn any_node_takes_any_call_and_reports_the_death_of_the_instance() {
    let (mut cluster, nodes) = cluster(&[
        "group.min.session.timeout.ms=1000",
        "group.max.session.timeout.ms=4000",
    ]);
    let settings = json!({"name": "mine", "auto.commit.enable": false});
    let instance = Instance::create(&Http::to(nodes[2]), settings.clone());
    let mut turns = nodes.iter().cycle().map(|at| instance.through(*at));
    let mut next = || turns.next().unwrap();
    next().post("/subscription", json!({"topics": ["t"]})).ok();
    next().http.post("/consumers/g", &settings).error(40902);
    let leader = cluster.leader("t", 0);
    for value in 0..3 {
        write(&cluster, leader, value);
        assert_eq!(next().read(), json!([value]));
        next().post("/offsets", "").ok();
        assert_eq!(next().committed(), value + 1);
        next().post("/positions", "{}").error(422);
    }
    let elsewhere = instance.through(nodes[0]);
    let unknown = json!({"partitions": [{"topic": "other", "partition": 0}]});
    elsewhere.post("/assignments", unknown).error(40401);
    elsewhere.abandon_read();
    write(&cluster, leader, 3);
    assert_eq!(instance.through(nodes[1]).read(), json!([3]));

    cluster.nodes[2].kill();
    elsewhere.get("/records").error(40403);
    Instance::subscribed(&Http::to(nodes[1]), settings);
    let records = cluster.wait_for("the uncommitted record", || {
        let answer = elsewhere.get("/records");
        (answer.status == 200 && answer.body != "[]").then(|| answer.ok())
    });
    assert_eq!(values(&records), json!([3]));
    elsewhere.call("DELETE", "", "").ok();
    instance.through(nodes[1]).get("/records").error(40403);
}

#[test]
fn a_name_is_created_once_and_a_slow_node_is_not_taken_for_dead() {
    let (cluster, nodes) = cluster(&["broker.session.timeout.ms=60000"]);
    for round in 0..10 {
        let name = json!({ "name": round });
        let create = |at| Http::to(at).post("/consumers/g", &name).status;
        let mut statuses = std::thread::scope(|scope| {
            let calls = nodes.map(|at| scope.spawn(move || create(at)));
            calls.map(|it| it.join().unwrap())
        });
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 409, 409]);
    }
    let instance = Instance::create(&Http::to(nodes[2]), json!({})).through(nodes[0]);
    cluster.nodes[2].pause();
    let answer = instance.get("/subscription");
    cluster.nodes[2].resume();
    assert!(answer.error(50003).contains("try again"));
    cluster.wait_for("the instance", || {
        (instance.get("/subscription").status == 200).then_some(())
    });
}

#[test]
fn reads_reuse_their_connections_to_a_remote_leader() {
    let monitoring = Http::to(([127, 0, 0, 1], own_port()).into());
    let setting = format!("http.listener={}", monitoring.address);
    let launch = Launch::with(&[&QUICK[..], &[&setting]].concat());
    let mut cluster = Cluster::of(launch.in_memory().on_own_port().start());
    cluster.create_topic(0, "t", 1, 1);
    write(&cluster, 0, 7);
    cluster.add();
    cluster.wait_for_members();
    let accepted = || -> u32 {
        let name = "kafka_server_socket_server_metrics_connection_creation_total";
        let metrics = monitoring.get("/metrics").body;
        let line = metrics.lines().find(|it| it.starts_with(name)).unwrap();
        line.rsplit(' ').next().unwrap().parse().unwrap()
    };
    let (http, path) = (
        Http::to(cluster.nodes[1].address()),
        "/topics/t/partitions/0/records",
    );
    let instance = Instance::assigned(&http, json!({"auto.commit.enable": false}));
    assert_eq!(instance.read(), json!([7]));
    let before = accepted();
    for _ in 0..10 {
        assert_eq!(values(&http.get(path).ok()), json!([7]));
        for waiting in ["?offset=1", "?offset=1&timeout=50"] {
            assert_eq!(http.get(&format!("{path}{waiting}")).ok(), json!([]));
        }
        instance.post("/positions", offset(0)).ok();
        assert_eq!(instance.read(), json!([7]));
        http.get("/console/api/throughput").ok();
    }
    let opened = accepted() - before;
    assert!(opened < 10, "50 calls have opened {opened} connections");
}
