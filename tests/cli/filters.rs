//! All commands select records with the same options.

use super::terminal::Terminal;
use crate::support::TestNode;

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"city","type":"string"}]}"#;

/// Each filter with the ids of the orders that it selects.
const FILTERS: [(&str, &[i64]); 7] = [
    ("--key k2", &[2]),
    ("-H shop=b", &[3, 4]),
    ("--text ROME", &[1, 3]),
    ("--field id=4", &[4]),
    ("--field 'id>=2' --field city=Rome", &[3]),
    (
        "--since '2024-05-01 11:00' --until '2024-05-01 12:00'",
        &[2, 3],
    ),
    ("--key nobody", &[]),
];

fn produce_orders(at: &Terminal) {
    at.ok("topic create orders --config retention.ms=-1");
    at.ok_with(ORDER, "schema register orders-value -");
    for (id, city, shop, time) in [
        (1, "Rome", "a", "10:59:59.999"),
        (2, "Oslo", "a", "11:00"),
        (3, "Rome", "b", "11:59:59.5"),
        (4, "Oslo", "b", "12:00"),
    ] {
        let line = format!(
            "produce orders --encode --key k{id} -H shop={shop} --timestamp '2024-05-01 {time}'"
        );
        at.ok_with(&format!(r#"{{"id":{id},"city":"{city}"}}"#), &line);
    }
}

fn ids(at: &Terminal, arguments: &str) -> Vec<i64> {
    let lines = at.ok(&format!("consume {arguments} -e --decode"));
    let id = |line: &str| {
        serde_json::from_str::<serde_json::Value>(line).unwrap()["id"]
            .as_i64()
            .unwrap()
    };
    lines.lines().map(id).collect()
}

#[test]
fn consume_copy_and_pending_select_the_same_records() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    produce_orders(&at);
    at.ok("config alter --group workers --config share.retry.backoff.ms=600000");
    at.ok("consume orders --share-group workers --from-beginning -n 4 --release --output json");
    for (number, (filter, expected)) in FILTERS.into_iter().enumerate() {
        let start = if filter.contains("--since") {
            ""
        } else {
            "--from-beginning"
        };
        assert_eq!(
            ids(&at, &format!("orders {start} {filter}")),
            expected,
            "{filter}"
        );
        for _ in 0..2 {
            at.ok(&format!("topic copy orders copy{number} {filter}"));
            assert_eq!(
                ids(&at, &format!("copy{number} --from-beginning")),
                expected,
                "{filter}"
            );
        }
        let pending = at.json(&format!("share pending workers {filter}"));
        let jobs = pending["unfinished"].as_array().unwrap().iter();
        let mut listed = Vec::from_iter(jobs.map(|it| it["offset"].as_i64().unwrap() + 1));
        listed.sort();
        assert_eq!(listed, expected, "{filter}: {pending}");
    }
}

#[test]
fn redrive_leaves_the_other_dead_letters_for_a_later_run() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    produce_orders(&at);
    at.ok("topic create dlq.orders -c errors.deadletterqueue.group.enable=true -c retention.ms=-1");
    at.ok("config alter --group workers --config errors.deadletterqueue.topic.name=dlq.orders");
    at.ok("consume orders --share-group workers --from-beginning -n 4 --reject --output json");
    at.ok("consume dlq.orders --from-beginning -n 4 --output json");
    for _ in 0..2 {
        at.ok("share redrive workers --field city=Oslo --execute");
        assert_eq!(ids(&at, "orders -o 4"), [2, 4]);
    }
    at.ok("share redrive workers --execute");
    assert_eq!(ids(&at, "orders -o 4"), [2, 4, 1, 3]);
}

#[test]
fn list_of_topics_shows_the_last_write_and_the_readers() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create busy old --config retention.ms=-1");
    at.ok_with("a\n", "produce busy");
    at.ok_with("a\n", "produce old --timestamp 1700000000000");
    at.ok("consume old --group billing --from-beginning -n 1");
    at.ok("topic copy busy backup");
    let listed = at.json("topic list old busy");
    assert_eq!(
        listed[0]["readers"],
        serde_json::json!([]),
        "a copy is no reader"
    );
    assert_eq!(listed[1]["readers"], serde_json::json!(["billing"]));
    assert_eq!(listed[1]["last_write"], 1_700_000_000_000_i64);
    assert_eq!(at.ok("topic list --idle 30d --names"), "old\n");
}

#[test]
fn redrive_selects_hundreds_of_scattered_letters() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok_with(
        &String::from_iter((0..600).map(|n| format!("{}:{n}\n", n % 2))),
        "produce jobs -K :",
    );
    at.ok("consume jobs --share-group workers --from-beginning -n 600 --reject");
    crate::support::waiting::eventually("all dead letters", || {
        let listed = at
            .run("topic list -i __dead-letters-workers --output json")
            .stdout;
        listed.contains("\"records\": 600").then_some(())
    });
    let sent = |filter: &str| {
        at.json(&format!("share redrive workers {filter} --execute"))["records"]["jobs"].as_i64()
    };
    assert_eq!(
        [sent("--key 1"), sent("--key 1"), sent("")],
        [Some(300), None, Some(300)]
    );
}
