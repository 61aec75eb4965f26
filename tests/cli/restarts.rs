//! Running commands while the broker stops and starts again.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;
use crate::support::process::BrokerProcess;

/// Longest time to wait for a line.
const DEADLINE: Duration = Duration::from_secs(60);

fn klamm(broker: &BrokerProcess, arguments: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"));
    command
        .args(arguments)
        .env("KLAMM_BOOTSTRAP_SERVER", broker.bootstrap());
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the binary starts")
}

fn produce(broker: &BrokerProcess, value: &str) {
    let mut child = klamm(broker, &["produce", "t"]);
    child
        .stdin
        .take()
        .expect("it is piped")
        .write_all(value.as_bytes())
        .expect("it reads");
    assert!(child.wait().expect("it ends").success());
}

/// The lines that a command prints, as they arrive.
fn lines_of(child: &mut Child) -> Receiver<String> {
    let (send, lines) = channel();
    let stdout = BufReader::new(child.stdout.take().expect("it is piped"));
    std::thread::spawn(move || {
        stdout
            .lines()
            .map_while(Result::ok)
            .all(|line| send.send(line).is_ok())
    });
    lines
}

#[test]
fn consumer_continues_after_a_broker_restart() {
    for group in [&[][..], &["--group", "readers"]] {
        let mut broker = BrokerProcess::start(&["group.initial.rebalance.delay.ms=0"]);
        assert!(
            klamm(&broker, &["topic", "create", "t"])
                .wait()
                .expect("it ends")
                .success()
        );
        produce(&broker, "before");
        let mut child = klamm(
            &broker,
            &[
                &["consume", "t", "--from-beginning", "--max-messages", "2"],
                group,
            ]
            .concat(),
        );
        let lines = lines_of(&mut child);
        assert_eq!(
            lines.recv_timeout(DEADLINE).as_deref(),
            Ok("before"),
            "{group:?}"
        );
        broker.kill();
        broker.start_again();
        produce(&broker, "after");
        assert_eq!(
            lines.recv_timeout(DEADLINE).as_deref(),
            Ok("after"),
            "{group:?}"
        );
        assert!(child.wait().expect("it ends").success(), "{group:?}");
    }
}

