//! No client changes the audit log, and few read it.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use klamm_base::ErrorCode::InvalidTopicException;
use klamm_base::audit::topic::CREATION_TAG;

use super::records::{ON, wait_for};
use super::{launch, login, terminal};
use crate::cli::terminal::Terminal;
use crate::support::everyday::{batch, error, topic_name};
use crate::support::process::Launch;
use crate::support::{Client, TestNode};

#[test]
fn not_even_a_super_user_writes_empties_reconfigures_or_deletes_it() {
    let broker = launch(&[]).in_memory().start();
    let (at, admin) = (terminal(broker.bootstrap()), login("admin"));
    wait_for(&at, &admin, &["node Success Start"]);
    for line in [
        "topic delete __audit --force --yes",
        "topic alter __audit --config retention.ms=1",
        "topic alter __audit --config cleanup.policy=compact",
        "config alter --topic __audit --delete-config retention.bytes",
        "topic add-partitions __audit --num 2",
    ] {
        at.fails(1, &format!("{line} {admin}"), &["is the audit log"]);
    }
    at.fails(
        1,
        &format!("config alter --broker 1 --add-config audit.enable=false {admin}"),
        &["audit.enable"],
    );
    let mut client = Client::connect(broker.address());
    crate::authorization::rights::log_in(&mut client, "admin");
    assert_eq!(
        client.try_produce("__audit", 0, 1, batch(&[b"{}"])),
        Err(InvalidTopicException)
    );
    assert_eq!(
        client.delete_records("__audit", 1),
        Err(InvalidTopicException)
    );
    // The defaults of topics do not reach it.
    at.ok(&format!("config alter --broker-defaults --add-config message.max.bytes=10 --add-config log.cleanup.policy=compact {admin}"));
    at.ok(&format!("topic create later {admin}"));
    wait_for(
        &at,
        &admin,
        &[
            "node Success Start",
            "User:admin change Failure DeleteTopics topic:__audit",
            "User:admin denial Failure WRITE topic:__audit",
            "User:admin change Success CreateTopics topic:later",
        ],
    );
}

#[test]
fn reading_needs_a_rule_with_the_whole_name() {
    let broker = launch(&["allow.everyone.if.no.acl.found=true"])
        .in_memory()
        .start();
    let (at, admin, ann) = (terminal(broker.bootstrap()), login("admin"), login("ann"));
    wait_for(&at, &admin, &["node Success Start"]);
    at.fails(1, &format!("audit {ann}"), &["TOPIC_AUTHORIZATION_FAILED"]);
    at.ok(&format!("acl allow ann all '*' '__*' {admin}"));
    at.fails(
        1,
        &format!("audit {ann}"),
        &["klamm acl allow ann read __audit"],
    );
    assert!(
        at.ok(&format!("acl why ann read __audit {admin}"))
            .contains("its whole name")
    );
    at.ok(&format!("acl allow ann read __audit {admin}"));
    wait_for(&at, &ann, &["User:ann denial Failure READ topic:__audit"]);
}

#[test]
fn name_is_reserved_while_the_log_is_off() {
    let node = TestNode::start(&[]);
    let topic = CreatableTopic::default()
        .with_name(topic_name("__audit"))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_unknown_tagged_field(CREATION_TAG, Default::default());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    assert_eq!(
        error(node.connect().call(7, &request).topics[0].error_code),
        Some(InvalidTopicException)
    );
    Terminal::at(&node).fails(1, "audit", &["has no audit log", "audit.enable=true"]);
}

#[test]
fn log_is_not_turned_off_by_accident_and_the_time_without_it_is_a_gap() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = Launch::with(&ON).data(&data).on_own_port().start();
    let at = terminal(broker.bootstrap());
    broker.stop();
    Launch::with(&[])
        .data(&data)
        .refused()
        .says(&["audit.enable is not set"]);
    broker.start_with(&["audit.enable=false"]);
    broker.wait_until_it_says("its buffer is deleted");
    assert!(!data.path().join("audit-buffer").exists());
    let check = at.run("audit --check");
    assert!(
        check.code == Some(1) && check.stdout.contains("started without its audit log"),
        "{}",
        check.stdout
    );
}
