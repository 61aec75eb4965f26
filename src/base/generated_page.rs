//! Compares generated pages with their committed files. For tests.

use std::path::Path;

/// Compares the file at `path`, relative to the top of the repository, with `expected`. If
/// `KLAMM_REGENERATE` is set, writes the file instead.
///
/// # Panics
///
/// If they differ; names the first different line and the `test` that regenerates the file.
pub fn up_to_date(path: &str, expected: &str, test: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path);
    if std::env::var_os("KLAMM_REGENERATE").is_some() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, expected).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let differing = found
        .lines()
        .zip(expected.lines())
        .position(|(found, expected)| found != expected);
    let line = differing.unwrap_or(found.lines().count().min(expected.lines().count())) + 1;
    assert!(
        found == expected,
        "{}:{line} is out of date: KLAMM_REGENERATE=1 cargo test {test}",
        path.display()
    );
}