/// When the broker stops responding, batches of some partitions are in flight, batches of others
/// are sent later, and further records wait. The command must report the result of every record,
/// although it cannot get a new producer id for the remaining ones.
#[test]
fn produce_reports_every_record_if_the_broker_stays_down() {
    let mut broker = BrokerProcess::start(&[]);
    assert!(
        klamm(&broker, &["topic", "create", "t", "--partitions", "4"])
            .wait()
            .expect("it ends")
            .success()
    );
    let mut child = klamm(
        &broker,
        &[
            "produce",
            "t",
            "--input",
            "json",
            "--timeout",
            "2",
            "--output",
            "json",
        ],
    );
    let mut input = child.stdin.take().expect("it is piped");
    let mut fed = 0;
    let mut feed = |partitions: &[i32]| {
        for partition in partitions {
            writeln!(input, r#"{{"partition":{partition},"value":"v"}}"#).expect("it reads");
            fed += 1;
            // Batches are sent one after the other, not all at the same time.
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    feed(&[0, 1, 2, 3]);
    let arrived = [
        "consume",
        "t",
        "--from-beginning",
        "-n",
        "4",
        "--timeout-ms",
        "60000",
    ];
    assert!(klamm(&broker, &arrived).wait().expect("it ends").success());
    broker.pause();
    feed(&[0, 0, 1, 1]);
    // This makes the first expired batches older than the others.
    std::thread::sleep(Duration::from_millis(500));
    feed(&[2, 3, 0, 3]);
    broker.kill();
    feed(&[0, 1, 2, 3]);
    drop(input);
    let output = child.wait_with_output().expect("it ends");
    let summary: Value = serde_json::from_slice(&output.stdout).expect("it prints JSON");
    let told = |field: &str| summary[field].as_u64().expect("a number");
    assert_eq!(told("records") + told("failed"), fed, "{summary}");
    assert!(told("failed") > 0 && !output.status.success(), "{summary}");
}

/// A command that was asked for a number of records fails if it is interrupted earlier. A command
/// that reads without end has no such condition.
#[test]
fn interrupted_consume_fails() {
    let broker = BrokerProcess::start(&[]);
    assert!(
        klamm(&broker, &["topic", "create", "t"])
            .wait()
            .expect("it ends")
            .success()
    );
    produce(&broker, "one");
    for (end, code) in [
        (&[][..], 0),
        (&["-n", "2"], 130),
        (&["--timeout-ms", "600000"], 130),
        (&["-n", "2", "-g", "readers"], 130),
    ] {
        let mut child = klamm(
            &broker,
            &[&["consume", "t", "--from-beginning"], end].concat(),
        );
        assert_eq!(
            lines_of(&mut child).recv_timeout(DEADLINE).as_deref(),
            Ok("one"),
            "{end:?}"
        );
        kill_process(Pid::from_child(&child), Signal::INT).expect("it can be interrupted");
        assert_eq!(child.wait().expect("it ends").code(), Some(code), "{end:?}");
    }
}

#[test]
fn consumers_read_partitions_and_topics_that_are_added() {
    let broker = BrokerProcess::start(&["group.initial.rebalance.delay.ms=0"]);
    let run = |line: &str| {
        let status = klamm(&broker, &line.split(' ').collect::<Vec<_>>()).wait();
        assert!(status.expect("it ends").success(), "{line}");
    };
    run("topic create t");
    let mut readers = [
        klamm(&broker, &["consume", "t*"]),
        klamm(&broker, &["consume", "t*", "--group", "g"]),
    ];
    let lines = readers.each_mut().map(lines_of);
    // A received record shows that the command reads both.
    let mut reading = [false, false];
    while reading != [true, true] {
        produce(&broker, "ready");
        for (reads, lines) in reading.iter_mut().zip(&lines) {
            *reads |= lines.recv_timeout(Duration::from_millis(500)).is_ok();
        }
    }
    run("topic add-partitions t -n 1");
    run("topic create t2");
    for (topic, partition) in [("t", "1"), ("t2", "0")] {
        let mut child = klamm(&broker, &["produce", topic, "--partition", partition]);
        let mut stdin = child.stdin.take().expect("it is piped");
        stdin.write_all(topic.as_bytes()).expect("it reads");
        drop(stdin);
        assert!(child.wait().expect("it ends").success());
    }
    for lines in &lines {
        let mut missing = vec!["t", "t2"];
        while !missing.is_empty() {
            let line = lines
                .recv_timeout(DEADLINE)
                .expect("an added partition is read");
            missing.retain(|topic| *topic != line);
        }
    }
    for reader in &mut readers {
        reader.kill().expect("it runs");
        reader.wait().expect("it ends");
    }
}

#[test]
fn commands_wait_for_the_successor_of_a_leader_that_they_have_never_reached() {
    let mut cluster = Cluster::start(3, &[]);
    let (leader, survivor) = (cluster.nodes[0].bootstrap(), cluster.nodes[1].bootstrap());
    let at = Terminal::of(survivor.clone());
    at.ok("topic create orders --replica-assignment 1:2:3");
    cluster.wait_until_in_sync("orders", 3);
    at.ok_with("first\n", "produce orders");

    // Without a majority, the dead leader stays in the metadata.
    cluster.nodes[2].pause();
    cluster.nodes[0].kill();
    let read = |servers: String| {
        Terminal::of(servers).ok("consume orders --from-beginning --max-messages 1 --timeout 60")
    };
    std::thread::scope(|scope| {
        let readers = [survivor.clone(), format!("{survivor},{leader}")]
            .map(|servers| scope.spawn(move || read(servers)));
        at.fails(1, "topic offsets orders --timeout 2", &[]);
        cluster.nodes[2].resume();
        for reader in readers {
            assert_eq!(reader.join().unwrap(), "first\n");
        }
    });
}
