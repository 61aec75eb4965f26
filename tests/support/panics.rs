//! Notices panics on the threads of a node in this process. The node would survive most of them.

use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// The thread and the message of each panic in this process.
static PANICS: Mutex<Vec<(String, String)>> = Mutex::new(Vec::new());

/// Fails the test when it is dropped after a panic.
pub struct PanicWatch {
    /// For the threads of the node's runtime.
    pub thread_name: String,
    earlier: usize,
}

impl PanicWatch {
    pub fn start() -> Self {
        static HOOK: Once = Once::new();
        static NODES: AtomicUsize = AtomicUsize::new(0);
        HOOK.call_once(|| {
            let print = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                let thread = std::thread::current().name().unwrap_or_default().to_owned();
                PANICS.lock().push((thread, panic.to_string()));
                print(panic);
            }));
        });
        Self {
            thread_name: format!("test-node-{}", NODES.fetch_add(1, Ordering::Relaxed)),
            earlier: PANICS.lock().len(),
        }
    }
}

impl Drop for PanicWatch {
    fn drop(&mut self) {
        // The other threads have the same names in all nodes, so their panics fail all running tests.
        let names = [&*self.thread_name, "controller", "bucket"];
        let mut panics = PANICS.lock()[self.earlier..].to_vec();
        panics
            .retain(|(thread, _)| names.contains(&&**thread) || thread.starts_with("log-cleaner-"));
        assert!(
            panics.is_empty() || std::thread::panicking(),
            "the node panicked: {panics:?}"
        );
    }
}
