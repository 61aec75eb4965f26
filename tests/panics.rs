//! No task dies unnoticed: a panic ends the process, restarts the task with a problem in the status, or
//! fails one request.

use std::os::unix::process::ExitStatusExt;

use crate::bucket::{Directory, QUICK};
use crate::cli::terminal::Terminal;
use crate::support::process::Launch;
use crate::support::waiting::eventually;
use crate::support::{Client, TestNode};

#[test]
fn panic_of_a_vital_task_ends_the_process() {
    let (status, said) = Launch::with(&[])
        .panicking_at(&["isr-changes"])
        .begin()
        .wait();
    assert_eq!(status.signal(), Some(libc::SIGABRT), "{said}");
    assert!(said.contains("a vital task panicked"), "{said}");
}

#[test]
fn coordinators_links_and_uploads_continue_after_a_panic_and_the_status_names_it() {
    let tasks = [
        "coordinator of __consumer_offsets-0",
        "copy of link old",
        "sync of link old",
        "uploads",
    ];
    let source = TestNode::start(&[]);
    source.connect().create_topic("t", &[]);
    source.connect().produce("t", &[b"a"]);
    let bucket = Directory::new();
    let node = Launch::with(&[&QUICK[..], &[&bucket.setting()]].concat())
        .panicking_at(&tasks)
        .start();
    let at = Terminal::of(node.bootstrap());
    at.ok(&format!(
        "link create old --from {} --topics t",
        source.address()
    ));
    eventually("an upload of the copied record", || {
        bucket.objects(".log").pop()
    });
    let mut client = Client::connect(node.address());
    eventually("a commit", || {
        client.commit("g", "t", 1).is_none().then_some(())
    });
    let status = at.run("cluster status --output json").stdout;
    for task in tasks {
        assert!(
            status.contains(&format!("The task '{task}' of node 1 has failed")),
            "{task}: {status}"
        );
    }
}

#[test]
fn panic_in_a_request_to_the_controller_fails_only_that_request() {
    let node = Launch::with(&[])
        .panicking_at(&["controller-request"])
        .start();
    let at = Terminal::of(node.bootstrap());
    let failed = at.run("topic create t").stderr;
    assert!(failed.contains("UNKNOWN_SERVER_ERROR"), "{failed}");
    at.ok("topic create t");
}

#[test]
#[should_panic(expected = "the node panicked")]
fn any_panic_in_a_test_node_fails_its_test() {
    let node = TestNode::start(&[]);
    let _ = node.block_on(async { tokio::spawn(async { panic!("an unexpected state") }).await });
}
