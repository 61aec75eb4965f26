//! Runs the commands that the documents show. All blocks of a document run in order, in one
//! directory and with one broker. The word after ```` ```sh ```` says how:
//!
//! * `sh`: needs klamm and a shell. A block that contains only `klamm serve` stands for the broker;
//! * `sh stopped`: the same, while the broker is stopped;
//! * `sh clients`: needs another Kafka client. `.ci/check-docs --clients` runs it;
//! * `sh production`: belongs to `docs/production.md`, which `tests/production/run` runs;
//! * `sh machine`: changes or occupies the machine. Only `.ci/check-docs` checks its options.
//!
//! A document that is read with `read_with_own_nodes` has no broker at first. Its `sh` blocks run line
//! by line, and each `klamm serve` starts a node.
//!
//! A comment `<!-- sh … -->` prepares what the reader already has. Each line of a `text` block after
//! commands must be in their output. A `console` block has both: commands after `$ `, and their whole output,
//! in which one `…` stands for any text.

use crate::support;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use support::process::{BrokerProcess, Launch, own_port};
use tempfile::TempDir;

const ADDRESS: &str = "127.0.0.1:9092";
const OTHER_ADDRESS: &str = "old.example:9092";
/// Other commands that a `sh` block may use.
const SHELL: &[&str] = &["seq", "sed", "echo", "printf", "wc"];

struct Block {
    info: String,
    text: String,
    line: usize,
}

fn top() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Fenced blocks and comments with commands, in order.
fn blocks(document: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut end = None;
    for (number, line) in document.lines().enumerate() {
        match end {
            Some(mark) if line == mark => end = None,
            Some(_) => {
                let block = blocks.last_mut().expect("a block has begun");
                block.text.push_str(line);
                block.text.push('\n');
            }
            None => {
                let (info, mark) = match (line.strip_prefix("```"), line) {
                    (Some(info), _) => (info, "```"),
                    (None, "<!-- sh") => ("sh", "-->"),
                    _ => continue,
                };
                blocks.push(Block {
                    info: info.to_owned(),
                    text: String::new(),
                    line: number + 1,
                });
                end = Some(mark);
            }
        }
    }
    assert!(end.is_none(), "a block is not closed");
    blocks
}

/// A directory with the command `klamm` and a running broker.
struct Reader {
    dir: TempDir,
    broker: BrokerProcess,
    other: Option<BrokerProcess>,
}

impl Reader {
    fn new(document: &str) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        std::fs::create_dir(dir.path().join("bin")).unwrap();
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_klamm"), dir.path().join("bin/klamm"))
            .unwrap();
        let settings = ["group.initial.rebalance.delay.ms=0"];
        let broker = Launch::with(&settings)
            .data(dir.path().join("klamm-data"))
            .start();
        let other = document
            .contains(OTHER_ADDRESS)
            .then(|| BrokerProcess::start(&settings));
        Self { dir, broker, other }
    }

    /// The commands with the addresses of the test's brokers.
    fn localized(&self, text: &str) -> String {
        let text = text
            .replace("cargo run --release -- ", "klamm ")
            .replace(ADDRESS, &self.broker.bootstrap());
        match &self.other {
            Some(other) => text.replace(OTHER_ADDRESS, &other.bootstrap()),
            None => text,
        }
    }

    fn run(&self, place: &str, text: &str) -> String {
        let output = self
            .shell(&format!("set -eu -o pipefail\n{}", self.localized(text)))
            .stdin(Stdio::null())
            .output()
            .expect("there is a shell");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "{place}: {}\n{text}{said}",
            output.status
        );
        String::from_utf8(output.stdout).expect("commands print text")
    }

    fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("bash");
        let path = std::env::var("PATH").unwrap_or_default();
        shell.args(["-c", script]).current_dir(self.dir.path());
        shell.env(
            "PATH",
            format!("{}:{path}", self.dir.path().join("bin").display()),
        );
        shell.env("KLAMM_BOOTSTRAP_SERVER", self.broker.bootstrap());
        shell
    }
}

/// Commands in a `sh` block that are not available on every machine.
fn foreign_commands(text: &str) -> Vec<&str> {
    let joined = text
        .split(['\n', '|', ';'])
        .flat_map(|part| part.split("&&"));
    let programs = joined.filter_map(|part| part.split_whitespace().next());
    let words = programs.filter(|word| !word.starts_with(['-', '#', '\'']));
    words
        .filter(|word| *word != "klamm" && *word != "cargo" && !SHELL.contains(word))
        .collect()
}

