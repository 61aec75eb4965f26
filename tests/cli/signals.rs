//! Signals that stop a broker, and signals that do not.

use std::io::{BufRead, BufReader, Write, pipe};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::support::process::{BrokerProcess, Launch};

const TIMEOUT: Duration = Duration::from_secs(30);

fn send(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid.try_into().expect("a process id")).expect("not 0");
    kill_process(pid, signal).expect("the broker runs");
}

#[test]
fn signals_of_the_terminal_close_the_logs() {
    crate::support::signals::stop_inheriting_ignored();
    for signal in [Signal::HUP, Signal::QUIT, Signal::INT, Signal::TERM] {
        let mut broker = BrokerProcess::start(&[]);
        send(broker.pid(), signal);
        let (status, said) = broker.wait();
        assert!(status.success(), "{signal:?}: {status}");
        assert!(said.contains("all logs are closed"), "{signal:?}: {said}");
    }
}

#[test]
fn node_that_waits_for_its_cluster_stops_at_a_signal() {
    let seed = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = seed.local_addr().expect("it has an address");
    std::thread::spawn(move || seed.incoming().for_each(drop));
    let mut node = Launch::with(&[]).joining(address).begin();
    node.wait_until_it_says("not in a cluster yet");
    send(node.pid(), Signal::TERM);
    let (status, said) = node.wait();
    assert!(status.success(), "{status}");
    assert!(said.contains("stopped by SIGTERM"), "{said}");
}

/// A client that sends many requests and reads no responses keeps its connection busy.
#[test]
fn second_signal_closes_busy_connections() {
    let mut broker = BrokerProcess::start(&["shutdown.timeout.ms=600000"]);
    let mut client = TcpStream::connect(broker.address()).expect("it listens");
    // Sends ApiVersions v0 until the buffers of both sides are full.
    let request = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0].repeat(1000);
    client
        .set_write_timeout(Some(Duration::from_millis(500)))
        .expect("a timeout");
    while client.write_all(&request).is_ok() {}
    send(broker.pid(), Signal::INT);
    broker.wait_until_it_says("stopping");
    let started = Instant::now();
    while broker.is_running() && !broker.said().contains("received a second signal") {
        assert!(started.elapsed() < TIMEOUT, "{}", broker.said());
        std::thread::sleep(Duration::from_millis(100));
        send(broker.pid(), Signal::INT);
    }
    let (status, said) = broker.wait();
    assert!(status.success());
    assert!(said.contains("closing busy connections: received a second signal"));
    assert!(said.contains("all logs are closed"), "{said}");
}

/// Starts `klamm serve` with a shell command, in which `"$@"` is the command line. Returns when the
/// broker serves.
fn serve(shell: &str, data: &TempDir, stderr: Stdio) -> (Child, SocketAddr) {
    let mut command = Command::new("sh");
    // `cargo test` sets the variables of the build script, which are no configuration keys.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("KLAMM_")) {
        command.env_remove(name);
    }
    let mut broker = command
        .args(["-c", shell, "sh", env!("CARGO_BIN_EXE_klamm"), "serve"])
        .args(["--listen", "127.0.0.1:0", "--data"])
        .arg(data.path())
        .stdout(Stdio::piped())
        .stderr(stderr)
        .spawn()
        .expect("the binary starts");
    let mut line = String::new();
    BufReader::new(broker.stdout.take().expect("it is piped"))
        .read_line(&mut line)
        .expect("it prints text");
    let (_, listens_on) = line.split_once(" listens on ").expect(&line);
    let address = listens_on.split(' ').next().expect("an address");
    (broker, address.parse().expect("an address"))
}

fn ends_well(mut broker: Child) {
    let started = Instant::now();
    while broker.try_wait().expect("it can be waited for").is_none() {
        if started.elapsed() > TIMEOUT {
            broker.kill().expect("it can be killed");
            panic!("the broker does not stop");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(broker.wait().expect("it has ended").success());
}

#[test]
fn nohup_lets_a_broker_outlive_its_terminal() {
    let data = TempDir::new().expect("a temporary directory");
    let (mut broker, address) = serve("trap '' HUP; exec \"$@\"", &data, Stdio::null());
    send(broker.id(), Signal::HUP);
    std::thread::sleep(Duration::from_millis(300));
    assert!(broker.try_wait().expect("it can be asked").is_none());
    TcpStream::connect(address).expect("it serves");
    send(broker.id(), Signal::TERM);
    ends_well(broker);
}

#[test]
fn unread_log_output_does_not_block_the_broker() {
    let (reader, mut writer) = pipe().expect("a pipe");
    rustix::io::ioctl_fionbio(&writer, true).expect("it need not block");
    while writer.write_all(&[b'.'; 512]).is_ok() {}
    rustix::io::ioctl_fionbio(&writer, false).expect("it may block");
    let data = TempDir::new().expect("a temporary directory");
    let (broker, _) = serve("exec \"$@\"", &data, writer.into());
    send(broker.id(), Signal::TERM);
    ends_well(broker);
    drop(reader);
}
