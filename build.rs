//! Names the commit that klamm is built from, links a debug build for quick starts, and ends builds
//! for other systems than Linux and macOS early.

use std::path::Path;
use std::process::Command;

/// `git archive`, and with it GitHub's source archives, write the commit here (`.gitattributes`).
const OF_ARCHIVE: &str = "$Format:%H$";

/// What the binary is made of. A commit alone changes none of it and rebuilds nothing.
const SOURCES: [&str; 4] = ["Cargo.toml", "Cargo.lock", "build.rs", "src"];

fn main() {
    for path in SOURCES {
        println!("cargo::rerun-if-changed={path}");
    }
    let system = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if system != "linux" && system != "macos" {
        println!(
            "cargo::error=klamm builds for Linux and macOS only; on other systems, run it in a container or a virtual machine"
        );
        return;
    }
    // The tests start a debug build thousands of times, and each start would relocate half a million addresses.
    let is_static =
        std::env::var("CARGO_CFG_TARGET_FEATURE").is_ok_and(|it| it.contains("crt-static"));
    if system == "linux"
        && !is_static
        && std::env::var("PROFILE").is_ok_and(|profile| profile == "debug")
    {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    let (commit, modified) = match archived().or_else(packaged) {
        Some(commit) => (commit, false),
        None => checked_out().unwrap_or_default(),
    };
    // Not KLAMM_…: `cargo run` passes these variables on, and the broker reads KLAMM_… as
    // configuration.
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=BUILD_MODIFIED={modified}");
}

fn archived() -> Option<String> {
    (!OF_ARCHIVE.starts_with('$')).then(|| OF_ARCHIVE.to_owned())
}

/// The commit that `cargo package` has written down.
fn packaged() -> Option<String> {
    let info = std::fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, after) = info.split_once("\"sha1\": \"")?;
    Some(after.split('"').next()?.to_owned())
}

/// The commit of the repository, and whether the sources differ from it.
fn checked_out() -> Option<(String, bool)> {
    // Without this, sources unpacked into another repository would be given its commit.
    if !Path::new(".git").exists() {
        return None;
    }
    let commit = git(&["rev-parse", "HEAD"])?;
    let status = ["status", "--porcelain", "--untracked-files=no", "--"];
    let changes = git(&[&status[..], &SOURCES].concat())?;
    Some((commit, !changes.is_empty()))
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .arg("--no-optional-locks")
        .args(arguments)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
