//! Kafka's tools and its broker.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::skip::skip;
use klamm_base::ids::*;

pub const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
/// Kafka's default is one block of half the heap, for which there is not always room.
const CLEANER_BYTES: usize = 8 << 20;

/// The class path of Kafka, if available.
pub fn jars() -> Option<String> {
    let dir = std::env::var_os("KAFKA_JARS")
        .map(PathBuf::from)
        .filter(|dir| dir.is_dir());
    let java = Command::new("java")
        .arg("-version")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    match (dir, java) {
        (Some(dir), Ok(status)) if status.success() => Some(format!("{}/*", dir.display())),
        _ => {
            skip("it needs java, and KAFKA_JARS must name the libs of Apache Kafka 4.4.0");
            None
        }
    }
}

fn java(jars: &str, class: &str) -> Command {
    let mut command = Command::new("java");
    command.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command.args(["-cp", jars, class]);
    command
}

/// Runs a tool and returns its output.
fn tool(jars: &str, class: &str, args: &[&str]) -> (String, String) {
    let output = java(jars, class).args(args).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{class} {args:?}: {out}\n{err}");
    (out, err)
}

/// The offsets of all records of a log by segment, from Kafka's dump tool. A compacted log has
/// gaps.
pub fn dump(jars: &str, dir: &Path, compacted: bool) -> Vec<Offset> {
    let mut names: Vec<PathBuf> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    names.retain(|path| {
        ["log", "index", "timeindex", "txnindex", "snapshot"]
            .iter()
            .any(|e| path.extension().is_some_and(|x| x == *e))
    });
    names.sort();
    let files: Vec<String> = names
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    let files = files.join(",");
    let mut offsets = Vec::new();
    for mode in ["--verify-index-only", "--index-sanity-check"] {
        let (out, err) = tool(
            jars,
            "org.apache.kafka.tools.DumpLogSegments",
            &["--deep-iteration", mode, "--files", &files],
        );
        // The tool prints this for the first record of any segment, also of Kafka's own.
        let is_gap = |line: &str| {
            let (before, after) = line.trim().split_once(" is followed by ")?;
            let (before, after): (Offset, Offset) = (before.parse().ok()?, after.parse().ok()?);
            Some(before == -1 || (compacted && before < after))
        };
        let err: String = err
            .lines()
            .filter(|line| is_gap(line) != Some(true) && !line.contains("Non-consecutive"))
            .collect();
        for complaint in [
            "ismatch",
            "is followed by",
            "not found",
            "xception",
            "corrupt",
            "Found ",
        ] {
            assert!(
                !out.contains(complaint) && !err.contains(complaint),
                "{mode} {}: {out}\n{err}",
                dir.display()
            );
        }
        assert!(!out.contains("isvalid: false"), "{out}");
        let offset = |line: &str| {
            line.strip_prefix("| offset: ")?
                .split(' ')
                .next()?
                .parse::<Offset>()
                .ok()
        };
        offsets = out.lines().filter_map(offset).collect();
    }
    offsets
}

/// A directory formatted by Kafka, and the address for its broker.
pub struct KafkaHome<'a> {
    jars: &'a str,
    dir: &'a Path,
    bootstrap: String,
}

