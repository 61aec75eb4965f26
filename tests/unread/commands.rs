//! Where klamm is the consumer, it reads only committed records, and commits only what its reader has taken.

use std::io::Read;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::TestNode;
use crate::support::waiting::eventually;
use crate::transactions::by_hand::{Speaks, Txn};

#[test]
fn aborted_records_reach_no_reader_that_has_not_asked_for_them() {
    let node = TestNode::start(&[]);
    let (at, mut client) = (Terminal::at(&node), node.connect());
    at.ok("topic create t");
    let mut txn = Txn::init(&mut client, "payments", Speaks::V2);
    for (value, commits) in [("1", false), ("2", true)] {
        txn.send(&mut client, "t", 0, value).unwrap();
        txn.end(&mut client, commits);
    }
    assert_eq!(at.ok("consume t --from-beginning -n 1"), "2\n");
    assert_eq!(at.ok("consume t --share-group workers -n 1"), "2\n");
    assert_eq!(
        at.ok("consume t --from-beginning -n 2 --isolation-level read-uncommitted"),
        "1\n2\n"
    );

    let http = Http::to(node.address()).with("content-type", "application/vnd.kafka.v2+json");
    let consumer = json!({"name": "c", "format": "json", "auto.offset.reset": "earliest"});
    http.post("/consumers/g", consumer).ok();
    let topics = json!({"topics": ["t"]});
    http.post("/consumers/g/instances/c/subscription", topics);
    let http = http.with("accept", "application/vnd.kafka.json.v2+json");
    let first = eventually("a record", || {
        let records = http.get("/consumers/g/instances/c/records").ok();
        records[0]["value"].as_i64()
    });
    assert_eq!(first, 2);
}

#[test]
fn records_that_are_left_in_a_pipe_are_delivered_again() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.ok_with("a\nb\nc\nd\n", "produce t");
    for group in ["--group readers", "--share-group workers"] {
        let line = format!("consume t {group} --from-beginning");
        let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"))
            .args(line.split(' '))
            .env("KLAMM_BOOTSTRAP_SERVER", node.address().to_string())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut taken = [0; 2];
        let mut pipe = command.stdout.take().unwrap();
        pipe.read_exact(&mut taken).unwrap();
        drop(pipe);
        assert_eq!(&taken, b"a\n");
        command.wait().unwrap();
        let rest = at.ok(&format!("{line} -e"));
        assert!(rest.ends_with("b\nc\nd\n"), "{group}: {rest:?}");
    }
}
