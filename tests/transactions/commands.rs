//! `klamm transaction` with open and hanging transactions.

use klamm_base::ErrorCode;
use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::TestNode;
use crate::transactions::by_hand::*;

#[test]
fn open_transaction_is_listed_described_and_ended() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let mut client = node.connect();
    client.make_topic("t");
    assert_eq!(at.json("transaction list"), json!([]));
    let mut txn = Txn::init(&mut client, "payments-1", Speaks::V2);
    Txn::init(&mut client, "idle", Speaks::V2);
    txn.send(&mut client, "t", 0, "v").unwrap();

    let coordinator = node.address().to_string();
    let ongoing = json!([{"transactional_id": "payments-1", "coordinator": coordinator, "producer_id": txn.producer_id, "state": "Ongoing"}]);
    let all = at.json("transaction list");
    assert_eq!(
        (all.as_array().map(Vec::len), &all[0]["state"]),
        (Some(2), &json!("Empty")),
        "expected two transactions, sorted by name: {all}"
    );
    for filter in [
        "--state ongoing",
        "--id-pattern pay.*",
        "--longer-than 0s",
        &format!("--producer-id {}", txn.producer_id),
    ] {
        assert_eq!(
            at.json(&format!("transaction list {filter}")),
            ongoing,
            "{filter}"
        );
    }
    assert_eq!(
        at.json("transaction list --state ongoing --longer-than 1h"),
        json!([])
    );
    at.fails(
        2,
        "transaction list --state gone",
        &["expected one of Empty, Ongoing"],
    );

    let described = at.json("transaction describe payments-1");
    let row = &described[0];
    assert_eq!(
        (&row["state"], &row["partitions"], &row["timeout_ms"]),
        (&json!("Ongoing"), &json!(["t-0"]), &json!(60_000))
    );
    assert_eq!(
        (&row["producer_id"], &row["producer_epoch"]),
        (&json!(txn.producer_id), &json!(txn.epoch))
    );
    at.fails(
        1,
        "transaction describe payment-1",
        &[
            "transactional id \"payment-1\" does not exist",
            "did you mean \"payments-1\"?",
        ],
    );
    let unknown = at.run("transaction describe payment-1 --output json");
    assert_eq!(
        (unknown.code, unknown.stdout.trim()),
        (Some(1), "[]"),
        "the output is JSON even if nothing was found"
    );
    let producers = at.json("transaction producers t");
    assert_eq!(
        (
            &producers[0]["partition"],
            &producers[0]["transaction_start_offset"]
        ),
        (&json!(0), &json!(0)),
        "{producers}"
    );
    assert_eq!(
        at.json("transaction find-hanging --max-transaction-timeout 0s"),
        json!([]),
        "the coordinator will end the transaction"
    );

    at.fails(1, "transaction fence payment-1", &["does not exist"]);
    at.ok("transaction fence payments-1");
    let late = txn.batch("t", 0, "late");
    assert_eq!(
        patiently(|| txn.produce_as(&mut client, 12, "t", 0, late.clone())),
        Err(ErrorCode::InvalidProducerEpoch)
    );
    assert_eq!(
        read_settled(&mut client, "t", 0),
        [] as [&str; 0],
        "the open transaction is aborted"
    );
}

#[test]
fn consume_last_skips_transaction_markers() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let mut client = node.connect();
    client.make_topic("t");
    let mut txn = Txn::init(&mut client, "id", Speaks::V2);
    for (value, commits) in [("a", true), ("b", true), ("c", false), ("d", false)] {
        txn.send(&mut client, "t", 0, value).unwrap();
        txn.end(&mut client, commits);
        read_settled(&mut client, "t", 0);
    }
    assert_eq!(at.ok("consume t --last 2"), "a\nb\n");
    assert_eq!(
        at.ok("consume t --last 1 --isolation-level read-uncommitted"),
        "d\n"
    );
}

/// The topic `t` has a committed, an aborted, and another committed transaction.
fn with_aborted_record() -> (TestNode, Txn) {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    client.make_topic("t");
    let mut txn = Txn::init(&mut client, "id", Speaks::V2);
    for (value, commits) in [("a", true), ("aborted", false), ("b", true)] {
        txn.send(&mut client, "t", 0, value).unwrap();
        txn.end(&mut client, commits);
        read_settled(&mut client, "t", 0);
    }
    (node, txn)
}

#[test]
fn exports_have_only_committed_records() {
    let (node, mut txn) = with_aborted_record();
    let (at, http) = (Terminal::at(&node), Http::to(node.address()));
    let export = "consume t --from-beginning -e --output json";
    let exported = at.run(export);
    assert_eq!(exported.stderr, "");
    at.ok("topic create imported");
    at.ok_with(&exported.stdout, "produce imported --input json");
    at.ok("topic copy t copied");
    for copy in ["imported", "copied"] {
        assert_eq!(
            at.ok(&format!("consume {copy} --from-beginning -e")),
            "a\nb\n"
        );
    }
    assert!(
        at.ok(&format!("{export} --isolation-level read-uncommitted"))
            .contains("aborted")
    );

    txn.send(&mut node.connect(), "t", 0, "open").unwrap();
    let held = at.run(export);
    assert_eq!(held.stdout, exported.stdout);
    assert!(
        held.stderr
            .contains("a transaction is open in t-0 since offset 6"),
        "{held:?}"
    );
    let copied = at.run("topic copy t copied");
    assert!(
        copied.stderr.contains("a transaction is open in t-0"),
        "{copied:?}"
    );
    for (query, expected) in [
        ("", json!(["a", "b"])),
        ("offset=7", json!([])),
        (
            "isolation_level=read_uncommitted",
            json!(["a", "aborted", "b", "open"]),
        ),
    ] {
        let records = http
            .get(&format!("/topics/t/partitions/0/records?{query}"))
            .ok();
        let values = records.as_array().unwrap().iter().map(|it| &it["value"]);
        assert_eq!(json!(Vec::from_iter(values)), expected, "{query}");
    }
}

#[test]
fn find_hanging_and_abort_end_a_hanging_transaction() {
    let node = TestNode::start(&["transaction.partition.verification.enable=false"]);
    let at = Terminal::at(&node);
    let mut client = node.connect();
    let txn = hang(&mut client);

    assert_eq!(
        at.json("transaction find-hanging"),
        json!([]),
        "the transaction is too young to be hanging"
    );
    let found = at.json("transaction find-hanging --max-transaction-timeout 0s");
    assert_eq!(
        (found.as_array().map(Vec::len), &found[0]["producer_id"]),
        (Some(1), &json!(txn.producer_id)),
        "{found}"
    );
    assert_eq!(
        found,
        at.json("transaction find-hanging t:0 --max-transaction-timeout 0s")
    );
    at.fails(
        1,
        "transaction abort t:0 --start-offset 1",
        &[
            "no open transaction begins at offset 1 of t-0",
            "transaction producers t:0",
        ],
    );
    at.fails(
        2,
        "transaction abort t --start-offset 0",
        &["specify exactly one partition"],
    );
    at.ok("transaction abort t:0 --start-offset 0 --dry-run");
    assert_eq!(
        read_committed(&mut client, "t", 0).last_stable_offset,
        0,
        "a dry run aborts nothing"
    );
    at.ok("transaction abort t:0 --start-offset 0");
    assert_eq!(read_settled(&mut client, "t", 0), ["after it"]);
    assert_eq!(
        at.json("transaction find-hanging --max-transaction-timeout 0s"),
        json!([])
    );
}
