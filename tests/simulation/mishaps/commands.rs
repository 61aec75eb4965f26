//! Child processes. The test binary starts itself to run one test, which does the child's work.

use std::ffi::OsString;
use std::process::{Command, Output, Stdio};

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

/// Runs a command line of `klamm`, and returns what it prints.
pub async fn klamm(line: String) -> String {
    let mut command = test_process("commands::child_runs_a_command");
    let run = move || command.env(COMMAND_LINE, line).output();
    let output = tokio::task::spawn_blocking(run).await.expect("no panic");
    let text = text_of(&output.expect("the test binary starts"));
    text.replace("running 1 test", "").trim().to_owned()
}

#[test]
#[ignore = "the child process of `klamm`"]
fn child_runs_a_command() {
    if let Ok(line) = std::env::var(COMMAND_LINE) {
        klamm_cli::run(
            line.split(' ').map(OsString::from).collect(),
            Default::default(),
        );
        std::process::exit(0);
    }
}
