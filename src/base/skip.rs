//! Tests that need something that not every machine has, or more time than `cargo test` should take.

use std::io::{self, Write};

/// Reports that a test cannot run here.
///
/// # Panics
/// In CI, where every test must run.
pub fn skip(why: &str) {
    assert!(!is_ci(), "this test must run in CI, but {why}");
    let test = std::thread::current();
    // Not `eprintln`, whose output is hidden for tests that pass.
    let _ = writeln!(
        io::stderr(),
        "skipped {}: {why}",
        test.name().unwrap_or("a test")
    );
}

/// How often a test repeats its check: `in_ci` times in CI, and a fifth of that elsewhere.
#[cfg(debug_assertions)]
pub fn repetitions(in_ci: u32) -> u32 {
    if is_ci() { in_ci } else { in_ci.div_ceil(5) }
}

fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}
