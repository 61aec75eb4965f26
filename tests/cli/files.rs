//! Files as saved by Windows, spreadsheets and editors have the same effect as plain UTF-8 files.

use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;

/// A text in the encodings and with the line ends of common programs.
fn variants(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect()
    };
    let windows = text.replace('\n', "\r\n");
    vec![
        ("clean", text.into()),
        ("byte-order mark", format!("\u{feff}{text}").into()),
        ("Windows' line ends", windows.clone().into()),
        ("UTF-16", utf16(&windows)),
        ("empty lines", format!("\n{text}\n\n").into()),
        ("no end of the last line", text.trim_end().into()),
    ]
}

#[test]
fn keyed_records_do_not_depend_on_the_text_encoding() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    let pretty = "{\n  \"key\": \"a\",\n  \"value\": \"1\"\n}\n{\n  \"key\": \"b\",\n  \"value\": \"ü\"\n}\n";
    for (text, options) in [
        ("a:1\nb:ü\n", "-K :"),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"ü\"}\n",
            "--input json",
        ),
        (pretty, "--input json"),
        (
            "[{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":\"b\",\"value\":\"ü\"}]\n",
            "--input json",
        ),
    ] {
        for (variant, bytes) in variants(text) {
            at.file("records", bytes);
            at.ok(&format!("produce t records {options}"));
            assert_eq!(
                at.ok("consume t --last 2 --format '%k=%v '"),
                "a=1 b=ü ",
                "{variant} of {text}"
            );
        }
    }
    at.file("wrong.json", "\n{\"value\": 1}\n{\n  \"value\": 1,\n}\n");
    at.fails(
        3,
        "produce t wrong.json --input json",
        &[
            "wrong.json, line 3",
            "trailing comma, in line 3 of the object",
        ],
    );
}

#[test]
fn bytes_of_plain_records_are_unchanged() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.file("marked.txt", "\u{feff}one\n\ntwo\n");
    let ran = at.run("produce t marked.txt");
    assert_eq!(ran.code, Some(0));
    assert!(ran.stderr.contains("byte-order mark"), "{}", ran.stderr);
    assert_eq!(
        at.ok("consume t --from-beginning -e"),
        "\u{feff}one\n\ntwo\n"
    );
}

#[test]
fn offset_files_do_not_depend_on_the_text_encoding() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.ok_with("0\n1\n2\n3\n", "produce t");
    for text in ["t,0,2\n", "t;0;2;\n", "topic\tpartition\toffset\nt\t0\t2\n"] {
        for (variant, bytes) in variants(text) {
            at.ok("group reset-offsets g --topic t --to-latest --execute");
            at.file("offsets.csv", bytes);
            let rows = at.json("group reset-offsets g --from-file offsets.csv --execute");
            assert_eq!(rows[0]["new_offset"], 2, "{variant} of {text}");
        }
    }
    let text = "{\"partitions\":\n[{\"topic\": \"t\", \"partition\": 0, \"offset\": 1}]}\n";
    for (variant, bytes) in variants(text) {
        at.file("offsets.json", bytes);
        let rows = at.json("topic delete-records --offset-json-file offsets.json");
        assert_eq!(rows[0]["low_watermark"], 1, "{variant}");
    }
}

#[test]
fn configuration_files_do_not_depend_on_the_text_encoding() {
    let at = Terminal::without_broker();
    let text = "# größe\nnode.id=7\nbroker.rack=k\\\n  öln\n";
    let expected = at_import(&at, text.into());
    assert!(expected.contains("node.id = 7") && expected.contains("broker.rack = \"köln\""));
    for (variant, bytes) in variants(text) {
        assert_eq!(at_import(&at, bytes), expected, "{variant}");
    }
    let latin1 = text.chars().map(|c| c as u8).collect();
    assert_eq!(at_import(&at, latin1), expected, "ISO 8859-1");
    for (variant, bytes) in variants("node.id = 7\nbroker.rack = \"köln\"\n") {
        at.file("klamm.toml", bytes);
        let checked = at.ok("serve --config klamm.toml --check");
        assert!(checked.contains("broker.rack = \"köln\""), "{variant}");
    }
    at.file("klamm.toml", b"node.id = 7\n# gr\xf6\xdfe\n");
    at.fails(
        2,
        "serve --config klamm.toml --check",
        &["klamm.toml: line 2 is not UTF-8"],
    );
}

fn at_import(at: &Terminal, bytes: Vec<u8>) -> String {
    at.file("server.properties", bytes);
    at.ok("config import server.properties")
}

#[test]
fn home_directory_is_expanded() {
    let at = Terminal::without_broker();
    let home = std::env::var("HOME").expect("tests have a home");
    at.file("klamm.toml", "log.dirs = [\"~/a\", \"/b\"]\n");
    let dirs = |line: &str| {
        let checked = at.ok(line);
        let line = checked.lines().find(|line| line.starts_with("log.dirs"));
        line.unwrap_or_default()
            .split("  #")
            .next()
            .unwrap_or_default()
            .trim_end()
            .to_owned()
    };
    assert_eq!(
        dirs("serve --check --config klamm.toml"),
        format!("log.dirs = [\"{home}/a\", \"/b\"]")
    );
    for given in ["--data=~/a", "--data=$HOME/a", "--set log.dirs=~/a"] {
        assert_eq!(
            dirs(&format!("serve --check {given}")),
            format!("log.dirs = \"{home}/a\""),
            "{given}"
        );
    }
    at.fails(
        2,
        "serve --check --data=~somebody/a",
        &["~somebody/a` is not expanded"],
    );
    // Data that an earlier version wrote to a directory called `~` must not be ignored.
    let old = at.dir().join("~/klamm-test-of-home");
    std::fs::create_dir_all(&old).unwrap();
    std::fs::write(old.join("meta.properties"), "").unwrap();
    at.fails(
        2,
        "serve --check --data=~/klamm-test-of-home",
        &["holds no data", "mv -T './~/klamm-test-of-home'"],
    );
}

#[test]
fn units_are_the_same_in_options_and_configuration() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t --config 'retention.ms=7 days' --config segment.bytes=100M");
    let told = at.ok("config describe --topic t");
    assert!(
        told.contains("604800000") && told.contains("100000000"),
        "{told}"
    );
    at.ok("config alter --topic t --add-config 'retention.ms=P1D'");
    let checked =
        at.ok("serve --check --set 'log.retention.ms=1 week' --set log.segment.bytes=1,5GiB");
    assert!(
        checked.contains("log.retention.ms = \"7d\"")
            && checked.contains("log.segment.bytes = \"1536MiB\"")
    );
    at.ok_with(
        "x\n",
        "produce t --batch-size 1MB --linger-ms 2ms --timeout 1m",
    );
    assert_eq!(
        at.json("topic offsets t --time '7 days ago'")[0]["offset"],
        json!(0)
    );
}
