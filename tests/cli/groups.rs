//! `klamm group`, mainly resetting offsets.

use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;

/// A node with ten records in `orders`, of which group `billing` has read the first four.
fn with_a_group() -> (TestNode, Terminal) {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    for n in 0..10 {
        at.ok_with(
            &format!("{n}\n"),
            &format!(
                "produce orders --timestamp {}",
                1_700_000_000_000_i64 + n * 60_000
            ),
        );
    }
    at.ok("consume orders --group billing --from-beginning --max-messages 4");
    (node, at)
}

fn position(at: &Terminal) -> i64 {
    at.json("group describe billing")[0]["offsets"][0]["current_offset"]
        .as_i64()
        .expect("the group has committed")
}

#[test]
fn lag_is_told() {
    let (_node, at) = with_a_group();
    assert_eq!(
        at.json("group list"),
        json!([{"group": "billing", "state": "Empty", "type": "classic", "protocol_type": "consumer", "lag": 6}])
    );
    let described = at.json("group describe billing");
    assert_eq!(
        (&described[0]["state"], &described[0]["total_lag"]),
        (&json!("Empty"), &json!(6))
    );
    let row = &described[0]["offsets"][0];
    assert_eq!(
        (&row["current_offset"], &row["log_end_offset"], &row["lag"]),
        (&json!(4), &json!(10), &json!(6))
    );
    at.fails(
        1,
        "group describe biling",
        &[
            "group \"biling\" does not exist",
            "did you mean \"billing\"?",
        ],
    );
}

#[test]
fn json_output_contains_the_requested_data() {
    let (_node, at) = with_a_group();
    assert_eq!(at.json("group list --names"), json!(["billing"]));
    for (option, has) in [
        ("", [true, true]),
        ("--members", [true, false]),
        ("--state", [false, false]),
    ] {
        let described = at.json(&format!("group describe billing {option}"));
        assert_eq!(
            ["members", "offsets"].map(|field| described[0].get(field).is_some()),
            has,
            "{option}: {described}"
        );
        assert_eq!(described[0]["member_count"], 0, "{option}");
    }
    let export = "group reset-offsets billing --all-topics --to-current --export --output json";
    at.fails(2, export, &["--export prints CSV", "--output json"]);
    at.ok("config alter --group billing --config consumer.session.timeout.ms=50000");
    let described = at.ok("config describe --group billing");
    assert!(described.contains("50000"), "{described}");
}

#[test]
fn offsets_are_reset_only_with_execute() {
    let (_node, at) = with_a_group();
    let dry = at.run("group reset-offsets billing --all-topics --to-earliest");
    assert_eq!(dry.code, Some(0));
    assert!(
        dry.stderr
            .contains("Nothing was changed. Pass --execute to apply the new offsets."),
        "{}",
        dry.stderr
    );
    let rows = at.json("group reset-offsets billing --all-topics --to-earliest --dry-run");
    assert_eq!(
        (&rows[0]["new_offset"], &rows[0]["executed"]),
        (&json!(0), &json!(false))
    );
    assert_eq!(position(&at), 4, "a dry run moves nothing");
}

#[test]
fn all_reset_targets_work() {
    let (_node, at) = with_a_group();
    for (target, offset) in [
        ("--to-earliest", 0),
        ("--to-latest", 10),
        ("--to-offset 7", 7),
        ("--to-current", 7),
        ("--shift-by -2", 5),
        ("--shift-by 3", 8),
        ("--shift-by -99", 0),
        ("--to-offset 99", 10),
        ("--to-datetime 2023-11-14T22:18:20.000", 5),
        ("--to-datetime 2024-05-01", 10),
        ("--by-duration PT1S", 10),
        ("--by-duration 20000d", 0),
    ] {
        let rows = at.json(&format!(
            "group reset-offsets billing --topic orders {target} --execute"
        ));
        assert_eq!(
            (&rows[0]["new_offset"], &rows[0]["executed"]),
            (&json!(offset), &json!(true)),
            "{target}: {rows}"
        );
        assert_eq!(position(&at), offset, "{target}");
    }
}

#[test]
fn exported_offsets_can_be_imported() {
    let (_node, at) = with_a_group();
    let csv = at.ok("group reset-offsets billing --all-topics --to-current --export");
    assert_eq!(csv, "orders,0,4\n");
    at.ok("group reset-offsets billing --all-topics --to-latest --execute");
    at.file("offsets.csv", csv);
    at.ok("group reset-offsets billing --from-file offsets.csv --execute");
    assert_eq!(position(&at), 4);
    at.file("all.csv", "billing,orders,0,6\n");
    at.ok("group reset-offsets billing --from-file all.csv --execute");
    assert_eq!(position(&at), 6);
    at.file("wrong.csv", "orders,zero,4\n");
    at.fails(
        2,
        "group reset-offsets billing --from-file wrong.csv",
        &["wrong.csv: line 1"],
    );
}

#[test]
fn exactly_one_reset_target_is_required() {
    let at = Terminal::without_broker();
    at.fails(
        2,
        "group reset-offsets billing --all-topics",
        &["--to-earliest"],
    );
    at.fails(
        2,
        "group reset-offsets billing --all-topics --to-earliest --to-latest",
        &["cannot be used with"],
    );
    at.fails(
        2,
        "group reset-offsets billing --to-latest",
        &["--topic", "--all-topics", "--from-file"],
    );
    at.fails(
        2,
        "group reset-offsets billing --all-topics --to-latest --dry-run --execute",
        &["cannot be used with"],
    );
}

