//! A klamm broker as its own process, which a test can stop, kill and start again on the same port
//! and data.
//!
//! Its stderr is kept for tests to search and is printed when a test fails. A panic in the broker
//! fails every test.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

#[path = "network.rs"]
pub mod network;
#[path = "older_kernel.rs"]
pub mod older_kernel;

/// Limit for any operation, on a machine that runs other tests at the same time.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How to start a broker.
#[derive(Clone, Default)]
pub struct Launch {
    settings: Vec<String>,
    arguments: Vec<String>,
    variables: Vec<(String, String)>,
    data: Vec<PathBuf>,
    in_memory: bool,
    on_older_kernel: bool,
    user: Option<u32>,
    crash_at: Option<String>,
    panic_at: String,
    joins: Option<SocketAddr>,
    has_own_port: bool,
    port: Option<u16>,
    host: Option<network::Host>,
}

impl Launch {
    /// With these settings (`key=value`) and a temporary data directory.
    pub fn with(settings: &[&str]) -> Self {
        Self {
            settings: settings.iter().map(|s| (*s).to_owned()).collect(),
            ..Self::default()
        }
    }

    /// Adds arguments of `klamm serve`.
    pub fn arguments(mut self, arguments: &[&str]) -> Self {
        self.arguments
            .extend(arguments.iter().map(|a| (*a).to_owned()));
        self
    }

    /// Adds a data directory.
    pub fn data(mut self, dir: impl AsRef<Path>) -> Self {
        self.data.push(dir.as_ref().to_owned());
        self
    }

    /// Keeps the data in memory, for tests that do not need a disk: other tests may keep the disk
    /// busy.
    pub fn in_memory(mut self) -> Self {
        self.in_memory = true;
        self
    }

    /// Makes the broker die as by `kill -9` at a crash point (`base/crash_point.rs`, debug builds
    /// only). Later starts are normal.
    pub fn crashing_at(mut self, point: &str) -> Self {
        self.crash_at = Some(point.to_owned());
        self
    }

    /// Makes these tasks panic once (`base/crash_point.rs`, debug builds only).
    pub fn panicking_at(mut self, tasks: &[&str]) -> Self {
        self.panic_at = tasks.join(",");
        self
    }

    /// As on the oldest kernel that klamm serves; ask `older_kernel::is_possible` first.
    pub fn on_older_kernel(mut self) -> Self {
        self.on_older_kernel = true;
        self
    }

    /// Runs the broker as another user, which requires root.
    pub fn user(mut self, id: u32) -> Self {
        self.user = Some(id);
        self
    }

    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Makes a node with an empty data directory a member of the cluster of the node at `address`.
    pub fn joining(mut self, address: SocketAddr) -> Self {
        self.joins = Some(address);
        self
    }

    /// Uses a port that stays free while the broker is stopped. The system gives other free ports
    /// to connections, even to one that tries to reach the stopped broker.
    pub fn on_own_port(mut self) -> Self {
        self.has_own_port = true;
        self
    }

    /// Uses this port, for example that of a broker that has ended.
    pub fn on_port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Runs it on a host of a private network.
    pub fn on_host(mut self, host: &network::Host) -> Self {
        self.host = Some(host.clone());
        self
    }

    /// Starts it on a free port and waits until it accepts connections.
    pub fn start(self) -> BrokerProcess {
        let mut broker = self.begin();
        broker.wait_until_it_serves();
        broker
    }

    /// Starts this many nodes, of which the others join the first one.
    pub fn start_cluster(self, count: usize) -> Vec<BrokerProcess> {
        let launch = self.on_own_port();
        let mut nodes = vec![launch.clone().start()];
        let joining = launch.joining(nodes[0].address());
        nodes.extend((1..count).map(|_| joining.clone().start()));
        nodes
    }

    /// Starts it on a free port.
    pub fn begin(self) -> BrokerProcess {
        let memory = Path::new("/dev/shm");
        let own = self
            .data
            .is_empty()
            .then(|| match self.in_memory && memory.is_dir() {
                true => tempfile::tempdir_in(memory).expect("a temporary directory in memory"),
                false => tempfile::tempdir().expect("a temporary directory"),
            });
        let data = own
            .as_ref()
            .map_or_else(|| self.data.clone(), |dir| vec![dir.path().to_owned()]);
        let launch = Launch { data, ..self };
        let port = match launch.port {
            Some(port) => port,
            None if launch.has_own_port => own_port(),
            None => 0,
        };
        let ip = launch
            .host
            .as_ref()
            .map_or(Ipv4Addr::LOCALHOST, |host| host.address);
        let mut broker = BrokerProcess {
            address: (ip, port).into(),
            launch,
            running: None,
            _own: own,
        };
        broker.begin_again();
        broker
    }

