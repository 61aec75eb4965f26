//! The commands, options, JSON fields, configuration keys, metrics, API versions and HTTP routes in the
//! manual of the previous release still exist. The script `interface` collects them in `interface.json`.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::{fixture, json, klamm, open, reads};
use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;
use crate::support::process::{BrokerProcess, own_port};

fn strings(array: &Value) -> impl Iterator<Item = &str> {
    let values = array.as_array().unwrap().iter();
    values.map(|value| value.as_str().unwrap())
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

/// The fields that a released command printed, and that this output lacks.
fn missing_fields(released: &Value, output: &str) -> Vec<String> {
    let mut now = BTreeSet::new();
    fields(&serde_json::from_str(output).unwrap(), "", &mut now);
    let missing = strings(&released["fields"]).filter(|field| !now.contains(*field));
    missing
        .map(|field| format!("{}: {field}", released["command"]))
        .collect()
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
    let mut missing = Vec::new();
    for released in json("interface.json")["json"].as_object().unwrap().values() {
        let line = format!("{} --output json", released["command"].as_str().unwrap());
        missing.extend(missing_fields(released, &reads(&broker, &line)));
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn json_output_of_a_cluster_has_the_released_fields() {
    let released = &json("interface.json")["cluster"];
    let settings: Vec<&str> = strings(&released["settings"]).collect();
    let cluster = Cluster::start(released["nodes"].as_u64().unwrap() as usize, &settings);
    let mut missing = Vec::new();
    for step in released["steps"].as_array().unwrap() {
        let line = format!("{} --output json", step["command"].as_str().unwrap());
        let words: Vec<&str> = line.split(' ').collect();
        let output = cluster.klamm(&words, step["input"].as_str().unwrap());
        // The status also prints its fields if a replica is behind for a moment.
        let succeeded = output.status.success() || line.starts_with("cluster status");
        assert!(succeeded, "klamm {line}: {output:?}");
        let output = String::from_utf8(output.stdout).unwrap();
        missing.extend(missing_fields(step, &output));
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn json_output_of_links_and_buckets_has_the_released_fields() {
    let interface = json("interface.json");
    let settings: Vec<&str> = strings(&interface["cluster"]["settings"]).collect();
    let source = BrokerProcess::start(&settings);
    let work = tempfile::tempdir().unwrap();
    let fill = |text: &str| {
        let text = text.replace("{source}", &source.bootstrap());
        text.replace("{work}", work.path().to_str().unwrap())
    };
    let released = &interface["copies"];
    let settings: Vec<String> = strings(&released["settings"]).map(fill).collect();
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let target = Cluster::of(BrokerProcess::start(&settings));
    let at = Terminal::of(target.bootstrap());
    let mut missing = Vec::new();
    for step in released["steps"].as_array().unwrap() {
        let line = format!("{} --output json", fill(step["command"].as_str().unwrap()));
        // Some commands fail until the link or an upload has caught up.
        let output = target.wait_for(&line, || {
            let ran = at.pipe(step["input"].as_str().unwrap(), &line);
            (ran.code == Some(0)).then_some(ran.stdout)
        });
        missing.extend(missing_fields(step, &output));
    }
    assert!(missing.is_empty(), "{missing:#?}");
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
        let help = klamm(None, &format!("{command} --help"));
        assert!(help.status.success(), "klamm {command}: {help:?}");
        let help = String::from_utf8(help.stdout).unwrap();
        // Options that the help lists need no run of their own.
        let rows = help.lines().map(|line| line.split([' ', ',']));
        let listed: BTreeSet<&str> = rows
            .flat_map(|words| words.take_while(|word| word.is_empty() || word.starts_with('-')))
            .collect();
        for option in strings(options).filter(|option| !listed.contains(option)) {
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

#[test]
fn released_http_routes_are_served() {
    let released = &json("interface.json")["http"];
    // Another test checks this document against the routes of a running broker.
    let document: Value = serde_json::from_str(include_str!("../../docs/openapi.json")).unwrap();
    for route in strings(&released["routes"]) {
        let (method, path) = route.split_once(' ').unwrap();
        let operation = &document["paths"][path][method.to_lowercase()];
        assert!(operation.is_object(), "the route {route} is gone");
    }
    let address = format!("127.0.0.1:{}", own_port());
    let _broker = BrokerProcess::start(&[&format!("http.listener={address}")]);
    for path in strings(&released["monitoring"]) {
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        let mut connection = TcpStream::connect(&address).unwrap();
        connection.write_all(request.as_bytes()).unwrap();
        let mut status = [0; 12];
        connection.read_exact(&mut status).unwrap();
        let status = String::from_utf8_lossy(&status);
        // A probe fails with 503 until the node is ready.
        let is_served = status.ends_with("200") || status.ends_with("503");
        assert!(is_served, "{path}: {status}");
    }
}
