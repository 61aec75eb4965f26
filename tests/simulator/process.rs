//! What a test can do to a simulated process.

use std::time::Duration;

use crate::kernel::threads::{Process, Queue};
use crate::turns::{is_simulated, wait, with_kernel};

/// Threads that never wait must not prevent a kill.
const LONGEST_SETTLING: Duration = Duration::from_millis(50);

impl Process {
    /// Creates a process without a thread.
    pub fn new(name: String) -> Self {
        with_kernel(|kernel| kernel.threads.add_process(name))
    }

    /// The process ends when `main` returns.
    pub fn start(self, main: impl FnOnce() + Send + 'static) {
        with_kernel(|kernel| kernel.threads.put_next_thread_into(self));
        std::thread::spawn(move || {
            main();
            self.kill();
        });
    }

    /// Its threads never run again, and its sockets are closed. No destructor runs.
    pub fn kill(self) {
        settle();
        with_kernel(|kernel| kernel.kill(self));
    }

    /// The sockets of a paused process still accept connections and bytes.
    pub fn set_paused(self, is_paused: bool) {
        settle();
        with_kernel(|kernel| kernel.threads.set_paused(self, is_paused));
    }

    pub fn set_wall_clock_error(self, error_ms: i64) {
        with_kernel(|kernel| kernel.threads.process(self).wall_clock_error_ms = error_ms);
    }

    /// From now on, its standard output and error are kept for [`Self::output`].
    pub fn capture_output(self) {
        with_kernel(|kernel| kernel.threads.process(self).output = Some(Vec::new()));
    }

    pub fn output(self) -> String {
        let bytes = with_kernel(|kernel| kernel.threads.process(self).output.clone());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }

    /// Empty for the first process, and outside of a simulation.
    pub fn current_name() -> String {
        if !is_simulated() {
            return String::new();
        }
        with_kernel(|kernel| kernel.threads.own_process().name.clone())
    }
}

/// Returns when all other threads wait. One that has only lost its turn may hold a lock that processes share.
fn settle() {
    wait(Queue::Idle, Some(LONGEST_SETTLING));
}