    /// Starts it and expects that it refuses to start.
    pub fn refused(self) -> Refusal {
        let Running {
            mut child,
            greeting,
            stderr,
        } = self.spawn(([127, 0, 0, 1], 0).into());
        let greeting = greeting.into_inner().expect("no thread has panicked");
        let line = greeting.recv_timeout(TIMEOUT).unwrap_or_else(|_| {
            let _ = child.kill();
            "it neither started nor stopped".to_owned()
        });
        if !line.is_empty() {
            let _ = child.kill();
            panic!("the broker started: {line}{}", stderr.finish());
        }
        let status = child.wait().expect("it can be waited for");
        Refusal {
            status,
            stderr: stderr.finish(),
        }
    }

    fn spawn(&self, address: SocketAddr) -> Running {
        // Another user may not enter the directory of the binary, but can run it through a descriptor.
        let binary = std::fs::File::open(env!("CARGO_BIN_EXE_klamm")).expect("the binary exists");
        let mut command = match self.user {
            Some(_) => Command::new(format!("/proc/self/fd/{}", binary.as_raw_fd())),
            None => Command::new(env!("CARGO_BIN_EXE_klamm")),
        };
        if let Some(host) = &self.host {
            host.runs(&mut command);
        }
        if self.on_older_kernel {
            older_kernel::pretend(&mut command);
        }
        let data: Vec<String> = self
            .data
            .iter()
            .map(|dir| dir.display().to_string())
            .collect();
        command.args(["serve", "--data", &data.join(",")]);
        let is_listed =
            |it: &String| it.starts_with("listeners=") && it.contains(&address.to_string());
        if !self.settings.iter().any(is_listed) {
            command.args(["--listen", &address.to_string()]);
        }
        command.args(&self.arguments);
        for setting in &self.settings {
            command.args(["--set", setting]);
        }
        if let Some(member) = self.joins {
            command.args(["--join", &member.to_string()]);
        }
        // Variables with this prefix are configuration for the broker.
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"KLAMM_"))
        {
            command.env_remove(name);
        }
        if let Some(id) = self.user {
            command.uid(id).gid(id);
        }
        if let Some(point) = &self.crash_at {
            command.env("CRASH_AT", point);
        }
        command
            .envs(self.variables.iter().cloned())
            .env("PANIC_AT", &self.panic_at)
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary starts");
        let greeting = Mutex::new(first_line(child.stdout.take().expect("it is piped")));
        let stderr = Stderr::follow(child.stderr.take().expect("it is piped"));
        Running {
            child,
            greeting,
            stderr,
        }
    }
}

/// A free port outside the range that the system gives to connections.
pub fn own_port() -> u16 {
    const FIRST: u32 = 24_000;
    const COUNT: u32 = 1_000;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Other test processes begin elsewhere.
    let begin = std::process::id() * 31;
    (0..COUNT)
        .map(|_| begin.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed)) % COUNT)
        .map(|at| (FIRST + at) as u16)
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .expect("a free port")
}

/// Sends the first line, which is empty if there is none, and discards the rest.
fn first_line(stdout: ChildStdout) -> mpsc::Receiver<String> {
    let (send, receive) = mpsc::channel();
    std::thread::spawn(move || {
        let (mut stdout, mut line) = (BufReader::new(stdout), String::new());
        let _ = stdout.read_line(&mut line);
        let _ = send.send(line);
        std::io::copy(&mut stdout, &mut std::io::sink())
    });
    receive
}

/// The output of a broker that refused to start.
#[derive(Debug)]
pub struct Refusal {
    pub status: ExitStatus,
    pub stderr: String,
}

impl Refusal {
    /// Asserts exit code 1 and that stderr contains all `words`.
    pub fn says(&self, words: &[&str]) {
        assert_eq!(self.status.code(), Some(1), "{}", self.stderr);
        for word in words {
            assert!(
                self.stderr.contains(word),
                "{word:?} is not in what the broker said:\n{}",
                self.stderr
            );
        }
        assert!(!self.stderr.contains("panicked"), "{}", self.stderr);
    }
}

/// A broker started by a test.
pub struct BrokerProcess {
    address: SocketAddr,
    launch: Launch,
    running: Option<Running>,
    _own: Option<TempDir>,
}

