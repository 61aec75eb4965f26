//! Tests of `load`.

use proptest::prelude::*;

use super::*;

fn file(text: &str) -> Inputs {
    Inputs {
        file: Some(("klamm.toml".into(), text.into())),
        ..Inputs::default()
    }
}

fn value(settings: &Settings, name: &str) -> Option<String> {
    settings.text(BROKER.find(name).unwrap()).map(str::to_owned)
}

/// All errors of a file as text.
fn told(text: &str) -> String {
    load(file(text)).unwrap_err().to_string()
}

#[test]
fn keys_can_be_dotted_quoted_or_in_tables() {
    for text in [
        "log.retention.hours = 5\nlog.segment.bytes = 2097152",
        "'log.retention.hours' = 5\n\"log.segment.bytes\" = 2097152",
        "[log]\nretention.hours = 5\nsegment.bytes = 2_097_152",
        "[log.retention]\nhours = 5\n[log.segment]\nbytes = 0x200000",
        "log = { retention.hours = 5, segment = { bytes = \"2MiB\" } }",
    ] {
        let settings = load(file(text)).unwrap();
        assert_eq!(
            value(&settings, "log.retention.hours").as_deref(),
            Some("5"),
            "{text}"
        );
        assert_eq!(
            value(&settings, "log.segment.bytes").as_deref(),
            Some("2097152"),
            "{text}"
        );
    }
}

#[test]
fn key_that_is_a_prefix_of_another_is_quoted() {
    let settings = load(file("\"max.connections\" = 9\nmax.connections.per.ip = 3")).unwrap();
    assert_eq!(value(&settings, "max.connections").as_deref(), Some("9"));
    assert_eq!(
        value(&settings, "max.connections.per.ip").as_deref(),
        Some("3")
    );
    assert!(told("max.connections = 9\nmax.connections.per.ip = 3").contains("must be quoted"));
}

#[test]
fn values_may_have_units_and_lists_may_be_arrays() {
    let settings = load(file(concat!(
        "log.retention.hours = \"7d\"\n",
        "log.segment.bytes = \"512 MiB\"\n",
        "log.cleanup.policy = [\"compact\", \"delete\"]\n",
        "log.cleaner.min.cleanable.ratio = 0.25\n",
        "log.preallocate = true\n",
        "delete.topic.enable = \"false\"\n",
        "log.dirs = \"/a, /b\"\n",
    )))
    .unwrap();
    let config = BrokerConfig::of(&settings);
    assert_eq!(config.log.retention_hours, 168);
    assert_eq!(config.log.segment_bytes, 512 << 20);
    assert_eq!(config.log.cleanup_policy, ["compact", "delete"]);
    assert_eq!(config.log.cleaner_min_cleanable_ratio, 0.25);
    assert!(config.log.preallocate && !config.log.delete_topic_enable);
    assert_eq!(config.node.data_dirs(), ["/a", "/b"]);
}

#[test]
fn super_users_may_be_an_array() {
    let settings = load(file(
        r#"super.users = ["User:CN=admin,O=shop", "Group:/ops"]"#,
    ))
    .unwrap();
    assert_eq!(
        value(&settings, "super.users").as_deref(),
        Some("User:CN=admin,O=shop;Group:/ops")
    );
}

#[test]
fn paths_may_begin_with_the_home_directory() {
    let mut inputs = file("log.dirs = '~/a, /b'");
    inputs.environment = vec![("HOME".into(), "/home/ann".into())];
    let settings = load(inputs.clone()).unwrap();
    let config = BrokerConfig::of(&settings);
    assert_eq!(config.node.data_dirs(), ["/home/ann/a", "/b"]);
    inputs.environment.clear();
    let problems = load(inputs).unwrap_err().to_string();
    assert!(problems.contains("HOME is not set") && problems.contains("klamm.toml:1:"));
}

#[test]
fn command_line_overrides_environment_overrides_file() {
    let mut inputs =
        file("num.partitions = 2\nlog.retention.hours = 2\nlog.segment.bytes = \"2MiB\"");
    inputs.environment = vec![
        ("KLAMM_NUM_PARTITIONS".into(), "3".into()),
        ("KLAMM_LOG_RETENTION_HOURS".into(), "3d".into()),
        ("KLAMM_CONFIG".into(), "klamm.toml".into()),
        ("KLAMM_LOG_FORMAT".into(), "json".into()),
        ("HOME".into(), "/".into()),
    ];
    inputs.set = vec!["num.partitions=4".into(), "num.partitions = 5".into()];
    let settings = load(inputs).unwrap();
    let of = |name| {
        let fixed = settings.fixed(BROKER.find(name).unwrap()).unwrap();
        (fixed.value.clone(), fixed.place.to_string())
    };
    assert_eq!(of("num.partitions"), ("5".into(), "--set".into()));
    assert_eq!(
        of("log.retention.hours"),
        ("72".into(), "KLAMM_LOG_RETENTION_HOURS".into())
    );
    assert_eq!(
        of("log.segment.bytes"),
        ("2097152".into(), "klamm.toml:3".into())
    );
}

