//! `klamm config` against a broker.

use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;

#[test]
fn topic_configuration_accepts_and_shows_units() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok("config alter --topic orders --config retention.ms=1h --config cleanup.policy=compact");
    let set = at.json("config describe --topic orders");
    assert_eq!(
        (&set[0]["name"], &set[0]["value"]),
        (&json!("cleanup.policy"), &json!("compact")),
        "{set}"
    );
    assert_eq!(
        (&set[1]["value"], &set[1]["source"]),
        (&json!("3600000"), &json!("DYNAMIC_TOPIC_CONFIG")),
        "{set}"
    );
    at.ok("config alter --topic orders --append cleanup.policy=delete");
    assert_eq!(
        at.json("config describe --topic orders cleanup.policy")[0]["value"],
        "compact,delete"
    );
    at.ok("config alter --topic orders --subtract cleanup.policy=compact --delete-config retention.ms");
    let set = at.json("config describe --topic orders");
    assert_eq!(
        (set.as_array().map(Vec::len), &set[0]["value"]),
        (Some(1), &json!("delete")),
        "{set}"
    );
    at.ok("config alter --topic orders --config retention.ms=5 --dry-run");
    assert_eq!(
        at.json("config describe --topic orders retention.ms")[0]["source"],
        "DEFAULT_CONFIG"
    );
}

#[test]
fn all_keys_are_shown_with_documentation() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    let all = at.json("config describe --topic orders --all");
    assert!(all.as_array().is_some_and(|all| all.len() > 25), "{all}");
    let told = at.ok("config describe --topic orders retention.ms --documentation");
    assert!(
        told.contains("from DEFAULT_CONFIG")
            && told.contains("Shortest time that records are kept"),
        "{told}"
    );
    assert!(
        at.ok("config describe --broker 1 --all")
            .contains("log.segment.bytes")
    );
    at.fails(
        1,
        "config describe --topic orders retention.mss",
        &["no config \"retention.mss\"", "did you mean retention.ms?"],
    );
}

#[test]
fn brokers_are_configured_at_run_time() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("config alter --broker-defaults --config log.retention.bytes=1GiB");
    let entry = &at.json("config describe --broker 1 log.retention.bytes")[0];
    assert_eq!(
        (&entry["value"], &entry["source"]),
        (
            &json!("1073741824"),
            &json!("DYNAMIC_DEFAULT_BROKER_CONFIG")
        )
    );
    at.fails(
        1,
        "config alter --broker 1 --config num.partitions=3",
        &["num.partitions"],
    );
    at.fails(
        1,
        "config alter --broker-defaults --config log.retention.hours=3",
        &["tip: ", "log.retention.ms can be changed"],
    );
    at.fails(
        1,
        "config alter --topic nothing --config retention.ms=3",
        &["topic \"nothing\" does not exist"],
    );
    at.fails(
        2,
        "config alter --topic orders --config retention.ms=soon",
        &["retention.ms=soon"],
    );
}

#[test]
fn static_broker_config_gets_a_tip_where_to_set_it() {
    let node = TestNode::start(&[]);
    Terminal::at(&node).fails(
        1,
        "config alter --broker 1 --config broker.rack=a",
        &["needs a restart", "--set broker.rack=VALUE"],
    );
}

#[test]
fn change_of_the_broker_defaults_is_reported_for_all_brokers() {
    let node = TestNode::start(&[]);
    assert_eq!(
        Terminal::at(&node)
            .ok("config alter --broker-defaults --config log.retention.bytes=1GiB --yes"),
        "Altered the default configuration of all brokers.\n"
    );
}
