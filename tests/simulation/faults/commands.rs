//! Commands of `klamm`, each in a simulated process.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing::debug;

use klamm_simulator::Process;

const LONGEST_COMMAND: Duration = Duration::from_secs(600);

/// Runs a command line of `klamm`, and returns what it prints.
pub async fn klamm(line: String) -> String {
    succeeds(line).await.unwrap_or_else(|text| text)
}

/// The same, but the text is an error if the command fails.
pub async fn succeeds(line: String) -> Result<String, String> {
    let mut command = begin(&line);
    let ended = timeout(LONGEST_COMMAND, &mut command.ended).await;
    let text = command.process.output().trim().to_owned();
    let ended = ended.unwrap_or_else(|_| panic!("`{line}` hangs: {text}"));
    let code = ended.expect("a panic ends the run");
    if code == ExitCode::SUCCESS {
        Ok(text)
    } else {
        Err(text)
    }
}

/// A command that is killed when this is dropped.
pub struct Running {
    line: String,
    process: Process,
    ended: oneshot::Receiver<ExitCode>,
}

pub fn begin(line: &str) -> Running {
    let words = line.split(' ').map(OsString::from).collect();
    let (report, ended) = oneshot::channel();
    let process = Process::new("command".into());
    process.capture_output();
    process.start(move || {
        let _ = report.send(klamm_cli::run(words, Default::default()));
    });
    Running {
        line: line.to_owned(),
        process,
        ended,
    }
}

impl Running {
    pub fn has_ended(&self) -> bool {
        !self.ended.is_empty()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.process.kill();
        debug!("{}:\n{}", self.line, self.process.output());
    }
}
