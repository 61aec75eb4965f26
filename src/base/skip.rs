//! Tests that need something that not every machine has.

use std::io::{self, Write};

/// Reports that a test cannot run here.
///
/// # Panics
/// In CI, where every test must run.
pub fn skip(why: &str) {
    assert!(
        std::env::var_os("CI").is_none(),
        "this test must run in CI, but {why}"
    );
    let test = std::thread::current();
    // Not `eprintln`, whose output is hidden for tests that pass.
    let _ = writeln!(
        io::stderr(),
        "skipped {}: {why}",
        test.name().unwrap_or("a test")
    );
}
