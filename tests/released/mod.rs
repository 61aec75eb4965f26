//! Compatibility with the release at commit 09f4566. Its data directories open without loss, and
//! its commands, JSON fields, configuration keys, metrics and API versions all still exist. `make`
//! wrote the fixtures with that commit's binary. [`format_2`] covers the data of the next release.

mod format_2;

use crate::support;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use flate2::read::GzDecoder;
use serde_json::Value;
use support::cluster::Cluster;
use support::process::{BrokerProcess, Launch};
use tempfile::TempDir;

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
    let broker = Launch::default().data(dir.path().join("data")).start();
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
    reads(&cluster.nodes[0], "topic replicate * -r 3");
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

/// The paths of all fields in a JSON value; the elements of an array share one path.
fn fields(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                let path = format!("{path}.{name}");
                fields(value, &path, found);
                found.insert(path);
            }
        }
        Value::Array(array) => {
            for value in array {
                fields(value, &format!("{path}[]"), found);
            }
        }
        _ => {}
    }
}

#[test]
fn json_output_has_the_released_fields() {
    let (broker, _dir) = open("clean.tar.gz");
    // The producers of the fixture have expired.
    let mut producer = Command::new(env!("CARGO_BIN_EXE_klamm"));
    producer.args([
        "produce",
        "committed",
        "--partition",
        "0",
        "-b",
        &broker.bootstrap(),
    ]);
    let lines = std::fs::File::open(fixture("mod.rs")).unwrap();
    assert!(producer.stdin(lines).output().unwrap().status.success());
    for (name, released) in json("interface.json")["json"].as_object().unwrap() {
        let line = format!("{} --output json", released["command"].as_str().unwrap());
        let mut now = BTreeSet::new();
        fields(
            &serde_json::from_str(&reads(&broker, &line)).unwrap(),
            "",
            &mut now,
        );
        for field in released["fields"].as_array().unwrap() {
            assert!(
                now.contains(field.as_str().unwrap()),
                "{name}: {field} is missing"
            );
        }
    }
}

#[test]
fn released_api_versions_are_served() {
    let (broker, _dir) = open("clean.tar.gz");
    let now = reads(&broker, "cluster api-versions --output json");
    let now: Vec<Value> = serde_json::from_str(&now).unwrap();
    for then in json("interface.json")["apis"].as_array().unwrap() {
        let served = now.iter().any(|now| {
            now["key"] == then["key"]
                && now["min_version"].as_i64() <= then["min_version"].as_i64()
                && now["max_version"].as_i64() >= then["max_version"].as_i64()
        });
        assert!(served, "{then} is not served any more");
    }
}

#[test]
fn released_options_are_accepted() {
    for (command, options) in json("interface.json")["options"].as_object().unwrap() {
        for option in options.as_array().unwrap() {
            let option = option.as_str().unwrap();
            // An option with a value may take the first --help for it. Nothing is run either way.
            let output = klamm(None, &format!("{command} {option} --help --help"));
            let stderr = String::from_utf8_lossy(&output.stderr);
            let is_unknown =
                stderr.contains("unexpected argument") || stderr.contains("unrecognized");
            assert!(!is_unknown, "klamm {command} {option}: {stderr}");
        }
    }
}

#[test]
fn released_configuration_keys_exist() {
    let keys = String::from_utf8(klamm(None, "config keys --output json").stdout).unwrap();
    let keys: Vec<Value> = serde_json::from_str(&keys).unwrap();
    for name in json("interface.json")["keys"].as_array().unwrap() {
        let exists = keys.iter().any(|key| key["name"] == *name);
        assert!(exists, "the configuration key {name} is gone");
    }
}

#[test]
fn released_metrics_are_exported_with_their_labels() {
    // Another test checks this page against the metrics of a running broker.
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/metrics.md");
    let page = std::fs::read_to_string(page).unwrap();
    for (name, labels) in json("interface.json")["metrics"].as_object().unwrap() {
        let row = page
            .lines()
            .find(|line| line.starts_with(&format!("| `{name}` |")));
        let row = row.unwrap_or_else(|| panic!("the metric {name} is gone"));
        for label in labels.as_array().unwrap() {
            let label = format!("`{}`", label.as_str().unwrap());
            assert!(row.contains(&label), "{name} has lost its label {label}");
        }
    }
}
