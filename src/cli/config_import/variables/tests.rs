//! Tests of the translation of Kafka's variables.

use super::*;
use klamm_base::config::protection::Protection;
use klamm_base::config::{BrokerConfig, Inputs, load};

/// Translates `NAME=value` words. `own` are the keys that are set for klamm.
fn translated(variables: &str, own: &[&str]) -> Translation {
    let pair = |word: &str| {
        let (name, value) = word.split_once('=').unwrap();
        (name.to_owned(), value.to_owned())
    };
    let environment: Vec<_> = variables.split_whitespace().map(pair).collect();
    translate(&environment, &|key| own.contains(&key))
}

fn value<'a>(translation: &'a Translation, key: &str) -> Option<&'a str> {
    let found = translation.values.iter().find(|it| it.key == key);
    found.map(|it| it.value.as_str())
}

const VOTERS: &str = "KAFKA_NODE_ID=2 KAFKA_PROCESS_ROLES=broker,controller
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9094,1@a:9093";

#[test]
fn names_follow_the_rules_of_the_images() {
    for (variable, key) in [
        ("KAFKA_NUM_PARTITIONS", "num.partitions"),
        ("KAFKA_CFG_NUM_PARTITIONS", "num.partitions"),
        (
            "KAFKA_LISTENER_NAME_A___B_SSL_CLIENT_AUTH",
            "listener.name.a-b.ssl.client.auth",
        ),
        (
            "KAFKA_LISTENER_NAME_A__B_SSL_CLIENT_AUTH",
            "listener.name.a_b.ssl.client.auth",
        ),
        (
            "KAFKA_LISTENER_NAME_A_B_SSL_CLIENT_AUTH",
            "listener.name.a_b.ssl.client.auth",
        ),
        (
            "KAFKA_TLS_OUT_CLIENT_AUTH",
            "listener.name.out.ssl.client.auth",
        ),
    ] {
        let expected = Meaning::Key(key.into(), "x".into());
        assert_eq!(names::meaning(variable, "x"), Some(expected));
    }
}

#[test]
fn variables_of_shells_and_kubernetes_describe_no_broker() {
    let links = translated(
        "KAFKA_HOME=/opt KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_PORT=9092 KAFKA_SERVICE_HOST=h
         KAFKA_PORT_9092_TCP_PORT=9092 KAFKA_UI_PORT=tcp://10.0.0.2:80",
        &[],
    );
    assert!(
        links.notes.is_empty() && links.known.is_empty(),
        "{links:?}"
    );
    let client = translated(
        "KAFKA_OPTS=-Xmx1g KAFKA_JMX_PORT=9101 KAFKA_TOPIC=t KAFKA_SSL_TRUSTSTORE_LOCATION=/ca",
        &[],
    );
    assert!(!client.describes_broker);
    let known = [
        "KAFKA_JMX_PORT",
        "KAFKA_OPTS",
        "KAFKA_SSL_TRUSTSTORE_LOCATION",
    ];
    assert_eq!(client.known, known);
}

#[test]
fn unused_variables_are_reported_without_their_values() {
    let unused = "KAFKA_LOG_DIRS=/hush KAFKA_NUM_IO_THREADS=8 KAFKA_INTER_BROKER_PASSWORD=hush
        KAFKA_HEAP_OPTS=hush KAFKA_CLIENT_PASSWORDS=hush KAFKA_NUM_PARTITIONS=3 KAFKA_BROKER_ID=4";
    let translation = translated(unused, &["num.partitions", "node.id"]);
    assert_eq!(translation.values, []);
    let notes = translation.notes.join("\n");
    for word in unused.split_whitespace() {
        let (variable, _) = word.split_once('=').unwrap();
        assert!(notes.contains(&format!("ignoring {variable}: ")), "{notes}");
    }
    assert!(!notes.contains("hush"), "{notes}");
}

#[test]
fn only_an_open_cluster_keeps_the_listener_for_controllers() {
    let open = format!("{VOTERS} KAFKA_LISTENERS=CONTROLLER://:9094,PLAINTEXT://:9092");
    let kept = translated(&open, &[]);
    assert_eq!(value(&kept, cluster::SEEDS), Some("a:9093,b:9094"));
    let both = "PLAINTEXT://:9092,CONTROLLER://:9094";
    assert_eq!(value(&kept, "listeners"), Some(both));
    assert!(value(&kept, "cluster.secret").is_some_and(is_open_secret));

    let secured = format!(
        "{VOTERS} KAFKA_LISTENERS=CONTROLLER://:9094,SASL_PLAINTEXT://:9092
         KAFKA_SECURITY_INTER_BROKER_PROTOCOL=SASL_PLAINTEXT"
    );
    let with_rules = format!("{open} KAFKA_AUTHORIZER_CLASS_NAME=StandardAuthorizer");
    for variables in [secured, with_rules] {
        let dropped = translated(&variables, &["cluster.secret"]);
        assert_eq!(value(&dropped, cluster::SEEDS), Some("a:9092,b:9092"));
        assert!(!value(&dropped, "listeners").unwrap().contains("CONTROLLER"));
        assert_eq!(value(&dropped, "cluster.secret"), None);
    }
}

