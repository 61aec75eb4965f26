//! Compatibility with the released commits. Their data directories open without loss: this file
//! covers 09f4566, whose binary wrote the fixtures through `make`, and [`format_2`] to [`format_7`]
//! cover the later ones. [`interface`] covers what programs rely on.

mod format_2;
mod format_3;
mod format_4;
mod format_5;
mod format_6;
mod format_7;
mod interface;
mod old_nodes;

use crate::support;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use flate2::read::GzDecoder;
use klamm_base::metadata::features;
use serde_json::Value;
use support::cluster::Cluster;
use support::process::{BrokerProcess, Launch};
use tempfile::TempDir;

/// After a clean stop, replicas then wait 30 s instead of a minute for their last leader.
const SHORT_WAIT: &[&str] = &["broker.session.timeout.ms=1500"];

fn fixture(name: &str) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    tests.join("released").join(name)
}

fn json(name: &str) -> Value {
    let text = std::fs::read(fixture(name)).unwrap();
    serde_json::from_slice(&text).unwrap()
}

fn unpack(archive: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::open(fixture(archive)).unwrap();
    tar::Archive::new(GzDecoder::new(file))
        .unpack(dir.path())
        .unwrap();
    dir
}

/// A broker on a copy of a released data directory.
fn open(archive: &str) -> (BrokerProcess, TempDir) {
    let dir = unpack(archive);
    let broker = Launch::default()
        .on_own_port()
        .data(dir.path().join("data"))
        .start();
    (broker, dir)
}

fn klamm(broker: Option<&BrokerProcess>, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"));
    command.args(line.split(' ')).env_clear();
    if let Some(broker) = broker {
        command.env("KLAMM_BOOTSTRAP_SERVER", broker.bootstrap());
    }
    command.output().unwrap()
}

fn reads(broker: &BrokerProcess, line: &str) -> String {
    let output = klamm(Some(broker), line);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "klamm {line}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts the nodes with these directories and settings at the same time, at new addresses.
fn start(dir: &TempDir, nodes: &[(&str, &[&str])]) -> Cluster {
    let launch = |(name, settings): &(&str, &[&str])| {
        let data = dir.path().join(name);
        Launch::with(settings).on_own_port().data(data)
    };
    let mut cluster = Cluster::of(launch(&nodes[0]).begin());
    let first = cluster.nodes[0].address();
    for node in &nodes[1..] {
        cluster.nodes.push(launch(node).joining(first).begin());
    }
    for node in &mut cluster.nodes {
        node.wait_until_it_serves();
    }
    cluster
}

fn printed(broker: &BrokerProcess, line: &str) -> Value {
    serde_json::from_str(&reads(broker, &format!("{line} --output json"))).unwrap()
}

fn records(broker: &BrokerProcess, topic: &str) -> String {
    reads(broker, &format!("consume {topic} --from-beginning -e"))
}

fn lines(numbers: std::ops::Range<usize>, width: usize) -> String {
    numbers.map(|n| format!("{n:0width$}\n")).collect()
}

fn elect_unclean_as_advised(cluster: &Cluster) {
    let at = crate::cli::terminal::Terminal::of(cluster.bootstrap());
    cluster.wait_for("the advice of the status", || {
        let status = at.run("cluster status").stdout;
        status.contains("cluster elect --unclean").then_some(())
    });
    at.ok("cluster elect --unclean --yes");
}

/// Waits until the replicas on all running nodes are in sync. The topic may have further ones.
fn wait_for_running_replicas(cluster: &Cluster, topic: &str) {
    cluster.wait_for(&format!("the running replicas of {topic}"), || {
        let partitions = cluster.partitions(topic)?;
        let mut in_sync = partitions.iter().map(|it| it.isr_nodes.len());
        in_sync.all(|it| it == cluster.nodes.len()).then_some(())
    });
}

/// Waits until every node has applied the highest level of `klamm.version`.
fn wait_for_upgrade(cluster: &Cluster) {
    wait_for_level(cluster, features::supported(features::KLAMM_VERSION).max);
}

/// While a node is missing, the level does not rise above that of the conversion.
fn wait_for_conversion(cluster: &Cluster) {
    wait_for_level(cluster, features::LOWEST_KLAMM_VERSION);
}

fn wait_for_level(cluster: &Cluster, level: i16) {
    for node in &cluster.nodes {
        cluster.wait_for(&format!("level {level}"), || {
            let features = printed(node, "cluster features");
            let mut features = features.as_array().unwrap().iter();
            let own = features.find(|row| row["feature"] == "klamm.version")?;
            (own["finalized"] == level).then_some(())
        });
    }
}

/// Asserts that `now` has everything that `then` has. Objects may have gained fields.
fn holds(now: &Value, then: &Value, place: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, value) in then {
                let found = now.get(name).unwrap_or(&Value::Null);
                holds(found, value, &format!("{place}.{name}"));
            }
        }
        (Value::Array(now), Value::Array(then)) => {
            assert_eq!(now.len(), then.len(), "elements of {place}");
            for (at, (now, then)) in now.iter().zip(then).enumerate() {
                holds(now, then, &format!("{place}[{at}]"));
            }
        }
        _ => assert_eq!(now, then, "{place}"),
    }
}

