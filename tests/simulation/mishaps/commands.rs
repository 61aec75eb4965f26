//! Child processes. The test binary starts itself to run one test, which does the child's work.

use std::ffi::OsString;
use std::process::{Child, Command, ExitCode, Output, Stdio};

const COMMAND_LINE: &str = "MISHAPS_COMMAND_LINE";

/// A command that runs one ignored test below `mishaps`.
pub fn test_process(test: &str) -> Command {
    // The path of the binary may name a newer build by now.
    let mut command = Command::new("/proc/self/exe");
    command.args(["--exact", "--ignored", "--nocapture", "--quiet"]);
    command.arg(format!("mishaps::{test}")).stdin(Stdio::null());
    command
}

pub fn text_of(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

fn klamm_process(line: &str) -> Command {
    let mut command = test_process("commands::child_runs_a_command");
    command.env(COMMAND_LINE, line);
    command
}

/// Runs a command line of `klamm`, and returns what it prints.
pub async fn klamm(line: String) -> String {
    succeeds(line).await.unwrap_or_else(|text| text)
}

/// The same, but the text is an error if the command fails.
pub async fn succeeds(line: String) -> Result<String, String> {
    let run = move || klamm_process(&line).output();
    let output = tokio::task::spawn_blocking(run).await.expect("no panic");
    let output = output.expect("the test binary starts");
    let text = text_of(&output).replace("running 1 test", "");
    match output.status.success() {
        true => Ok(text.trim().to_owned()),
        false => Err(text.trim().to_owned()),
    }
}

/// A command that is killed when this is dropped. What it prints goes to the log of the run.
pub struct Running(Child);

pub fn begin(line: &str) -> Running {
    Running(klamm_process(line).spawn().expect("the test binary starts"))
}

impl Running {
    pub fn has_ended(&mut self) -> bool {
        self.0.try_wait().expect("it is a child").is_some()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "the child process of `klamm`"]
fn child_runs_a_command() {
    if let Ok(line) = std::env::var(COMMAND_LINE) {
        let words = line.split(' ').map(OsString::from).collect();
        let code = klamm_cli::run(words, Default::default());
        std::process::exit((code != ExitCode::SUCCESS).into());
    }
}