#[test]
fn value_without_effect_is_reported_and_the_node_starts() {
    let settings = load(file("compression.lz4.level = 5")).unwrap();
    let told: Vec<_> = settings.without_effect().collect();
    assert!(
        matches!(told[..], [("compression.lz4.level", "5", _)]),
        "{told:?}"
    );
    let settings = load(file("compression.lz4.level = 9")).unwrap();
    assert_eq!(settings.without_effect().count(), 0);
}

#[test]
fn a_minimum_size_of_replica_fetches_is_reported_as_without_effect() {
    let settings = load(file("replica.fetch.min.bytes = 5")).unwrap();
    let told: Vec<_> = settings.without_effect().collect();
    assert!(
        matches!(told[..], [("replica.fetch.min.bytes", "5", _)]),
        "{told:?}"
    );
}

#[test]
fn variables_of_a_kubernetes_service_are_ignored() {
    let links = [
        "KLAMM_SERVICE_HOST",
        "KLAMM_SERVICE_PORT",
        "KLAMM_SERVICE_PORT_KAFKA",
        "KLAMM_PORT",
        "KLAMM_PORT_9092_TCP",
        "KLAMM_PORT_9092_TCP_ADDR",
        "KLAMM_HEADLESS_SERVICE_HOST",
        "KLAMM_0_PORT",
    ];
    let environment = links
        .iter()
        .map(|name| (name.to_string(), "tcp://10.0.0.1:9092".to_string()))
        .collect();
    assert_eq!(
        load(Inputs {
            environment,
            ..Inputs::default()
        }),
        Ok(Settings::default())
    );
}

#[test]
fn environment_variables_of_keys_are_unique() {
    let mut variables: Vec<String> = BROKER.keys().map(|key| variable_of(key.name)).collect();
    for variable in &variables {
        assert!(
            !is_service_link(variable.strip_prefix(PREFIX).unwrap())
                && !ARGUMENTS.contains(&variable.as_str()),
            "{variable}"
        );
    }
    variables.sort();
    let count = variables.len();
    variables.dedup();
    assert_eq!(variables.len(), count);
}

