//! Commands that are interrupted, and commands whose output is closed.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::process::BrokerProcess;

/// Longest time that a command may take to end after Ctrl-C on a busy machine. Without a broker, it
/// once took a minute (two `--timeout`s).
const SOON: Duration = Duration::from_secs(20);

fn start(broker: &str, arguments: &[&str]) -> Child {
    Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(arguments)
        .env("KLAMM_BOOTSTRAP_SERVER", broker)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts")
}

fn signal(child: &Child, signal: Signal) {
    let pid = Pid::from_raw(child.id() as i32).expect("a process has an id");
    kill_process(pid, signal).expect("it runs");
}

fn ends_soon(child: &mut Child, what: &str) -> ExitStatus {
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait().expect("it can be waited for") {
            return status;
        }
        if start.elapsed() > SOON {
            let _ = child.kill();
            panic!("{what} still runs");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn said(child: &mut Child) -> String {
    let mut text = String::new();
    let mut stderr = child.stderr.take().expect("it is piped");
    stderr
        .read_to_string(&mut text)
        .expect("klamm writes UTF-8");
    text
}

fn first_line(child: &mut Child) -> (BufReader<ChildStdout>, String) {
    let mut stdout = BufReader::new(child.stdout.take().expect("it is piped"));
    let mut line = String::new();
    stdout.read_line(&mut line).expect("klamm writes UTF-8");
    (stdout, line)
}

#[test]
fn ctrl_c_ends_commands_that_wait_for_a_silent_broker() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = silent.local_addr().expect("it is bound").to_string();
    for line in [
        "topic list",
        "group describe --all-groups",
        "consume t",
        "consume t --group g",
        "produce t",
        "topic copy t u",
        "config describe --topic t",
        "bench api-versions",
    ] {
        let mut child = start(&address, &line.split(' ').collect::<Vec<_>>());
        // After it has connected, the command has its signal handler.
        let _connection = silent.accept().expect("it connects");
        signal(&child, Signal::INT);
        let status = ends_soon(&mut child, line);
        use std::os::unix::process::ExitStatusExt;
        let interrupted = status.code() == Some(130) || status.signal() == Some(2);
        assert!(interrupted, "{line}: {status}");
    }
}

#[test]
fn ctrl_c_ends_a_group_member_whose_broker_is_gone() {
    let mut broker = BrokerProcess::start(&["group.initial.rebalance.delay.ms=0"]);
    let address = broker.bootstrap();
    for line in ["topic create t", "produce t"] {
        let mut child = start(&address, &line.split(' ').collect::<Vec<_>>());
        let mut stdin = child.stdin.take().expect("it is piped");
        let _ = stdin.write_all(b"one\n");
        drop(stdin);
        assert!(child.wait().expect("it ends").success());
    }
    let mut reader = start(
        &address,
        &["consume", "t", "--from-beginning", "--group", "g"],
    );
    let (_stdout, line) = first_line(&mut reader);
    assert_eq!(line, "one\n");
    broker.kill();
    signal(&reader, Signal::INT);
    ends_soon(&mut reader, "consume --group");
    let says = said(&mut reader);
    assert!(
        says.contains("the last offsets of group g are not committed"),
        "{says}"
    );
}

#[test]
fn consume_ends_when_its_output_is_closed() {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]);
    let at = Terminal::at(&node);
    at.ok("topic create t");
    at.ok_with("1\n2\n3\n", "produce t");
    for group in [&[][..], &["--group", "g"]] {
        let arguments = [&["consume", "t", "--from-beginning"], group].concat();
        let mut child = start(&node.address().to_string(), &arguments);
        let (stdout, line) = first_line(&mut child);
        assert_eq!(line, "1\n");
        drop(stdout);
        let status = ends_soon(&mut child, "consume");
        assert_eq!(status.code(), Some(0));
        let says = said(&mut child);
        assert!(!says.contains("error"), "{says}");
    }
}
