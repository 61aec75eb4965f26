//! `--dry-run` says what a command would delete, refuses what the command refuses, and changes nothing.

use crate::cli::terminal::Terminal;
use crate::support::TestNode;

#[test]
fn dry_runs_of_deletions_change_nothing() {
    let node = TestNode::start(&[
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ]);
    let at = Terminal::at(&node);
    at.file("order.avsc", r#""string""#);
    at.file("name.avsc", r#"{"type":"fixed","name":"Name","size":1}"#);
    at.file("person.avsc", r#"{"type":"array","items":"Name"}"#);
    at.ok("topic create orders");
    at.ok_with("a\nb\nc\n", "produce orders");
    for line in [
        "consume orders --group billing --from-beginning -e",
        "user create alice",
        "acl allow alice read orders",
        "quota set alice --produce 1MB",
        "schema register orders-value order.avsc",
        "topic create users --config cleanup.policy=compact",
        "schema register name name.avsc",
        "schema register person person.avsc --reference Name=name@1",
    ] {
        at.ok(line);
    }
    let lists = [
        "topic offsets orders",
        "group describe billing",
        "user list",
        "acl list",
        "quota list",
        "schema list",
    ];
    let before = lists.map(|line| at.ok(line));

    for (line, says) in [
        ("topic delete 'ord*'", "Would delete topic orders."),
        (
            "topic delete other --if-exists",
            "Topic other does not exist.",
        ),
        (
            "topic delete-records orders --offset 2",
            "Partition orders-0 would begin at offset 2.",
        ),
        (
            "topic delete-records orders --all",
            "would begin at offset 3.",
        ),
        ("group delete 'bill*'", "Would delete group billing."),
        (
            "group delete-offsets billing --topic orders",
            "Would delete the offset",
        ),
        ("user delete alice", "Would delete user alice."),
        ("acl remove alice", "Would remove the ACL"),
        ("quota remove alice", "Would remove for"),
        (
            "schema delete orders-value --permanent",
            "Would delete subject orders-value",
        ),
        ("cluster resume 1", "would lead 0 partitions again"),
    ] {
        let said = at.ok(&format!("{line} --dry-run"));
        assert!(said.contains(says), "{line}: {said}");
    }
    let warned = at.run("topic delete orders --dry-run").stderr;
    assert!(warned.contains("about 3 records"), "{warned}");
    for (line, says) in [
        ("topic delete other", "does not exist"),
        ("topic delete _schemas", "internal"),
        (
            "topic delete-records orders --offset 4",
            "OFFSET_OUT_OF_RANGE",
        ),
        ("group delete other", "does not exist"),
        ("topic delete-records users --all", "POLICY_VIOLATION"),
        ("schema delete name", "is referenced"),
    ] {
        at.fails(1, &format!("{line} --dry-run"), &[says]);
    }
    assert_eq!(lists.map(|line| at.ok(line)), before);
}

#[test]
fn configs_have_one_option_and_kafkas_name_for_it() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    for (days, line) in (2..).zip([
        "topic alter orders --config",
        "config alter --topic orders --config",
        "config alter --topic orders --add-config",
    ]) {
        at.ok(&format!("{line} retention.ms={days}d"));
        let described = at.ok("config describe --topic orders --output json");
        assert!(
            described.contains(&(days * 86_400_000).to_string()),
            "{line}: {described}"
        );
    }
}
