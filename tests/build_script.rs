//! The commit that the build script records, and its output on other operating systems.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

use crate::support::skip::skip;

const SOURCE: &str = env!("CARGO_MANIFEST_DIR");

fn run(command: &mut Command) -> Output {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
    output
}

/// Compiles a build script and runs it in its directory. Returns its output for cargo.
fn build(directory: &Path, system: &str) -> String {
    let work = TempDir::new().expect("a temporary directory");
    let script: PathBuf = work.path().join("script");
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    run(Command::new(compiler)
        .args(["--edition", "2024", "-o"])
        .args([&script, &directory.join("build.rs")]));
    let script = run(Command::new(&script)
        .current_dir(directory)
        .env("CARGO_CFG_TARGET_OS", system));
    String::from_utf8(script.stdout).expect("cargo reads text")
}

#[test]
fn other_systems_are_refused_in_one_sentence() {
    let told = build(Path::new(SOURCE), "windows");
    let errors: Vec<&str> = told.lines().filter(|line| line.contains("error")).collect();
    assert_eq!(errors.len(), 1, "{told}");
    assert!(errors[0].starts_with("cargo::error=klamm builds for Linux and macOS only"));
    assert!(!told.contains("BUILD_COMMIT"));
}

#[test]
fn the_commit_is_known_in_a_repository_and_in_a_source_archive() {
    if !Path::new(SOURCE).join(".git").exists() {
        return skip("the sources are no git repository");
    }
    let git = || {
        let mut git = Command::new("git");
        git.args(["-C", SOURCE]);
        git
    };
    let head = run(git().args(["rev-parse", "HEAD"])).stdout;
    let head = String::from_utf8(head).expect("a hash");
    let told = format!("cargo::rustc-env=BUILD_COMMIT={head}");
    assert!(build(Path::new(SOURCE), "linux").contains(&told));

    let unpacked = TempDir::new().expect("a temporary directory");
    let archive = unpacked.path().join("archive.tar");
    run(git()
        .args(["archive", "--output"])
        .arg(&archive)
        .args(["HEAD", "build.rs"]));
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .current_dir(unpacked.path()));
    let of_archive = build(unpacked.path(), "linux");
    assert!(of_archive.contains(&told), "{of_archive}");
}