fn read_through(name: &str) {
    let document = std::fs::read_to_string(top().join(name)).expect(name);
    let mut reader = Reader::new(&document);
    let mut printed = None;
    let mut ran = 0;
    for block in blocks(&document) {
        let place = format!("{name}:{}", block.line);
        match block.info.as_str() {
            "sh" | "sh stopped" => {
                let foreign = foreign_commands(&block.text);
                assert!(
                    foreign.is_empty(),
                    "{place}: {foreign:?} is not available on every machine; mark the block, for example as ```sh clients"
                );
                let text = block.text.trim();
                let serves = ["klamm serve", "cargo run --release -- serve"].contains(&text);
                if serves {
                    // The broker is already running.
                } else if block.info == "sh" {
                    printed = Some(reader.run(&place, text));
                } else {
                    reader.broker.stop();
                    printed = Some(reader.run(&place, text));
                    reader.broker.start_again();
                }
                ran += 1;
            }
            "console" => {
                for step in format!("\n{}", block.text).split("\n$ ").skip(1) {
                    let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
                    let output = reader.run(&place, &format!("exec 2>&1\n{command}"));
                    let (output, shown) = (output.trim_end(), shown.trim_end());
                    let matches = match shown.split_once('…') {
                        Some((start, end)) => output.starts_with(start) && output.ends_with(end),
                        None => output == shown,
                    };
                    assert!(matches, "{place}: `{command}` prints\n{output}");
                }
                ran += 1;
            }
            "sh clients" | "sh machine" => printed = None,
            "text" => {
                let Some(printed) = printed.take() else {
                    continue;
                };
                for line in block.text.lines() {
                    assert!(
                        printed.lines().any(|found| found == line),
                        "{place}: {line:?} is not in\n{printed}"
                    );
                }
            }
            other => assert!(!other.starts_with("sh"), "{place}: no test runs ```{other}"),
        }
    }
    assert!(ran > 0, "{name} has no commands to run");
}

/// A node that a command has started, below `timeout`, which leads a process group.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

fn read_with_own_nodes(name: &str) {
    let address = format!("127.0.0.1:{}", own_port());
    let document = std::fs::read_to_string(top().join(name))
        .expect(name)
        .replace(ADDRESS, &address)
        .replace("127.0.0.1:9093", &format!("127.0.0.1:{}", own_port()))
        .replace("127.0.0.1:9094", &format!("127.0.0.1:{}", own_port()));
    let home = TempDir::new().expect("a temporary directory");
    let binaries = Path::new(env!("CARGO_BIN_EXE_klamm")).parent().unwrap();
    let (mut nodes, mut exports) = (Vec::new(), String::new());
    for block in blocks(&document).iter().filter(|block| block.info == "sh") {
        for line in block.text.lines() {
            let mut shell = Command::new("timeout");
            shell
                .args(["-s", "KILL", "300", "bash", "-ec"])
                .current_dir(home.path())
                .env_clear()
                .env("HOME", home.path())
                .env("PATH", format!("{}:/usr/bin:/bin", binaries.display()))
                .env("KLAMM_BOOTSTRAP_SERVER", &address)
                .stdin(Stdio::null());
            if line.starts_with("export ") {
                exports.push_str(line);
                exports.push('\n');
            } else if line.starts_with("klamm serve") {
                let script = if line.contains("--listen") {
                    format!("exec {line} 2>>nodes.log")
                } else {
                    format!("exec {line} --listen {address} 2>>nodes.log")
                };
                let mut node = Node(shell.arg(script).stdout(Stdio::piped()).spawn().unwrap());
                let mut greeting = String::new();
                BufReader::new(node.0.stdout.as_mut().unwrap())
                    .read_line(&mut greeting)
                    .unwrap();
                let log = std::fs::read_to_string(home.path().join("nodes.log"));
                assert!(greeting.contains(" listens on "), "{name}: {line}\n{log:?}");
                nodes.push(node);
            } else {
                let output = shell.arg(format!("{exports}{line}")).output().unwrap();
                assert!(output.status.success(), "{name}: {line}\n{output:?}");
            }
        }
    }
    assert!(!nodes.is_empty(), "{name} starts no node");
}

#[test]
fn commands_of_clusters_work() {
    read_with_own_nodes("docs/cluster.md");
}

#[test]
fn commands_of_the_backup_work() {
    read_with_own_nodes("docs/backup.md");
}

