//! `klamm serve` with exactly the arguments that a user types, in the directory of a terminal.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use tempfile::NamedTempFile;

use crate::cli::terminal::{Terminal, words};

/// A running node. The home of its user is the directory of the terminal.
pub struct Served {
    process: Child,
    pub greeting: String,
    log: NamedTempFile,
}

impl Served {
    pub fn start(at: &Terminal, arguments: &str) -> Self {
        Self::try_start(at, arguments).unwrap_or_else(|why| panic!("serve {arguments}: {why}"))
    }

    /// Asserts that the node does not start, and says all of these texts.
    pub fn refused(at: &Terminal, arguments: &str, says: &[&str]) {
        let Err(why) = Self::try_start(at, arguments) else {
            panic!("serve {arguments}: the node has started");
        };
        for words in says {
            assert!(
                why.contains(words),
                "serve {arguments}: {words:?} is not in:\n{why}"
            );
        }
    }

    /// The error has the standard error of a node that has refused to start.
    pub fn try_start(at: &Terminal, arguments: &str) -> Result<Self, String> {
        Self::spawn(at, arguments, |lines| {
            let greeting = lines
                .take_while(|line| !line.starts_with("Ctrl-C") && !line.contains("docker exec"));
            greeting.map(|line| line + "\n").collect()
        })
    }

    /// With `--temporary`, the greeting is only the address.
    pub fn start_temporary(at: &Terminal, arguments: &str) -> Self {
        let started = Self::spawn(at, &format!("--temporary {arguments}"), |lines| {
            lines.next().unwrap_or_default()
        });
        started.unwrap_or_else(|why| panic!("serve {arguments}: {why}"))
    }

    fn spawn(
        at: &Terminal,
        arguments: &str,
        read_greeting: impl FnOnce(&mut dyn Iterator<Item = String>) -> String,
    ) -> Result<Self, String> {
        let log = NamedTempFile::new().expect("a temporary file");
        // The most common umask.
        let mut command = Command::new("sh");
        command.args([
            "-c",
            "umask 022 && exec \"$0\" serve \"$@\"",
            env!("CARGO_BIN_EXE_klamm"),
        ]);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("KLAMM_")) {
            command.env_remove(name);
        }
        let mut process = command
            .args(words(arguments))
            .env("HOME", at.dir())
            .envs(at.variables.clone())
            .env_remove("XDG_CONFIG_HOME")
            .current_dir(at.dir())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::create(&log).expect("it exists"))
            .spawn()
            .expect("the binary starts");
        let lines = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        let greeting = read_greeting(&mut lines.map(|line| line.expect("klamm prints UTF-8")));
        if !greeting.is_empty() {
            return Ok(Self {
                process,
                greeting,
                log,
            });
        }
        let status = process.wait().expect("it can be waited for");
        let said = fs::read_to_string(&log).expect("klamm prints UTF-8");
        assert!(matches!(status.code(), Some(1 | 2)), "{status}: {said}");
        Err(said)
    }

    /// Stops the node as a service manager does.
    pub fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).expect("it runs");
        assert!(self.process.wait().expect("it can be waited for").success());
    }

    /// Its standard error so far.
    pub fn said(&self) -> String {
        fs::read_to_string(&self.log).expect("klamm prints UTF-8")
    }

    /// The address in the greeting.
    pub fn address(&self) -> &str {
        let rest = self.greeting.split("listens on ").last();
        rest.and_then(|rest| rest.split(' ').next())
            .unwrap_or_else(|| panic!("it did not start: {}", self.greeting))
    }

    /// The commands in the greeting, without the name of the program and the pipe.
    pub fn commands(&self) -> Vec<&str> {
        let program = concat!(env!("CARGO_BIN_EXE_klamm"), " ");
        let commands = self.greeting.lines().filter(|line| line.starts_with("  "));
        commands
            .filter_map(|line| Some(line.split_once(program)?.1))
            .collect()
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
