//! Topics that a running benchmark has created. They are deleted if it is interrupted.
//!
//! Invariant: a topic is listed here from before its creation until it is taken out for deletion.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::error::CliError;
use crate::output;
use crate::runtime::{FAREWELL, interrupted};
use klamm_base::ErrorCode;
use klamm_client::load::admin::Admin;
use klamm_client::load::error::{BenchError, Result};
use klamm_client::topics::DeleteError;

/// Address of the broker, and name of the topic.
static MADE: Mutex<BTreeSet<(String, String)>> = Mutex::new(BTreeSet::new());

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Call this before creating a topic.
pub fn will_be(address: &str, name: &str) {
    MADE.lock().insert((address.to_owned(), name.to_owned()));
}

/// Deletes a topic, unless it is already being deleted.
pub fn delete(address: &str, name: &str) -> Result<()> {
    if !MADE.lock().remove(&(address.to_owned(), name.to_owned())) {
        return Ok(());
    }
    // A new connection: brokers close idle ones, and this one may have been idle for the whole
    // measurement.
    Admin::connect(address)?.delete_topic(name)
}

/// Deletes all listed topics, and prints which ones could not be deleted.
fn delete_all() {
    while let Some((address, name)) = { MADE.lock().pop_first() } {
        match Admin::connect(&address).and_then(|admin| admin.delete_topic(&name)) {
            Ok(()) => {}
            Err(BenchError::Delete(DeleteError::Client(error)))
                if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => output::note(format!("cannot delete topic {name} on {address}: {error}")),
        }
    }
}

/// Runs a benchmark. On Ctrl-C, its topics are deleted before the process ends, if the broker
/// responds soon. A second Ctrl-C ends the process immediately.
pub fn with_interrupts(benchmark: impl FnOnce() -> Result<()>) -> Result<()> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    else {
        return benchmark();
    };
    std::thread::spawn(move || {
        runtime.block_on(async {
            interrupted().await;
            INTERRUPTED.store(true, Ordering::Release);
            let deleted = tokio::task::spawn_blocking(delete_all);
            tokio::select! {
                _ = deleted => {}
                () = interrupted() => {}
                () = tokio::time::sleep(FAREWELL) => {}
            }
        });
        output::report(&CliError::Interrupted);
        std::process::exit(130);
    });
    let outcome = benchmark();
    // Without its topic the benchmark fails. That error would hide the interruption.
    while INTERRUPTED.load(Ordering::Acquire) {
        std::thread::park();
    }
    delete_all();
    outcome
}