impl<'a> KafkaHome<'a> {
    pub fn format(jars: &'a str, dir: &'a Path) -> Self {
        fs::create_dir_all(dir).unwrap();
        let free = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [bootstrap, controller] = free.map(|port| port.local_addr().unwrap().to_string());
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
             listeners=PLAINTEXT://{bootstrap},CONTROLLER://{controller}\n\
             advertised.listeners=PLAINTEXT://{bootstrap}\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\nlog.dirs={}\n\
             offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\noffsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n\
             group.initial.rebalance.delay.ms=0\nlog.cleaner.dedupe.buffer.size={CLEANER_BYTES}\n",
            dir.join("data").display()
        );
        fs::File::create(dir.join("server.properties"))
            .unwrap()
            .write_all(properties.as_bytes())
            .unwrap();
        let file = dir.join("server.properties").display().to_string();
        tool(
            jars,
            "kafka.tools.StorageTool",
            &["format", "-t", CLUSTER, "-c", &file],
        );
        Self {
            jars,
            dir,
            bootstrap,
        }
    }

    /// These lines override earlier ones at the next start.
    pub fn configure(&self, lines: &[&str]) {
        let file = fs::File::options()
            .append(true)
            .open(self.dir.join("server.properties"));
        writeln!(file.unwrap(), "{}", lines.join("\n")).unwrap();
    }

    /// What the broker has logged since its last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("kafka.log")).unwrap()
    }

    pub fn start(&self) -> Kafka {
        let log = fs::File::create(self.dir.join("kafka.log")).unwrap();
        let child = java(self.jars, "kafka.Kafka")
            .arg(self.dir.join("server.properties"))
            .current_dir(self.dir)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut kafka = Kafka {
            child,
            jars: self.jars.to_owned(),
            bootstrap: self.bootstrap.clone(),
        };
        let deadline = Instant::now() + Duration::from_secs(120);
        // The broker listens before it is ready and answers early connections later.
        while TcpStream::connect(&self.bootstrap).is_err() {
            assert!(
                kafka.child.try_wait().unwrap().is_none() && Instant::now() < deadline,
                "Kafka does not start: {}",
                self.log()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        kafka
    }
}

/// A Kafka broker with exclusive use of a directory.
pub struct Kafka {
    child: Child,
    jars: String,
    bootstrap: String,
}

impl Kafka {
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Runs a tool of `org.apache.kafka.tools` against this broker.
    pub fn client(&self, class: &str, args: &[&str]) -> String {
        let class = format!("org.apache.kafka.tools.{class}");
        let server = ["--bootstrap-server", &self.bootstrap];
        tool(&self.jars, &class, &[&server, args].concat()).0
    }

    pub fn create(&self, topic: &str, partitions: u32, configs: &[&str]) {
        let partitions = partitions.to_string();
        let mut args = vec!["--create", "--topic", topic, "--partitions", &partitions];
        args.extend(configs.iter().flat_map(|config| ["--config", config]));
        self.client("TopicCommand", &args);
    }

    pub fn produce(&self, topic: &str, records: u32, extra: &[&str]) {
        let records = records.to_string();
        let mut args = vec!["--topic", topic, "--num-records", &records];
        args.extend(["--record-size", "100", "--throughput", "-1"]);
        args.extend(["--command-property", "batch.size=3000"]);
        args.extend(extra);
        self.client("ProducerPerformance", &args);
    }

    /// Reads this many records. Returns the tool's report.
    pub fn consume(&self, topic: &str, records: usize) -> String {
        let records = records.to_string();
        let args = [
            "--topic",
            topic,
            "--num-records",
            &records,
            "--timeout",
            "30000",
        ];
        let report = self.client("ConsumerPerformance", &args);
        assert!(!report.contains("WARNING"), "{report}");
        report
    }

    /// End offsets by partition.
    pub fn ends(&self, topic: &str) -> BTreeMap<i32, Offset> {
        let out = self.client("GetOffsetShell", &["--topic", topic]);
        let parse = |line: &str| {
            let mut fields = line.split(':').skip(1);
            Some((
                fields.next()?.parse().ok()?,
                fields.next()?.trim().parse().ok()?,
            ))
        };
        out.lines().filter_map(parse).collect()
    }

    pub fn stop(mut self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        assert!(self.child.wait().unwrap().code().is_some());
    }

    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // Removed already, unless a test failed.
        if self.child.try_wait().is_ok_and(|status| status.is_none()) {
            self.child
                .kill()
                .and_then(|()| self.child.wait().map(|_| ()))
                .unwrap_or_default();
        }
    }
}
