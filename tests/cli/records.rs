//! `klamm produce` and `klamm consume`.

use serde_json::{Value, json};

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::waiting::eventually;

fn lines(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).expect(line))
        .collect()
}

#[test]
fn produced_lines_are_consumed() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    assert_eq!(at.ok_with("one\ntwo\nthree\n", "produce orders"), "");
    assert_eq!(
        at.ok("consume orders --from-beginning --exit-at-end"),
        "one\ntwo\nthree\n"
    );
    assert_eq!(at.ok("consume orders --last 1"), "three\n");
    assert_eq!(at.ok("consume orders --offset 1 --max-messages 1"), "two\n");
    assert_eq!(at.ok("consume orders -o -2 -e"), "two\nthree\n");
    assert_eq!(
        at.ok("consume orders --since '1h ago' -e"),
        "one\ntwo\nthree\n"
    );
    assert_eq!(
        at.ok("consume orders --from-beginning --until '1h ago'"),
        ""
    );
    assert_eq!(
        at.ok("consume orders --timeout-ms 200"),
        "",
        "it begins at the end"
    );
}

#[test]
fn time_range_applies_to_each_record() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    for (value, time) in [
        ("a", "10:00"),
        ("ahead", "23:00"),
        ("b", "11:00"),
        ("c", "12:00"),
    ] {
        at.ok_with(
            value,
            &format!("produce orders --timestamp 2024-05-01T{time}Z"),
        );
    }
    for (options, shown) in [
        ("--since 2024-05-01T11:00Z --until 2024-05-01T12:00Z", "b\n"),
        ("--until 2024-05-01T12:00Z", "a\nb\n"),
        ("--since 2024-05-01T11:00Z -e", "ahead\nb\nc\n"),
        ("--since 2024-05-01T11:30Z -e", "ahead\nc\n"),
        ("--until 2024-05-01T12:00Z -n 1", "a\n"),
    ] {
        assert_eq!(
            at.ok(&format!("consume orders {options}")),
            shown,
            "{options}"
        );
    }
}

#[test]
fn ambiguous_times_are_interpreted_or_rejected() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    for time in [
        "1714557600",
        "1714557600000",
        "'2024-05-01 12:00:00 +0200'",
        "2024-05-01T10:00",
    ] {
        let ran = at.pipe("x\n", &format!("produce orders --timestamp {time}"));
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        assert_eq!(
            at.ok("consume orders --last 1 -f %T"),
            "1714557600000",
            "{time}"
        );
    }
    let ran = at.run("topic offsets orders --time 2024-05-01T10:00");
    assert!(
        ran.stderr.contains("a time without a zone is UTC"),
        "{}",
        ran.stderr
    );
    at.fails(
        2,
        "topic offsets orders --time 05/01/2024",
        &["expected a time such as"],
    );
}

#[test]
fn records_have_keys_headers_and_times() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with(
        "k:v\nempty:\nnull:NULL\n",
        "produce orders -K : --null-marker NULL -H source=shop --timestamp 1700000000000 -z zstd",
    );
    let all = lines(&at.ok("consume orders --from-beginning -e --output json"));
    let brief: Vec<_> = all
        .iter()
        .map(|r| (&r["key"], &r["value"], &r["timestamp"]))
        .collect();
    let time = json!(1_700_000_000_000_i64);
    assert_eq!(
        brief,
        [
            (&json!("k"), &json!("v"), &time),
            (&json!("empty"), &json!(""), &time),
            (&json!("null"), &Value::Null, &time)
        ]
    );
    assert_eq!(
        all[0]["headers"],
        json!([{"key": "source", "value": "shop"}])
    );
    assert_eq!(
        at.ok("consume orders --from-beginning -e --format '%p:%o %k=%v %h\\n' -n 1"),
        "0:0 k=v source=shop\n"
    );
    assert!(
        at.ok("consume orders --from-beginning -n 1 --print key,timestamp")
            .ends_with("1700000000000\tk\tv\n")
    );
}

#[test]
fn consumed_json_can_be_produced() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create from -p 2");
    at.ok("topic create to -p 2");
    at.ok_with("a:1\nb:2\nc:3\n", "produce from -K : -H x=y");
    let taken = at.ok("consume from --from-beginning -e --output json");
    at.ok_with(&taken, "produce to --input json");
    for wrong in ["hello", "5"] {
        at.pipe(wrong, "produce to --input json").failed(
            1,
            "produce",
            &["expected an object such as {\"key\": \"k\""],
        );
    }
    let plain = |text: &str| {
        let mut all: Vec<_> = lines(text)
            .iter()
            .map(|r| {
                format!(
                    "{} {} {} {}",
                    r["partition"], r["key"], r["value"], r["headers"]
                )
            })
            .collect();
        all.sort();
        all
    };
    assert_eq!(
        plain(&at.ok("consume to --from-beginning -e --output json")),
        plain(&taken)
    );
}

#[test]
fn files_are_records_or_lines() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create files");
    at.file("a.txt", "one\ntwo\n");
    at.file("b.txt", "three\n");
    at.ok("produce files a.txt b.txt");
    assert_eq!(
        at.ok("consume files --from-beginning -e"),
        "one\ntwo\nthree\n"
    );
    at.ok("produce files a.txt --input whole --key a");
    assert_eq!(at.ok("consume files -l 1 -f '%k %V\\n'"), "a 8\n");
    at.fails(
        1,
        "produce files missing.txt",
        &["missing.txt", "No such file"],
    );
    assert_eq!(at.json("topic offsets files")[0]["latest"], 4);
}