/// Asserts that the commands print all that they printed for this fixture of a commit.
fn prints_the_same(broker: &BrokerProcess, commit: &str, fixture: &str, login: &str) {
    let contents = json(&format!("{commit}/contents.json"));
    for (command, then) in contents[fixture].as_object().unwrap() {
        let now = reads(broker, format!("{command} --output json {login}").trim());
        holds(&serde_json::from_str::<Value>(&now).unwrap(), then, command);
    }
}

/// The options with which a user logs in to the secured node of a fixture. Without a password, the
/// user is the one of its files for clients.
fn login(dir: &TempDir, user: &str, password: Option<&str>) -> String {
    let (security, file) = (dir.path().join("1/security"), dir.path().join(user));
    let client = std::fs::read_to_string(security.join("librdkafka.properties")).unwrap();
    let mut lines = client.lines();
    let stored = lines.find_map(|line| line.strip_prefix("sasl.password="));
    std::fs::write(&file, password.or(stored).unwrap()).unwrap();
    let (file, ca) = (file.display(), security.join("ca.pem"));
    format!("--user {user} --password-file {file} --ca {}", ca.display())
}

/// The last value of each key.
fn latest<'a>(records: &'a [Value]) -> BTreeMap<&'a str, &'a Value> {
    let entry = |record: &'a Value| (record["key"].as_str().unwrap(), &record["value"]);
    records.iter().map(entry).collect()
}

fn everything_is_there(broker: &BrokerProcess) {
    let then = json("contents.json");
    for (topic, records) in then["records"].as_object().unwrap() {
        let options = "--from-beginning -e --isolation-level read-committed --output json";
        let read = reads(broker, &format!("consume {topic} {options}"));
        let mut now: Vec<Value> = read
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        now.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
        if topic == "compacted" {
            // The cleaner continues when the broker starts.
            assert_eq!(latest(&now), latest(records.as_array().unwrap()), "{topic}");
        } else {
            holds(&Value::Array(now), records, topic);
        }
    }
    for (name, command) in [
        ("group", "group describe readers --output json"),
        ("offsets", "topic offsets plain trimmed --output json"),
    ] {
        let now: Value = serde_json::from_str(&reads(broker, command)).unwrap();
        holds(&now, &then[name], name);
    }
    let configs = reads(broker, "config describe --topic plain --output json");
    assert!(configs.contains("max.message.bytes") && configs.contains("2097152"));
    let defaults = reads(broker, "config describe --broker-defaults --output json");
    assert!(defaults.contains("2592000000"), "{defaults}");
}

#[test]
fn data_of_a_clean_stop_opens_with_everything_in_it() {
    let (mut broker, _dir) = open("clean.tar.gz");
    everything_is_there(&broker);
    broker.stop();
    broker.start_again();
    everything_is_there(&broker);
}

#[test]
fn released_node_grows_to_three_and_is_then_not_needed() {
    let (broker, _dir) = open("killed.tar.gz");
    let mut cluster = Cluster::of(broker);
    cluster.add();
    cluster.add();
    cluster.wait_for_members();
    let contents = json("contents.json");
    let topics = contents["records"]
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str);
    for topic in topics.chain(["__consumer_offsets", "__transaction_state"]) {
        cluster.wait_until_in_sync(topic, 3);
    }
    cluster.nodes[0].stop();
    everything_is_there(&cluster.nodes[1]);
}

#[test]
fn released_clusters_get_new_features_when_they_are_upgraded() {
    let (broker, _dir) = open("clean.tar.gz");
    let finalized = |line: &str| -> Value {
        let rows: Value = serde_json::from_str(&reads(&broker, line)).unwrap();
        let rows = rows.as_array().unwrap().iter();
        let level = |row: &Value| {
            (
                row["feature"].as_str().unwrap().to_owned(),
                row["finalized"].clone(),
            )
        };
        rows.map(level).collect::<serde_json::Map<_, _>>().into()
    };
    let before = finalized("cluster features --output json");
    assert_eq!(before["group.version"], Value::Null);
    assert_eq!(before["metadata.version"], 30);
    let after = finalized("cluster features --upgrade --output json");
    assert_eq!(after["metadata.version"], 33);
    assert_eq!(after["share.version"], 2);
    assert_eq!(after["group.version"], 1);
    assert_eq!(finalized("cluster features --output json"), after);
}

#[test]
fn data_of_a_killed_broker_opens_with_everything_in_it() {
    let (mut broker, _dir) = open("killed.tar.gz");
    everything_is_there(&broker);
    broker.kill();
    broker.start_again();
    everything_is_there(&broker);
}