#[test]
fn single_nodes_look_for_no_others() {
    for variables in [
        "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093",
        "KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
    ] {
        let single = translated(variables, &[]);
        assert!(single.refusals.is_empty(), "{single:?}");
        assert!(value(&single, "node.id").is_some() && value(&single, cluster::SEEDS).is_none());
    }
}

#[test]
fn variables_that_would_split_or_open_the_cluster_are_refused() {
    for variables in [
        "KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_BROKER_ID=2",
        "KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_DEFAULT_REPLICATION_FACTOR=3",
        "KAFKA_PROCESS_ROLES=controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093",
        "KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI",
        "KAFKA_PRINCIPAL_BUILDER_CLASS=org.example.Own",
        "KAFKA_SSL_CLIENT_AUT=required",
        "KAFKA_LISTENERS=SECURE://:9092",
        "KAFKA_SSL_CLIENT_AUTH=required KAFKA_CFG_SSL_CLIENT_AUTH=none",
    ] {
        let refusals = translated(variables, &[]).refusals.concat();
        let (variable, _) = variables.split_once('=').unwrap();
        assert!(refusals.contains(variable), "{variables}: {refusals}");
    }
}

#[test]
fn demands_are_met_only_by_an_equally_secured_node() {
    const SASL: &str = "KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://h:9092";
    const MIXED: &str = "KAFKA_LISTENERS=SASL_PLAINTEXT://:1,PLAINTEXT://:2";
    for (variables, own, is_met) in [
        (SASL, "listeners=SASL_PLAINTEXT://:9092", true),
        (SASL, "listeners=PLAINTEXT://:9092", false),
        (SASL, "listeners=SASL_PLAINTEXT://:1,PLAINTEXT://:2", false),
        (
            "KAFKA_LISTENERS=SASL_SSL://:1",
            "listeners=SASL_PLAINTEXT://:1",
            false,
        ),
        (
            "KAFKA_AUTHORIZER_CLASS_NAME=Any",
            "listeners=SASL_PLAINTEXT://:1",
            false,
        ),
        ("KAFKA_SSL_KEYSTORE_FILENAME=k.p12", "node.id=1", false),
        ("KAFKA_CLIENT_USERS=alice", "node.id=1", false),
        (MIXED, "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", false),
        (MIXED, "listeners=PLAINTEXT://:3", false),
        (MIXED, "listeners=SASL_PLAINTEXT://:1,PLAINTEXT://:2", true),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT",
            "node.id=1",
            false,
        ),
        (
            "KAFKA_SSL_CLIENT_AUTH=none KAFKA_AUTHORIZER_CLASS_NAME=",
            "node.id=1",
            true,
        ),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL",
            "node.id=1",
            true,
        ),
    ] {
        let settings = load(Inputs {
            set: vec![own.into()],
            ..Inputs::default()
        });
        let settings = settings.unwrap();
        let is_secured = Protection::of(&settings).is_secured();
        let demands = translated(variables, &[]).demands;
        let unmet = demands.unmet(&BrokerConfig::of(&settings), is_secured);
        assert_eq!(unmet.is_none(), is_met, "{variables} and {own}: {unmet:?}");
    }
}

#[test]
fn invalid_value_is_refused() {
    let refusals = translated("KAFKA_LOG_RETENTION_MS='-1'", &[]).refusals;
    assert!(refusals[0].starts_with("KAFKA_LOG_RETENTION_MS: klamm rejects"));
}

#[test]
fn mistyped_variable_is_not_called_a_restriction_of_kafka() {
    let refusal = translated("KAFKA_SSL_ENABLED_MECHANISMS=PLAIN", &[])
        .refusals
        .concat();
    assert!(
        refusal.contains("resembles sasl.enabled.mechanisms"),
        "{refusal}"
    );
    assert!(!refusal.contains("less secure"), "{refusal}");
}

#[test]
fn topics_have_the_separator_of_their_variable() {
    for variables in [
        "KAFKA_CREATE_TOPICS=a:1:1:compact,delete,b:2:1:compact,",
        "KAFKA_CREATE_TOPICS=a:1:1;b:2:1:compact,delete KAFKA_CREATE_TOPICS_SEPARATOR=;",
    ] {
        let translation = translated(variables, &[]);
        let names = Vec::from_iter(translation.topics.iter().map(|it| &*it.name));
        assert_eq!(names, ["a", "b"]);
        assert!(
            translation.notes.is_empty() && translation.refusals.is_empty(),
            "{translation:?}"
        );
    }
    let refusals = translated("KAFKA_CREATE_TOPICS=a:many", &[]).refusals;
    assert!(
        refusals[0].starts_with("KAFKA_CREATE_TOPICS: \"a:many\""),
        "{refusals:?}"
    );
}
