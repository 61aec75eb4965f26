//! No client changes the audit log, and few read it.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use klamm_base::ErrorCode::InvalidTopicException;
use klamm_base::audit::topic::CREATION_TAG;

use super::records::{ON, wait_for};
use super::{launch, login, terminal};
use crate::bucket::Directory;
use crate::cli::terminal::Terminal;
use crate::support::everyday::{batch, error, topic_name};
use crate::support::process::Launch;
use crate::support::waiting::eventually;
use crate::support::{Client, TestNode};

#[test]
fn not_even_a_super_user_writes_empties_reconfigures_or_deletes_it() {
    let broker = launch(&[]).in_memory().start();
    let (at, admin) = (terminal(broker.bootstrap()), login("admin"));
    wait_for(&at, &admin, &["node Success Start"]);
    for line in [
        "topic delete __audit --force --yes",
        "topic delete __audit --force --dry-run",
        "topic delete __audit",
        "topic delete-records __audit --all",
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
    for how in ["--yes", "--dry-run"] {
        let line = format!("topic delete-records __audit:0 --offset 1 --force {how} {admin}");
        at.fails(1, &line, &["only brokers write"]);
    }
    let why = at.run(&format!("acl why admin write __audit {admin}"));
    assert!(why.stderr.contains("No client can change __audit"));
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
            .contains("a literal ACL with its name")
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
    let now =
        klamm_client::times::shown(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);
    let gaps = |expected| {
        let check = at.run(&format!("audit --check --since {now}"));
        let is_named = check.stdout.contains(expected);
        assert!(check.code == Some(1) && is_named, "{}", check.stdout);
    };
    gaps("has its audit log off");
    broker.stop();
    broker.start_with(&ON);
    at.ok("topic create t");
    wait_for(
        &at,
        "",
        &["User:ANONYMOUS change Success CreateTopics topic:t"],
    );
    gaps("started without its audit log");
}

#[test]
fn start_that_the_cluster_refuses_is_no_gap() {
    let mut nodes = Launch::with(&ON).start_cluster(3);
    let at = terminal(nodes[0].bootstrap());
    nodes[0].wait_until_it_says("any one may fail");
    nodes[2].stop();
    Launch::with(&["audit.enable=false"])
        .data(nodes[2].data())
        .refused()
        .says(&["less secure"]);
    nodes[2].start_again();
    eventually("a check without a gap", || {
        (at.run("audit --check").code == Some(0)).then_some(())
    });
}

#[test]
fn restore_names_its_source_and_does_not_bypass_the_rule_for_the_log() {
    let bucket = Directory::new();
    let broker = launch(&[&bucket.setting(), "audit.access.topics=*"]).start();
    let (at, admin, ann) = (terminal(broker.bootstrap()), login("admin"), login("ann"));
    at.ok(&format!("topic create salaries {admin}"));
    at.ok(&format!("acl allow ann all '*' --cluster {admin}"));
    wait_for(&at, &admin, &["node Success Start"]);
    eventually("a restore point", || {
        (at.run(&format!("backup now {admin}")).code == Some(0)).then_some(())
    });
    at.fails(
        1,
        &format!("topic restore __audit --as peek {ann}"),
        &["allows reading"],
    );
    at.ok(&format!("topic restore __audit --as earlier {admin}"));
    at.ok(&format!("topic restore salaries --as copy {ann}"));
    wait_for(
        &at,
        &admin,
        &["User:ann change Success RestoreTopic topic:copy topic:salaries"],
    );
}

#[test]
fn command_for_a_new_node_has_the_configs_of_the_log() {
    let node = TestNode::start(&[ON[0], ON[1], "audit.access.topics=hr-*"]);
    let command = Terminal::at(&node).ok("cluster token");
    assert!(
        command.contains("audit.enable=true") && command.contains("'audit.access.topics=hr-*'"),
        "{command}"
    );
}

#[test]
fn one_node_neither_shortens_the_log_nor_records_less() {
    let mut nodes = Launch::with(&[ON[0], ON[1], "audit.access.topics=a"]).start_cluster(3);
    let at = terminal(nodes[0].bootstrap());
    nodes[2].stop();
    nodes[2].start_with(&[
        "audit.retention.ms=1h",
        "audit.access.topics=b",
        "security.downgrade.enable=true",
    ]);
    eventually("the differences", || {
        let status = at.run("cluster status").stdout;
        (status.contains("audit.retention.ms") && status.contains("audit.access.topics"))
            .then_some(())
    });
    at.ok("topic create t");
    wait_for(
        &at,
        "",
        &["User:ANONYMOUS change Success CreateTopics topic:t"],
    );
    let configs = at.ok("config describe --topic __audit --output json");
    assert!(configs.contains("7776000000"), "{configs}");
}