#[test]
fn commands_of_security_work() {
    read_with_own_nodes("docs/security.md");
}

#[test]
fn commands_of_the_readme_work() {
    read_through("README.md");
}

#[test]
fn commands_of_the_quickstart_work() {
    read_through("docs/quickstart.md");
}

#[test]
fn commands_of_applications_work() {
    read_through("docs/applications.md");
}

#[test]
fn commands_of_coming_from_kafka_work() {
    read_through("docs/from-kafka.md");
}

#[test]
fn commands_of_links_work() {
    read_through("docs/links.md");
}

#[test]
fn commands_of_guarantees_work() {
    read_through("docs/guarantees.md");
}

#[test]
fn commands_of_events_work() {
    read_through("docs/events.md");
}

#[test]
fn commands_of_quotas_work() {
    read_through("docs/quotas.md");
}

#[test]
fn commands_of_running_work() {
    read_through("docs/running.md");
}

#[test]
fn commands_of_disks_work() {
    read_through("docs/disks.md");
}

#[test]
fn commands_of_doctor_work() {
    read_through("docs/doctor.md");
}

#[test]
fn commands_of_troubleshooting_work() {
    read_through("docs/troubleshooting.md");
}

#[test]
fn commands_of_work_queues_work() {
    read_through("docs/work-queues.md");
}

#[test]
fn undo() {
    read_through("docs/undo.md");
}

#[test]
fn other_documents_have_no_untested_commands() {
    let run = [
        "README.md",
        "docs/quickstart.md",
        "docs/applications.md",
        "docs/backup.md",
        "docs/cluster.md",
        "docs/disks.md",
        "docs/doctor.md",
        "docs/events.md",
        "docs/from-kafka.md",
        "docs/guarantees.md",
        "docs/links.md",
        "docs/quotas.md",
        "docs/running.md",
        "docs/security.md",
        "docs/troubleshooting.md",
        "docs/undo.md",
        "docs/work-queues.md",
    ];
    let listed = Command::new("git")
        .args(["ls-files", "*.md"])
        .current_dir(top())
        .output()
        .expect("there is git");
    for name in String::from_utf8(listed.stdout)
        .unwrap()
        .lines()
        .filter(|name| !run.contains(name))
    {
        let document = std::fs::read_to_string(top().join(name)).expect(name);
        let untried =
            |block: &Block| ["sh", "bash", "console", "sh stopped"].contains(&block.info.as_str());
        if let Some(block) = blocks(&document).iter().find(|block| untried(block)) {
            panic!("{name}:{}: no test runs these commands", block.line);
        }
    }
}

#[test]
fn rust_program_of_the_quickstart_works() {
    let program = std::fs::read_to_string(top().join("docs/quickstart/hello.rs")).unwrap();
    let document = std::fs::read_to_string(top().join("docs/quickstart.md")).unwrap();
    let shown = blocks(&document)
        .into_iter()
        .find(|block| block.info == "rust")
        .expect("the quickstart has a Rust program");
    assert_eq!(
        shown.text, program,
        "docs/quickstart.md and docs/quickstart/hello.rs have different programs"
    );

    let broker = BrokerProcess::start(&["group.initial.rebalance.delay.ms=0"]);
    // `cargo test` has already built it.
    let output = Command::new(env!("CARGO"))
        // `.ci/time-tests` sets it, and cargo would build everything again.
        .env_remove("RUSTC_BOOTSTRAP")
        .args([
            "run",
            "--quiet",
            "--locked",
            "--example",
            "hello",
            "--",
            &broker.bootstrap(),
        ])
        .current_dir(top())
        .output()
        .expect("there is cargo");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && printed.ends_with("9: hello 9\n"),
        "{printed}{said}"
    );
}

#[test]
fn blocks_have_their_kind_and_line() {
    let document = "x\n```sh clients\na\nb\n```\n<!-- sh\nc\n-->\n```text\n```\n";
    let found: Vec<_> = blocks(document)
        .into_iter()
        .map(|block| (block.info, block.text, block.line))
        .collect();
    let expected = [
        ("sh clients", "a\nb\n", 2),
        ("sh", "c\n", 6),
        ("text", "", 9),
    ];
    assert_eq!(
        found,
        expected.map(|(info, text, line)| (info.to_owned(), text.to_owned(), line))
    );
    assert_eq!(
        foreign_commands("seq 1 3 | kcat -P\nklamm topic list && curl x\n"),
        ["kcat", "curl"]
    );
}
