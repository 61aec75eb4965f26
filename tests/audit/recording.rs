//! What is recorded, and how `klamm audit` selects it.

use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterConfigsRequest, DeleteRecordsRequest, TopicName, UpdateFeaturesRequest,
};

use super::records::{ON, summary, wait_for};
use super::{launch, login, terminal};
use crate::authorization::rights::log_in;
use crate::http::client::Http;
use crate::sasl::login::is_served;
use crate::support::Client;
use crate::support::everyday::batch;
use crate::support::process::Launch;

#[test]
fn logins_changes_denials_and_access_are_recorded() {
    let broker = launch(&["audit.access.topics=sal*"]).in_memory().start();
    let (at, admin, ann) = (terminal(broker.bootstrap()), login("admin"), login("ann"));
    at.ok(&format!(
        "topic create salaries other --config flush=on-ack {admin}"
    ));
    at.ok(&format!("acl allow ann read salaries {admin}"));
    for topic in ["salaries", "other"] {
        at.ok_with("hunter2\n", &format!("produce {topic} {admin}"));
    }
    at.ok(&format!("consume salaries --from-beginning -n 1 {ann}"));
    at.run(&format!("topic delete salaries --yes {ann}"));
    at.run(&format!("topic create other new {admin}"));
    at.ok(&format!(
        "group reset-offsets billing --topic salaries --to-earliest --execute {admin}"
    ));
    at.file("wrong", "hunter2");
    for user in ["ann", "hunter2"] {
        at.run(&format!(
            "topic list --user {user} --mechanism PLAIN --password-file wrong"
        ));
    }
    let http = Http::to(broker.address()).as_user("admin", "x");
    http.post("/subjects/s/versions", r#"{"schema":"\"string\""}"#)
        .ok();
    http.put("/console/api/user?name=bob", r#""hunter2""#);
    at.run(&format!(
        "config alter --broker 1 --add-config ssl.key.password=hunter2 {admin}"
    ));
    at.ok(&format!("topic add-partitions other --num 1 {admin}"));
    at.ok(&format!("topic reassign other:0 --replicas 1 {admin}"));
    at.ok(&format!("quota set ann --produce 1MiB {admin}"));
    let mut client = Client::connect(broker.address());
    log_in(&mut client, "admin");
    let _ = client.try_produce("_schemas", 0, 1, batch(&[b"{}"]));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("new".into());
    client.call(
        2,
        &AlterConfigsRequest::default().with_resources(vec![resource]),
    );
    let update = FeatureUpdateKey::default()
        .with_feature("unknown".into())
        .with_max_version_level(1);
    client.call(
        1,
        &UpdateFeaturesRequest::default().with_feature_updates(vec![update]),
    );

    let records = wait_for(
        &at,
        &admin,
        &[
            "node Success Start",
            "User:admin login Success PLAIN",
            "User:admin login Success HTTP Basic",
            "User:ann login Failure PLAIN",
            "unknown login Failure PLAIN",
            "User:admin change Unknown CreateAcls topic:salaries",
            "User:admin change Success CreateAcls topic:salaries",
            "User:admin access Success WRITE topic:salaries",
            "User:ann access Success READ topic:salaries",
            "User:ann denial Failure DELETE topic:salaries",
            "User:admin change Success ResetOffsets group:billing topic:salaries",
            "User:admin change Success AlterSchemas subject:s",
            "User:admin change Unknown IncrementalAlterConfigs node:1",
            "User:admin access Success WRITE topic:_schemas",
            "User:admin change Success Balance topic:other",
            "User:admin change Success CreatePartitions topic:other",
            "User:admin change Success AlterClientQuotas quota:user=ann",
            "User:admin change Success AlterConfigs topic:new",
            "User:admin change Failure UpdateFeatures feature:unknown",
        ],
    );
    let all = Vec::from_iter(records.iter().map(summary)).join("\n");
    assert!(
        !all.contains("WRITE topic:other") && !all.contains("User:ann change"),
        "{all}"
    );
    assert!(!serde_json::to_string(&records).unwrap().contains("hunter2"));

    let shown = |options: &str| at.ok(&format!("audit {options} {admin}"));
    let denied = shown("--topic salaries --denied --since 1h");
    let line = denied.lines().last().unwrap();
    assert!(
        line.contains(" ann ")
            && line.ends_with("denied     DELETE topic salaries: no ACL of the resource allows it"),
        "{denied}"
    );
    assert!(
        shown("--topic other")
            .contains("failed     CreateTopics topic other: TOPIC_ALREADY_EXISTS")
    );
    assert!(
        shown("--principal ann")
            .lines()
            .skip(1)
            .all(|line| line.contains(" ann "))
    );
    let salaries = shown("--topic salaries");
    assert!(
        salaries.contains("topic salaries: flush=on-ack") && !salaries.contains("other"),
        "{salaries}"
    );
    assert!(shown("--check").contains("There is no gap"));
}

#[test]
fn clients_of_an_open_node_are_recorded_with_the_topics_that_they_create() {
    let broker = Launch::with(&[ON[0], ON[1], "audit.access.topics=*"])
        .in_memory()
        .start();
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    client.produce("t", &[b"x"]);
    client.read_from("t", 0, 0);
    let at = terminal(broker.bootstrap());
    wait_for(
        &at,
        "",
        &[
            "User:ANONYMOUS change Success CreateTopicsAutomatically topic:t",
            "User:ANONYMOUS access Success WRITE topic:t",
            "User:ANONYMOUS access Success READ topic:t",
        ],
    );
    assert_eq!(at.ok("audit --since 2100-01-01T00:00"), "");
}

#[test]
fn repetitions_are_counted_and_a_clean_stop_loses_none() {
    let mut broker = launch(&["audit.access.topics=*"]).on_own_port().start();
    let (at, admin) = (terminal(broker.bootstrap()), login("admin"));
    let mut client = Client::connect(broker.address());
    log_in(&mut client, "admin");
    client.create_topic("t", &[]);
    for _ in 0..50 {
        client.produce("t", &[b"x"]);
    }
    broker.stop();
    broker.start_with(&["audit.retention.ms=2h"]);
    let records = wait_for(&at, &admin, &["node Success Stop"]);
    let writes = Vec::from_iter(records.iter().filter(|it| summary(it).contains("WRITE")));
    assert!(writes.len() <= 3);
    assert_eq!(
        writes
            .iter()
            .map(|it| it["count"].as_u64().unwrap_or(1))
            .sum::<u64>(),
        50
    );
    at.ok(&format!("audit --check {admin}"));
    crate::support::waiting::eventually("the new retention", || {
        at.ok(&format!(
            "config describe --topic __audit --output json {admin}"
        ))
        .contains("7200000")
        .then_some(())
    });
}

#[test]
fn change_of_some_partitions_is_not_recorded_as_failed() {
    let broker = Launch::with(&ON).in_memory().start();
    let at = terminal(broker.bootstrap());
    at.ok("topic create t --partitions 2");
    let mut client = Client::connect(broker.address());
    client.produce("t", &[b"x"]);
    let partition = |index| {
        DeleteRecordsPartition::default()
            .with_partition_index(index)
            .with_offset(1)
    };
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName("t".into()))
        .with_partitions(vec![partition(0), partition(1)]);
    client.call(
        2,
        &DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000),
    );
    wait_for(
        &at,
        "",
        &["User:ANONYMOUS change Success DeleteRecords topic:t"],
    );
    let shown = at.ok("audit --topic t");
    let line = shown.lines().last().unwrap();
    assert!(
        line.contains(" partial ") && line.ends_with("OFFSET_OUT_OF_RANGE in partition 1"),
        "{shown}"
    );
}

#[test]
fn clients_that_are_refused_before_they_name_a_user_are_recorded() {
    let broker = launch(&[]).in_memory().start();
    assert!(!is_served(&mut Client::connect(broker.address())));
    for header in ["Basic !", "Digest x"] {
        Http::to(broker.address())
            .with("authorization", header)
            .get("/topics")
            .error(401);
    }
    let expected = [
        "unknown login Failure no credentials",
        "unknown login Failure HTTP Basic",
        "unknown login Failure HTTP",
    ];
    wait_for(&terminal(broker.bootstrap()), &login("admin"), &expected);
}
