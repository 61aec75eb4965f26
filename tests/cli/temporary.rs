//! `klamm serve --temporary`, as a test suite uses it.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::cli::served::Served;
use crate::cli::terminal::{Terminal, words};
use crate::support::waiting::wait_until;

const TEMPORARY: &str = "--temporary --listen 127.0.0.1:0";

struct Temporary {
    process: Child,
    address: SocketAddr,
}

impl Temporary {
    /// `home` is also its working directory, and the place of temporary files.
    fn start(home: &Path, arguments: &str) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_klamm"))
            .args(words(&format!("serve {TEMPORARY} {arguments}")))
            .env_clear()
            .envs([("HOME", home), ("TMPDIR", home)])
            .env("KLAMM_LOG", "error")
            // Clients must not be sent to the broker of a developer's Compose file.
            .env("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://127.0.0.1:1")
            // Those of a test suite, and those of the image.
            .envs([("KLAMM_BIN", "klamm"), ("KLAMM_VERSION", "0.5.0")])
            .envs([
                ("KLAMM_LOG_DIRS", "/var/lib/klamm"),
                ("KLAMM_LISTENERS", "PLAINTEXT://0.0.0.0:9092"),
            ])
            .current_dir(home)
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let line = lines.next().expect("it starts").unwrap();
        let address = line.parse().expect("the line is an address");
        Self { process, address }
    }

    /// Returns whether it has ended without an error.
    fn end(mut self, signal: Signal) -> bool {
        kill_process_group(Pid::from_child(&self.process), signal).unwrap();
        self.process.wait().unwrap().success()
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn entries(dir: &Path) -> usize {
    fs::read_dir(dir).unwrap().count()
}

#[test]
fn brokers_are_ready_at_their_addresses_and_take_their_data_with_them() {
    let home = tempfile::tempdir().unwrap();
    let brokers = ["one\n", "two\n"].map(|record| (record, Temporary::start(home.path(), "")));
    assert_eq!(entries(home.path()), 2);
    for (record, broker) in brokers {
        let at = Terminal::of(broker.address.to_string());
        at.ok("topic create t");
        at.ok_with(record, "produce t");
        assert_eq!(at.ok("consume t --group g --from-beginning -e"), record);
        assert!(broker.end(Signal::TERM));
    }
    assert_eq!(entries(home.path()), 0);
}

#[test]
fn data_of_a_killed_broker_is_deleted_and_nothing_else() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("my")).unwrap();
    let broker = Temporary::start(home.path(), "--data 'my data,*'");
    assert_eq!(entries(home.path()), 3);
    broker.end(Signal::KILL);
    wait_until("the data is deleted", || entries(home.path()) == 1);
    assert!(home.path().join("my").exists());
}

#[test]
fn data_that_has_taken_the_place_of_the_directory_stays() {
    for signal in [Signal::TERM, Signal::KILL] {
        let at = Terminal::without_broker();
        let broker = Temporary::start(at.dir(), "--data first,last");
        Served::refused(
            &at,
            "--listen 127.0.0.1:0 --data first",
            &["belongs to a temporary broker"],
        );
        fs::rename(at.dir().join("first"), at.dir().join("moved")).unwrap();
        fs::create_dir(at.dir().join("first")).unwrap();
        at.file("first/file", "precious");
        broker.end(signal);
        wait_until("the last directory is deleted", || {
            !at.dir().join("last").exists()
        });
        assert!(at.dir().join("first/file").exists(), "{signal:?}");
    }
}

#[test]
fn address_and_bucket_of_a_real_cluster_are_not_inherited() {
    let at = Terminal::without_broker();
    for (key, value) in [
        ("advertised.listeners", "PLAINTEXT://127.0.0.1:1"),
        ("remote.log.storage.url", "file:///bucket"),
    ] {
        at.file("real.toml", format!("{key} = '{value}'"));
        let line = "serve --temporary --check --config real.toml";
        at.fails(2, line, &[key, "may belong to a real cluster"]);
        at.ok(&format!("{line} --set {key}={value}"));
    }
}

#[test]
fn secured_broker_leaves_no_profile() {
    let at = Terminal::without_broker();
    let broker = Temporary::start(at.dir(), "--secure --data data");
    at.ok("topic list --command-config data/security/client.properties");
    assert!(broker.end(Signal::TERM));
    assert_eq!(entries(at.dir()), 0);
}

#[test]
fn existing_directories_and_clusters_are_refused() {
    let at = Terminal::without_broker();
    fs::create_dir(at.dir().join("old")).unwrap();
    at.file("old/file", "precious");
    at.file("klamm.toml", "log.dir = 'old'");
    std::os::unix::fs::symlink("old", at.dir().join("link")).unwrap();
    for (arguments, says) in [
        ("--data old", "old exists already"),
        ("--data new,old", "old exists already"),
        ("--data new,new/../old", "cannot create"),
        ("--data link", "link exists already"),
        ("--config klamm.toml", "old exists already"),
        ("--data old --check", "old exists already"),
        ("--data new,missing/parent", "cannot create"),
        ("--join 127.0.0.1:1", "cannot join a cluster"),
    ] {
        Served::refused(&at, &format!("{TEMPORARY} {arguments}"), &[says]);
        assert_eq!(entries(at.dir()), 3, "{arguments}");
        assert_eq!(entries(&at.dir().join("old")), 1, "{arguments}");
    }
}

#[test]
fn failed_start_leaves_nothing() {
    let at = Terminal::without_broker();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    Served::refused(
        &at,
        &format!("--temporary --data new --listen {address}"),
        &[&address],
    );
    assert_eq!(entries(at.dir()), 0);
}

#[test]
fn groups_have_no_delay_unless_it_is_configured() {
    let at = Terminal::without_broker();
    let delay = |arguments: &str| {
        let values: toml::Table = at
            .ok(&format!("serve --check {arguments}"))
            .parse()
            .unwrap();
        values["group"]["initial"]["rebalance"]["delay"]["ms"].to_string()
    };
    at.file("klamm.toml", "group.initial.rebalance.delay.ms = 7");
    assert_eq!(delay("--temporary"), "0");
    assert_eq!(delay("--temporary --config klamm.toml"), "7");
}
