//! `klamm apply` and `klamm export`.

mod at_start;
mod brokers;
mod files;
mod schemas;

use super::terminal::Terminal;
use crate::support::TestNode;
use crate::support::cluster::Cluster;

const DRIFT: i32 = 4;
const MATCHES: &str = "The cluster matches the files.\n";

#[test]
fn second_run_changes_nothing_and_a_dry_run_reports_drift() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.file(
        "a.toml",
        r#"
        [topics.orders]
        partitions = 3
        config.retention.ms = "30d"

        [topics."dlq.jobs"]
        config."errors.deadletterqueue.group.enable" = true

        [groups.workers.config]
        "errors.deadletterqueue.topic.name" = "dlq.jobs"

        [[quotas]]
        user = "alice"
        produce = "10MiB"
        "#,
    );
    let plan = at.run("apply a.toml --dry-run");
    assert_eq!(plan.code, Some(DRIFT), "{plan:?}");
    assert_eq!(
        plan.stdout,
        "+ topic dlq.jobs: errors.deadletterqueue.group.enable=true\n\
         + topic orders: 3 partitions, retention.ms=30d\n\
         ~ group workers: errors.deadletterqueue.topic.name default -> dlq.jobs\n\
         ~ quota of user alice: produce 10 MiB/s\n\
         Would make 4 changes.\n"
    );
    assert_eq!(at.ok("topic list --names"), "");

    assert!(at.ok("apply a.toml").ends_with("Made 4 changes.\n"));
    assert_eq!(at.ok("apply a.toml"), MATCHES);
    assert_eq!(at.ok("apply a.toml --dry-run"), MATCHES);

    at.ok("topic alter orders --config retention.ms=1d");
    assert_eq!(
        at.ok("apply a.toml"),
        "~ topic orders: retention.ms 1d -> 30d\nMade 1 change.\n"
    );
}

#[test]
fn only_prune_removes_something_and_never_a_topic_or_a_schema() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders other --config max.message.bytes=5000");
    at.ok("quota set bob --fetch 1MB");
    at.ok_with("\"int\"", "schema register counts -");
    at.file("topics.toml", "[topics.orders]");
    at.file("quotas.toml", "quotas = []");

    let kept = at.run("apply topics.toml quotas.toml");
    assert!(
        kept.stdout == MATCHES && kept.stderr.contains("--prune"),
        "{kept:?}"
    );
    at.fails(1, "apply topics.toml --prune", &["--yes"]);
    at.ok("apply topics.toml --prune --yes");
    assert!(!at.ok("topic describe orders").contains("max.message.bytes"));
    assert!(
        at.ok("quota list").contains("bob"),
        "no file mentions quotas"
    );

    at.ok("apply topics.toml quotas.toml --prune --yes");
    assert!(!at.ok("quota list").contains("bob"));
    assert!(at.ok("topic describe other").contains("max.message.bytes"));
    assert!(at.ok("schema list").contains("counts"));
}

#[test]
fn changes_that_delete_records_or_move_keys_are_named_before_they_are_made() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 2 --config retention.ms=-1");
    let input = String::from_iter((0..100).map(|n| format!("key{n}:{n}\n")));
    at.ok_with(&input, "produce orders -K : --timestamp '3d ago'");
    for (declared, single, says) in [
        ("partitions = 4", "--partitions 4", "keys of orders move"),
        (
            "config.retention.ms = '1d'",
            "--config retention.ms=1d",
            "100 records",
        ),
    ] {
        at.file("a.toml", format!("[topics.orders]\n{declared}"));
        let plan = at.run("apply a.toml --dry-run");
        plan.failed(DRIFT, declared, &[says]);
        let single = at.run(&format!("topic alter orders {single} --dry-run"));
        assert!(
            plan.stderr.contains(single.stderr.trim()),
            "{plan:?} {single:?}"
        );
    }

    at.file("a.toml", "[topics.new]\n[topics.orders]\npartitions = 1");
    at.fails(
        1,
        "apply a.toml",
        &[
            "a.toml:3: topic orders has 2 partitions",
            "nothing was changed",
        ],
    );
    assert_eq!(at.ok("topic list --names"), "orders\n");
}

#[test]
fn replication_factor_follows_the_file() {
    let cluster = Cluster::start(3, &[]);
    let at = Terminal::of(cluster.bootstrap());
    at.file(
        "a.toml",
        "[topics.orders]\npartitions = 2\nreplication-factor = 2",
    );
    at.ok("apply a.toml");
    cluster.wait_until_in_sync("orders", 2);
    at.file("a.toml", "[topics.orders]\nreplication-factor = 4");
    at.fails(1, "apply a.toml", &["a.toml:2", "nothing was changed"]);
    at.file("a.toml", "[topics.orders]\nreplication-factor = 3");
    assert!(
        at.ok("apply a.toml")
            .starts_with("~ topic orders: replication factor 2 -> 3\n")
    );
    cluster.wait_until_in_sync("orders", 3);
    assert_eq!(
        at.ok("export"),
        "[topics.orders]\npartitions = 2\nreplication-factor = 3\n"
    );
}
