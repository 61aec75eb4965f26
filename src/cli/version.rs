//! `klamm version`.

use clap::Args;
use serde::Serialize;

use super::error::Result;
use super::output::Format;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm version
  klamm version --output json")]
pub struct VersionArgs {
    #[command(flatten)]
    format: Format,
}

#[derive(Serialize)]
struct Version {
    version: &'static str,
    /// The commit of the source, if it was known to the build.
    commit: Option<&'static str>,
    /// Whether the source had uncommitted changes.
    modified: bool,
    arch: &'static str,
    os: &'static str,
    /// Whether it was compiled with optimization. Only such a build is suitable for measurements.
    optimized: bool,
}

/// What the binary was built from. Only its own package can know that: a build script here would
/// recompile this crate after every edit.
#[derive(Clone, Copy, Default)]
pub struct Source {
    /// `None` if the build did not know the commit.
    pub commit: Option<&'static str>,
    pub is_modified: bool,
}

pub fn run(args: VersionArgs, source: Source) -> Result {
    let version = Version {
        version: env!("CARGO_PKG_VERSION"),
        commit: source.commit,
        modified: source.is_modified,
        arch: std::env::consts::ARCH,
        os: std::env::consts::OS,
        optimized: !cfg!(debug_assertions),
    };
    args.format.print(&version, || {
        let Version {
            version,
            commit,
            modified,
            arch,
            os,
            optimized,
        } = &version;
        let mut about = format!("{arch} {os}");
        if let Some(commit) = commit {
            about += &format!(", commit {}", &commit[..commit.len().min(12)]);
        }
        if *modified {
            about += " with changes";
        }
        if !optimized {
            about += ", without optimization";
        }
        format!("klamm {version} ({about})\n")
    })
}
