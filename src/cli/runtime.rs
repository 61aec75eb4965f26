//! Runs a command that uses the network until it ends or is interrupted.
//!
//! Ctrl-C or SIGTERM ends every command: immediately if it has nothing to finish, otherwise within
//! [`FAREWELL`]. A second signal ends it immediately.
//!
//! Invariant: each signal ends one wait for it, also if the command begins to wait later.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Once};
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::error::{CliError, Result};
use super::output::report;
use futures_util::{StreamExt, stream};

/// Threads for connections. The main thread runs the command, and a slow reader of its output may
/// block it.
const THREADS: usize = 2;

/// Time for an interrupted command to finish its work, for example a commit.
pub const FAREWELL: Duration = Duration::from_secs(5);

/// Time for a command to print its last messages after [`FAREWELL`] or the second Ctrl-C.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// Programs such as `sudo` may forward a signal that the terminal has already sent.
const SAME: Duration = Duration::from_millis(50);

/// Runs a command until it ends.
pub fn run<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    run_to_the_end(unless_interrupted(command))
}

/// The same for commands that finish their work when they are interrupted.
pub fn run_to_the_end<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    listen();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(THREADS)
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| CliError::failed(format!("cannot start: {error}")))?;
    runtime.spawn(end_after_interrupt());
    let result = runtime.block_on(command);
    // A blocked read of standard input must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Drops the command when it is interrupted.
pub async fn unless_interrupted<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        result = command => result,
        () = interrupted() => Err(CliError::Interrupted),
    }
}

/// Ends the process if the command does not. It may be blocked in a write to a reader that does not
/// read.
async fn end_after_interrupt() {
    SIGNALS.reached(1).await;
    let _ = timeout(FAREWELL, SIGNALS.reached(2)).await;
    sleep(LAST_WORDS).await;
    report(&CliError::Interrupted);
    std::process::exit(CliError::INTERRUPTED.into());
}

/// Waits for Ctrl-C or SIGTERM. Returns at once if a signal has arrived since the last wait.
pub async fn interrupted() {
    listen();
    SIGNALS.next().await;
}

static SIGNALS: LazyLock<Signals> = LazyLock::new(Signals::default);

/// Counts the signals of this process from the first call on. Until then, a signal ends the process.
fn listen() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        // On a thread of its own, because the command may block all others.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let Ok(runtime) = runtime else { return };
        let arriving = {
            let _context = runtime.enter();
            signal(SignalKind::interrupt()).and_then(|i| Ok((i, signal(SignalKind::terminate())?)))
        };
        if let Ok((interrupt, terminate)) = arriving {
            std::thread::spawn(move || runtime.block_on(count(interrupt, terminate)));
        }
    });
}

async fn count(mut interrupt: Signal, mut terminate: Signal) {
    let mut last: Option<Instant> = None;
    loop {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        if last.is_none_or(|last| last.elapsed() >= SAME) {
            SIGNALS.arrived.send_modify(|count| *count += 1);
        }
        last = Some(Instant::now());
    }
}

/// The signals that have arrived, and those that the command has waited for.
#[derive(Default)]
struct Signals {
    arrived: watch::Sender<u32>,
    awaited: AtomicU32,
}

impl Signals {
    /// Waits until the process has received `count` signals.
    async fn reached(&self, count: u32) {
        let mut arrived = self.arrived.subscribe();
        if arrived.wait_for(|arrived| *arrived >= count).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits for the next signal after those that earlier calls have returned for.
    async fn next(&self) {
        let next = self.awaited.load(Ordering::Relaxed) + 1;
        self.reached(next).await;
        self.awaited.fetch_max(next, Ordering::Relaxed);
    }
}

/// The results in their order. Many run at once, so that their requests share round trips.
pub async fn all<T>(each: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    const AT_ONCE: usize = 256;
    stream::iter(each).buffered(AT_ONCE).collect().await
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn signal_that_arrives_before_the_wait_counts_once() {
        let signals = Signals::default();
        assert_eq!(signals.next().now_or_never(), None);
        signals.arrived.send_modify(|count| *count += 1);
        assert_eq!(signals.next().now_or_never(), Some(()));
        assert_eq!(signals.next().now_or_never(), None, "the second one");
        signals.arrived.send_modify(|count| *count += 1);
        assert_eq!(signals.next().now_or_never(), Some(()));
        assert_eq!(signals.reached(2).now_or_never(), Some(()));
    }
}