#[test]
fn group_continues_from_its_committed_offsets() {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with("one\ntwo\n", "produce orders");
    assert_eq!(
        at.ok("consume orders --group billing --from-beginning -e"),
        "one\ntwo\n"
    );
    at.ok_with("three\n", "produce orders");
    assert_eq!(at.ok("consume orders --group billing -e"), "three\n");
}

#[test]
fn missing_topic_is_not_created_by_accident() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.fails(
        1,
        "consume ordres -e",
        &[
            "topic \"ordres\" does not exist",
            "tip: did you mean \"orders\"?",
        ],
    );
    at.pipe("x\n", "produce payments").failed(
        1,
        "produce payments",
        &[
            "topic \"payments\" does not exist",
            "klamm topic create payments",
        ],
    );
    at.ok_with("x\n", "produce payments --allow-auto-topic-creation");
    assert_eq!(at.ok("consume payments --from-beginning -e"), "x\n");
}

#[test]
fn reading_to_the_end_ends_if_the_rest_is_deleted() {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with("1\n2\n3\n4\n5\n", "produce orders");
    at.ok("consume orders --group g --from-beginning --max-messages 2");
    at.ok("topic delete-records orders --all");
    // `--timeout-ms` ends a command that would wait for ever.
    let ran = at.run("consume orders --group g --exit-at-end --timeout-ms 20000");
    assert_eq!(
        (ran.code, ran.stdout.as_str()),
        (Some(0), ""),
        "{}",
        ran.stderr
    );
    assert!(
        ran.stderr.contains("were deleted; continuing at offset 5"),
        "{}",
        ran.stderr
    );
    assert_eq!(
        at.json("group describe g")[0]["offsets"][0]["current_offset"],
        5,
        "the next one is not warned again"
    );
}

#[test]
fn last_returns_the_latest_records_of_all_partitions() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders --partitions 3");
    for n in 0..6 {
        at.ok_with(
            &format!("{n}\n"),
            &format!(
                "produce orders --partition {} --timestamp {}",
                n % 3,
                1_700_000_000_000_i64 + n
            ),
        );
    }
    assert_eq!(at.ok("consume orders --last 2"), "4\n5\n");
    assert_eq!(at.ok("consume orders --last 100"), "0\n1\n2\n3\n4\n5\n");
}

#[test]
fn records_are_found_by_key_and_by_text() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 6");
    let input: String = (0..60).map(|n| format!("{}:value {n}\n", n % 20)).collect();
    at.ok_with(&input, "produce orders -K :");
    let ran = at.run("consume orders --key 7 --from-beginning -e");
    assert_eq!(ran.stdout, "value 7\nvalue 27\nvalue 47\n");
    // Other clients choose other partitions for a key.
    for partition in 0..6 {
        at.ok_with("x\n", &format!("produce orders -k any -p {partition}"));
    }
    let found = at.ok("consume orders --key any --from-beginning -e");
    assert_eq!(found, "x\n".repeat(6));
    assert_eq!(
        at.ok("consume orders --grep '^value 5[01]$' --from-beginning -e")
            .lines()
            .count(),
        2
    );
    assert_eq!(at.ok("consume orders --grep 'e 4$' --last 1"), "value 4\n");
    assert_eq!(
        at.ok("consume orders --key 8 --partition 0-5 --from-beginning -n 1"),
        "value 8\n"
    );
    at.fails(2, "consume orders --grep '('", &["regex parse error"]);
}

#[test]
fn separators_understand_escapes() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.ok_with("a\t1\n", r"produce t -K \t");
    // These bytes look like UTF-16.
    at.ok_with("b\x002\0c\x003\0", r"produce t -D \0c\0 -K \0");
    at.ok_with("d\n4;;e\n5;6", r"produce t -D ;; -K \n");
    assert_eq!(
        at.ok("consume t --from-beginning -e -f %k=%v|"),
        "a=1|b=2|3=|d=4|e=5;6|"
    );
}

#[test]
fn no_records_are_deleted_if_a_partition_in_the_file_does_not_exist() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with("a\n", "produce orders");
    for (topic, partition, says) in [
        ("other", 0, "does not exist"),
        ("orders", 1, "no partition 1"),
    ] {
        let rows = [("orders", 0), (topic, partition)].map(|(topic, partition)| {
            serde_json::json!({"topic": topic, "partition": partition, "offset": 1})
        });
        at.file(
            "offsets.json",
            serde_json::json!({"partitions": rows}).to_string(),
        );
        at.fails(
            1,
            "topic delete-records --offset-json-file offsets.json",
            &[says],
        );
        assert_eq!(at.ok("consume orders --from-beginning -e"), "a\n");
    }
}

#[test]
fn compressed_batches_are_split_if_they_are_too_large() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t --config max.message.bytes=500");
    let input: String = (0..1000).map(|n| format!("{n}\n")).collect();
    at.ok_with(&input, "produce t -z gzip --linger-ms 1000");
    assert_eq!(at.ok("consume t --from-beginning -e"), input);
}

#[test]
fn plain_json_for_a_topic_with_a_schema_gets_a_warning() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders plain");
    at.ok_with("\"int\"", "schema register orders-value -");
    let warns = |input: &str, line: &str| {
        let ran = at.pipe(input, line);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        ran.stderr.contains("--encode converts JSON")
    };
    // The command waits only briefly for the registry.
    eventually("the warning", || {
        warns("{\"id\": 1}\n", "produce orders").then_some(())
    });
    assert!(!warns("{\"id\": 1}\n", "produce plain"));
    assert!(!warns("text\n", "produce orders"));
    assert!(!warns("1\n", "produce orders --encode"));
}
