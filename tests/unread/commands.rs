//! Where klamm is the consumer, it reads only committed records, and commits only what its reader has taken.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::process::Command;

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

/// Runs a command, and closes its output after two bytes.
fn take_one_line(
    node: &TestNode,
    line: &str,
    mut output: impl Read,
    input: impl Into<OwnedFd>,
) -> [u8; 2] {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(line.split(' '))
        .env("KLAMM_BOOTSTRAP_SERVER", node.address().to_string())
        .stdout(input.into())
        .spawn()
        .unwrap();
    let mut taken = [0; 2];
    output.read_exact(&mut taken).unwrap();
    drop(output);
    command.wait().unwrap();
    taken
}

fn assert_rest_is_delivered_again<R: Read, W: Into<OwnedFd>>(pair: fn() -> io::Result<(R, W)>) {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.ok_with("a\nb\nc\nd\n", "produce t");
    for group in ["--group readers", "--share-group workers"] {
        let line = format!("consume t {group} --from-beginning");
        let (output, input) = pair().unwrap();
        assert_eq!(&take_one_line(&node, &line, output, input), b"a\n");
        let rest = at.ok(&format!("{line} -e"));
        assert!(rest.ends_with("b\nc\nd\n"), "{group}: {rest:?}");
    }
}

#[test]
fn records_that_are_left_in_a_pipe_are_delivered_again() {
    assert_rest_is_delivered_again(io::pipe);
}

#[test]
#[cfg(target_os = "linux")]
fn records_that_are_left_in_a_socket_are_delivered_again() {
    assert_rest_is_delivered_again(std::os::unix::net::UnixStream::pair);
}

#[test]
fn script_that_takes_one_job_in_each_run_uses_up_no_deliveries_of_the_others() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.ok("config alter --group workers --config share.retry.backoff.ms=0");
    let jobs = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj\n";
    at.ok_with(jobs, "produce t");
    for job in jobs.as_bytes().chunks(2) {
        let (output, input) = io::pipe().unwrap();
        assert_eq!(
            take_one_line(&node, "consume t --share-group workers", output, input),
            job
        );
    }
}