struct Running {
    child: Child,
    /// Locked only so that threads can share the broker.
    greeting: Mutex<mpsc::Receiver<String>>,
    stderr: Stderr,
}

impl BrokerProcess {
    /// Starts a broker on a free port with a temporary data directory.
    pub fn start(settings: &[&str]) -> Self {
        Launch::with(settings).start()
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// The first data directory.
    pub fn data(&self) -> &Path {
        &self.launch.data[0]
    }

    pub fn log_of(&self, topic: &str, partition: i32) -> PathBuf {
        self.data().join(format!("{topic}-{partition}"))
    }

    pub fn pid(&self) -> u32 {
        self.running.as_ref().expect("the broker runs").child.id()
    }

    /// Whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.running
            .as_mut()
            .is_some_and(|running| running.child.try_wait().expect("it can be asked").is_none())
    }

    /// Anonymous memory of the process in bytes, without mapped files.
    pub fn memory(&self) -> u64 {
        self.status("RssAnon:")
    }

    /// Peak memory in bytes since the start or [`reset_peak_memory`](Self::reset_peak_memory), with
    /// mapped files.
    pub fn peak_memory(&self) -> u64 {
        self.status("VmHWM:")
    }

    /// Resets the peak to the current memory and returns it.
    pub fn reset_peak_memory(&self) -> u64 {
        std::fs::write(format!("/proc/{}/clear_refs", self.pid()), "5")
            .expect("Linux resets the peak");
        self.peak_memory()
    }

    fn status(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))
            .expect("the broker runs");
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix(field))
            .expect("Linux tells");
        line.trim()
            .trim_end_matches(" kB")
            .parse::<u64>()
            .expect("a number")
            * 1024
    }

    /// Number of open files and sockets.
    pub fn open_descriptors(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/fd", self.pid()))
            .expect("the broker runs")
            .count()
    }

    /// Its stderr since the last start.
    pub fn said(&self) -> String {
        self.running
            .as_ref()
            .expect("the broker runs")
            .stderr
            .text()
    }

    /// Waits until stderr contains `words`.
    pub fn wait_until_it_says(&self, words: &str) {
        self.running
            .as_ref()
            .expect("the broker runs")
            .stderr
            .wait_for(words);
    }

    /// Empties the data directories of a stopped or killed broker, as a new disk would.
    pub fn wipe(&self) {
        assert!(self.running.is_none(), "the broker runs");
        for dir in &self.launch.data {
            std::fs::remove_dir_all(dir).expect("the directory can be removed");
            std::fs::create_dir(dir).expect("the directory can be created");
        }
    }

    /// A copy of the first data directory.
    pub fn back_up(&self) -> TempDir {
        let beside = self.data().parent().expect("it has a parent");
        let copy = tempfile::tempdir_in(beside).expect("a temporary directory");
        let mut command = Command::new("cp");
        command
            .arg("-a")
            .arg(self.data().join("."))
            .arg(copy.path());
        assert!(command.status().expect("cp starts").success());
        copy
    }

    /// Sets the address for the next start.
    pub fn move_to(&mut self, address: SocketAddr) {
        assert!(self.running.is_none(), "the broker runs");
        self.address = address;
    }

    /// Leaves out `--join` at the next start.
    pub fn forget_cluster_address(&mut self) {
        self.launch.joins = None;
    }

    /// Starts a stopped or killed broker again on its old port.
    pub fn start_again(&mut self) {
        self.start_with(&[]);
    }

    /// As [`start_again`](Self::start_again), with additional settings.
    pub fn start_with(&mut self, settings: &[&str]) {
        self.launch
            .settings
            .extend(settings.iter().map(|s| (*s).to_owned()));
        self.begin_again();
        self.wait_until_it_serves();
    }

    /// Starts a stopped or killed broker again without waiting for it.
    pub fn begin_again(&mut self) {
        assert!(self.running.is_none(), "the broker runs");
        self.running = Some(self.launch.spawn(self.address));
        self.launch.crash_at = None;
    }

    /// Waits until it accepts connections, after [`begin_again`](Self::begin_again).
    pub fn wait_until_it_serves(&mut self) {
        let running = self.running.as_mut().expect("the broker runs");
        let greeting = running.greeting.get_mut().expect("no thread has panicked");
        let line = greeting.recv_timeout(2 * TIMEOUT);
        let listens = line
            .as_ref()
            .ok()
            .and_then(|line| line.split(" listens on ").nth(1))
            .and_then(|rest| rest.split(' ').next());
        let Some(address) = listens.and_then(|a| a.parse().ok()) else {
            let mut running = self.running.take().expect("the broker runs");
            let _ = running.child.kill();
            panic!(
                "the broker did not start: {line:?} {:?}\n{}",
                running.child.wait(),
                running.stderr.finish()
            );
        };
        self.address = address;
        let deadline = Instant::now() + TIMEOUT;
        while TcpStream::connect(self.address).is_err() {
            assert!(
                Instant::now() < deadline,
                "the broker does not accept connections"
            );
            std::thread::yield_now();
        }
    }

    /// Stops the process without ending it (SIGSTOP).
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        // The threads still answer requests until they have taken the signal.
        let pid = Pid::from_raw(self.pid() as i32).expect("not 0");
        let stopped = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        super::waiting::wait_until("the broker is paused", || {
            waitid(WaitId::Pid(pid), stopped)
                .expect("it is a child")
                .is_some()
        });
    }

    /// Continues a paused process.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    fn signal(&self, signal: Signal) {
        let running = self.running.as_ref().expect("the broker runs");
        kill_process(Pid::from_child(&running.child), signal).expect("it can be signalled");
    }

    /// Kills it with SIGKILL, as a crash would.
    pub fn kill(&mut self) {
        let mut running = self.running.take().expect("the broker runs");
        running.child.kill().expect("it can be killed");
        running.child.wait().expect("it can be waited for");
        without_panic(running.stderr.finish());
    }

    /// Stops it with SIGTERM and returns how long that took. Fails unless it exits with code 0.
    pub fn stop(&mut self) -> Duration {
        let started = Instant::now();
        self.terminate();
        let (status, stderr) = self.wait();
        assert!(
            status.success(),
            "the broker stopped with {status}\n{stderr}"
        );
        started.elapsed()
    }

    /// Waits until it exits; returns the exit status and stderr.
    pub fn wait(&mut self) -> (ExitStatus, String) {
        let mut running = self.running.take().expect("the broker runs");
        let deadline = Instant::now() + TIMEOUT;
        let status = loop {
            if let Some(status) = running.child.try_wait().expect("it can be waited for") {
                break status;
            }
            if Instant::now() > deadline {
                let _ = running.child.kill();
                panic!("the broker does not end\n{}", running.stderr.finish());
            }
            std::thread::sleep(Duration::from_millis(2));
        };
        (status, without_panic(running.stderr.finish()))
    }
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        if let Some(mut running) = self.running.take() {
            let _ = running.child.kill();
            let _ = running.child.wait();
            let said = running.stderr.finish();
            if std::thread::panicking() {
                eprintln!("the broker on {} said:\n{said}", self.address);
            } else {
                without_panic(said);
            }
        }
    }
}