#[test]
fn group_is_deleted() {
    let (_node, at) = with_a_group();
    assert_eq!(
        at.ok("group delete-offsets billing --topic orders"),
        "Deleted the offset of group billing in orders-0.\n"
    );
    at.ok("group reset-offsets billing --topic orders --to-offset 3 --execute");
    assert_eq!(at.ok("group delete billing"), "Deleted group billing.\n");
    at.fails(1, "group delete billing", &["does not exist"]);
}

#[test]
fn commands_without_an_effect_fail() {
    let (_node, at) = with_a_group();
    at.fails(
        1,
        "group delete-offsets billing --topic ordres",
        &[
            "has no offsets in topic \"ordres\"",
            "it has offsets in topic \"orders\"",
        ],
    );
    at.fails(
        1,
        "group reset-offsets biling --all-topics --to-earliest",
        &["group biling has committed no offsets"],
    );
}

#[test]
fn lag_leaves_out_deleted_records() {
    let (_node, at) = with_a_group();
    for (first, lag) in [(8, 2), (10, 0)] {
        at.ok(&format!("topic delete-records orders --offset {first}"));
        let described = at.json("group describe billing");
        assert_eq!(described[0]["total_lag"], lag, "{described}");
        assert_eq!(at.json("group list")[0]["lag"], lag);
    }
    assert!(at.ok("group describe billing").contains("LOG-START-OFFSET"));
}

#[test]
fn patterns_choose_groups() {
    let (_node, at) = with_a_group();
    at.ok("consume orders --group 'billing-*' --timeout-ms 100");
    at.ok("consume orders --group billing-2 --timeout-ms 100");
    assert_eq!(at.ok("group list 'b*' -n").lines().count(), 3);
    assert_eq!(
        at.json("group describe 'bill*'").as_array().map(Vec::len),
        Some(3)
    );
    // An existing group with exactly this name is selected by its name.
    assert_eq!(
        at.ok("group delete 'billing-*'"),
        "Deleted group billing-*.\n"
    );
    at.fails(
        1,
        "group delete 'billing*'",
        &["would delete 2 groups: billing, billing-2"],
    );
    at.fails(1, "group delete 'shipping*' --yes", &["no group matches"]);
    assert_eq!(at.ok("group delete 'billing*' --yes").lines().count(), 2);
}

#[test]
fn groups_can_be_named_with_kafkas_options() {
    let (_node, at) = with_a_group();
    assert_eq!(
        at.json("group describe --group billing")[0]["group"],
        "billing"
    );
    at.ok("group reset-offsets --group billing --topic orders --to-earliest --execute");
    assert_eq!(position(&at), 0);
    at.ok("group delete --group billing");
    assert_eq!(at.json("group list"), json!([]));
}

#[test]
fn group_names_stay_text_and_survive_an_export() {
    let (_node, at) = with_a_group();
    let names = ["x\u{1b}[2J\u{9b}\u{202e}\nforged", "=1+1"];
    for name in names {
        at.ok(&format!(
            "group reset-offsets '{name}' --topic orders --to-offset 2 --execute"
        ));
    }
    let export = "group reset-offsets --all-groups --all-topics --to-current --export";
    let exported = at.ok(export);
    at.ok("group reset-offsets --all-groups --all-topics --to-latest --execute");
    at.file("offsets.csv", &exported);
    at.ok("group reset-offsets --all-groups --from-file offsets.csv --execute");
    assert_eq!(at.ok(export), exported);
    assert!(exported.starts_with("'=1+1,orders,0,2\n"), "{exported}");
    assert_eq!(at.json("group list --names")[2], names[0]);
    for line in [
        export,
        "group list",
        "group list --names",
        "group list --output json",
        "group describe --all-groups",
        "group delete '^x'",
        "group delete '^x' --yes",
    ] {
        let ran = at.run(line);
        let all = ran.stdout + &ran.stderr;
        assert!(all.contains(r"\nforged"), "{line}: {all}");
        assert!(all.is_ascii() && !all.contains("\nforged"), "{line}: {all}");
    }
}

#[test]
fn list_with_a_topic_shows_its_readers_and_their_lag_in_it() {
    let (_node, at) = with_a_group();
    at.ok("topic create payments");
    at.ok_with("a\nb\n", "produce payments");
    at.ok("group reset-offsets audit --topic payments --topic orders --to-earliest --execute");
    let listed = at.json("group list --topic payments");
    assert_eq!(listed.as_array().unwrap().len(), 1);
    assert_eq!(
        (&listed[0]["group"], &listed[0]["lag"]),
        (&json!("audit"), &json!(2))
    );
    assert_eq!(at.ok("group list -t orders --names"), "audit\nbilling\n");
    at.fails(1, "group list --topic order", &["did you mean \"orders\"?"]);
}

#[test]
fn reset_of_all_topics_includes_partitions_without_an_offset() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 3");
    at.ok("group reset-offsets billing --topic orders:0,1 --to-latest --execute");
    let count = |to: &str| {
        at.json(&format!("group reset-offsets billing --all-topics {to}"))
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!([count("--to-earliest"), count("--shift-by 0")], [3, 2]);
}
