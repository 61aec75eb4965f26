//! Quotas of a broker process: what clients notice, and the commands that set them.

mod bytes;
mod command;
mod connections;
mod mutations;
mod requests;

use std::process::Command;

use crate::support::process::BrokerProcess;

/// A broker that measures over two seconds, so that clients can use the quota of one second at once.
fn broker() -> BrokerProcess {
    BrokerProcess::start(&["quota.window.num=2", "controller.quota.window.num=2"])
}

/// Runs `klamm quota` and returns its output.
fn quota(broker: &BrokerProcess, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(["quota", "--bootstrap-server", &broker.bootstrap()])
        .args(arguments)
        .output()
        .expect("the binary starts");
    let text = |bytes| String::from_utf8(bytes).expect("the output is text");
    match output.status.success() {
        true => Ok(text(output.stdout)),
        false => Err(text(output.stderr)),
    }
}