fn without_panic(said: String) -> String {
    let is_unwanted = |line: &str| {
        line.contains("panicked") && !line.contains("PANIC_AT") && !line.contains("a vital task")
    };
    assert!(
        !said.lines().any(is_unwanted),
        "the broker panicked:\n{said}"
    );
    said
}

/// The stderr of a process, read in the background.
struct Stderr {
    kept: Arc<Kept>,
    reader: JoinHandle<()>,
}

#[derive(Default)]
struct Kept {
    text: Mutex<String>,
    grown: Condvar,
}

impl Stderr {
    fn follow(pipe: std::process::ChildStderr) -> Self {
        let kept = Arc::new(Kept::default());
        let into = kept.clone();
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
                let mut text = into.text.lock().expect("nobody panics with it");
                text.push_str(&String::from_utf8_lossy(&line));
                text.push('\n');
                into.grown.notify_all();
            }
        });
        Self { kept, reader }
    }

    fn text(&self) -> String {
        self.kept
            .text
            .lock()
            .expect("nobody panics with it")
            .clone()
    }

    fn wait_for(&self, words: &str) {
        let text = self.kept.text.lock().expect("nobody panics with it");
        let waited = self
            .kept
            .grown
            .wait_timeout_while(text, TIMEOUT, |text| !text.contains(words));
        let (kept, timeout) = waited.expect("nobody panics with it");
        let text = kept.clone();
        drop(kept);
        assert!(
            !timeout.timed_out(),
            "the broker did not say {words:?}, but:\n{text}"
        );
    }

    /// All of it, after the process has ended.
    fn finish(self) -> String {
        self.reader.join().expect("reading does not panic");
        self.kept
            .text
            .lock()
            .expect("nobody panics with it")
            .clone()
    }
}
