//! What the tests of several crates share exists only with assertions. These crates depend on this
//! one, so that a build without assertions ends with one error instead of hundreds.

#[cfg(not(debug_assertions))]
compile_error!("the tests need assertions: use `cargo test --profile simulation`, not `--release`");