#[test]
fn all_errors_are_reported_in_file_order() {
    let text = "\
num.partitions = 0
num.partition = 168

[log]
segment.bytes = \"1X\"
cleanup.policy = [\"compact\", \"squash\"]
node.id = 8
";
    assert_eq!(
        told(text),
        "\
error: num.partitions: `0` is not allowed: value must be at least 1
  --> klamm.toml:1:18
  |
1 | num.partitions = 0
  |                  ^
  = help: allowed values of num.partitions: at least 1

error: unknown config `num.partition`
  --> klamm.toml:2:1
  |
2 | num.partition = 168
  | ^^^^^^^^^^^^^
  = help: the closest match is `num.partitions`

error: log.segment.bytes: expected a size such as 1048576, \"512KiB\", \"1GiB\" or \"10MB\", or a plain number of bytes
  --> klamm.toml:5:17
  |
5 | segment.bytes = \"1X\"
  |                 ^^^^
  = help: allowed values of log.segment.bytes: at least 1048576

error: log.cleanup.policy: `squash` is not allowed: string must be one of: compact, delete
  --> klamm.toml:6:18
  |
6 | cleanup.policy = [\"compact\", \"squash\"]
  |                  ^^^^^^^^^^^^^^^^^^^^^
  = help: allowed values of log.cleanup.policy: any of compact, delete

error: unknown config `log.node.id`
  --> klamm.toml:7:1
  |
7 | node.id = 8
  | ^^^^^^^
  = help: `node.id` is a config, but here it belongs to the table above it; move it before the first table
"
    );
}

#[test]
fn type_errors_name_the_expected_type() {
    for (text, message) in [
        (
            "num.partitions = 1.5",
            "num.partitions: expected a whole number of 32 bits, found a float",
        ),
        (
            "num.partitions = 99999999999",
            "num.partitions: `99999999999` is not a whole number of 32 bits",
        ),
        (
            "num.partitions = 99999999999999999999",
            "num.partitions: `99999999999999999999` is not a whole number of 32 bits",
        ),
        (
            "num.partitions = true",
            "num.partitions: expected a whole number of 32 bits, found a boolean",
        ),
        (
            "log.preallocate = 1",
            "log.preallocate: expected true or false, found an integer",
        ),
        (
            "log.dirs = [1]",
            "log.dirs: expected a list of strings, found an integer in the list",
        ),
        (
            "log.dirs = ['a,b']",
            "log.dirs: the element `a,b` contains a comma",
        ),
        (
            "broker.rack = 1979-05-27",
            "broker.rack: expected a string, found a datetime",
        ),
        (
            "log.retention.ms = 'soon'",
            "log.retention.ms: expected a duration such as \"30s\", \"1h30m\", \"7d\", \"7 days\" or \"PT2H\", or a plain number of milliseconds",
        ),
        (
            "log.retention.hours = '90m'",
            "log.retention.hours: not a whole number of hours",
        ),
        (
            "num.network.threads = 8",
            "unknown config `num.network.threads`",
        ),
        ("retention.ms = 8", "unknown config `retention.ms`"),
        (
            "'num.partitions' = 1\nnum.partitions = 2",
            "num.partitions is set twice",
        ),
        ("num.partitions = 1\nnum.partitions = 2", "duplicate key"),
    ] {
        let told = told(text);
        assert_eq!(
            told.lines().next().unwrap(),
            format!("error: {message}"),
            "{text}"
        );
    }
    assert!(told("num.network.threads = 8").contains("klamm runs one thread per core"));
    assert!(told("retention.ms = 8").contains("sets its default is `log.retention.ms`"));
}

#[test]
fn rules_between_keys_are_reported_at_the_key_to_change() {
    let told = told("node.id = 1\nbroker.heartbeat.interval.ms = \"10s\"");
    let expected = "\
error: broker.heartbeat.interval.ms must be less than broker.session.timeout.ms, or the controller fences running brokers
  --> klamm.toml:2:32
  |
2 | broker.heartbeat.interval.ms = \"10s\"
  |                                ^^^^^
";
    assert_eq!(told, expected);
}

#[test]
fn environment_and_command_line_are_validated_alike() {
    let environment = vec![
        ("KLAMM_NUM_PARTITION".into(), "1".into()),
        ("KLAMM_NODE_ID".into(), "one".into()),
    ];
    let set = vec![
        "num.partitions".into(),
        "log.retention.ms=1x".into(),
        "nod.id=5".into(),
    ];
    let told = load(Inputs {
        environment,
        set,
        ..Inputs::default()
    })
    .unwrap_err()
    .to_string();
    let expected = "\
error: node.id: `one` is not a whole number of 32 bits
 --> environment variable KLAMM_NODE_ID
 = help: allowed values of node.id: at least 0

error: unknown config `num.partition`
 --> environment variable KLAMM_NUM_PARTITION
 = help: the closest match is `num.partitions`

error: `num.partitions` has no value
 --> command line: --set num.partitions
 = help: use --set key=value

error: log.retention.ms: expected a duration such as \"30s\", \"1h30m\", \"7d\", \"7 days\" or \"PT2H\", or a plain number of milliseconds
 --> command line: --set log.retention.ms=1x
 = help: allowed values of log.retention.ms: at least 1, or -1

error: unknown config `nod.id`
 --> command line: --set nod.id=5
 = help: the closest match is `node.id`
";
    assert_eq!(told, expected);
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in "(?s).{0,300}") {
        let _ = load(file(&text)).map_err(|problems| problems.to_string());
    }

    #[test]
    fn anything_like_a_file_is_read_or_refused(
        lines in prop::collection::vec(
            ("(log|max|node|a)?", "(\\.(retention|connections|id|é))?", "(\\.(hours|per|ms))?", "( = |=|\\]|\\[)?", "(5|\"7d\"|\\[1|\\{|'|true|1e9|nan|-1|\"\\t\")?"),
            0..12,
        )
    ) {
        let text: String = lines.iter().map(|(a, b, c, d, e)| format!("{a}{b}{c}{d}{e}\n")).collect();
        let _ = load(file(&text)).map_err(|problems| problems.to_string());
    }

    #[test]
    fn any_argument_and_variable_is_read_or_refused(argument in ".{0,60}", name in "[A-Z_0-9]{0,30}", value in ".{0,30}") {
        let inputs = Inputs { environment: vec![(format!("KLAMM_{name}"), value)], set: vec![argument], ..Inputs::default() };
        let _ = load(inputs).map_err(|problems| problems.to_string());
    }
}

#[test]
fn long_heartbeat_interval_alone_gets_a_longer_session() {
    let settings = load(file("broker.heartbeat.interval.ms = 5000")).unwrap();
    let replication = crate::config::BrokerConfig::of(&settings).replication;
    assert_eq!(replication.broker_session_timeout_ms, 9000);
    let both = "broker.heartbeat.interval.ms = 5000\nbroker.session.timeout.ms = 3000";
    assert!(told(both).contains("must be less than broker.session.timeout.ms"));
}
