//! `klamm config import`: the command around [`config_import`](crate::config_import).

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use crate::config_import::{Note, import};
use crate::error::{CliError, Result};
use crate::files::{self, read_properties};
use crate::output::{Format, note, print};
use klamm_base::config::unsupported::NOT_IMPORTED;
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "The TOML goes to standard output, or to --to FILE. Configs that were changed or left out are listed on standard error, and in comments at the end of the TOML. Passwords in supported configs are part of the TOML, and --to FILE then creates a file that only its owner can read. If klamm cannot apply a security restriction, the command fails, and a node refuses to start with the TOML until you have edited it.

Examples:
  klamm config import server.properties > klamm.toml
  klamm config import server.properties --to klamm.toml && klamm serve --config klamm.toml --check"
)]
pub struct Import {
    /// Kafka's server.properties
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File to write the TOML to; it must not exist
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    to: Option<PathBuf>,
}

#[derive(Serialize)]
struct Imported {
    toml: String,
    /// Keys that were changed or left out.
    notes: Vec<Note>,
}

impl Import {
    pub fn run(self, format: Format) -> Result {
        let imported = import(&read_properties(&self.file)?);
        if let Some(to) = &self.to {
            // The user's umask limits the mode further.
            let mode = if imported.has_secrets { 0o600 } else { 0o666 };
            let mut options = OpenOptions::new();
            let file = options.write(true).create_new(true).mode(mode).open(to);
            file.and_then(|mut file| file.write_all(imported.toml.as_bytes()))
                .map_err(|error| match error.kind() {
                    std::io::ErrorKind::AlreadyExists => CliError::failed_with_tip(
                        format!("{} already exists, and was not changed", to.display()),
                        "specify a new file with --to",
                    ),
                    _ => CliError::file("write", to)(error),
                })?;
        }
        let lost = imported.notes.iter().filter(|note| note.blocks_start);
        let lost: Vec<&str> = lost.map(|note| &*note.key).collect();
        let outcome = match lost.is_empty() {
            true => Ok(()),
            false => Err(CliError::failed_with_tip(
                format!(
                    "klamm would be less secure than Kafka without {}",
                    lost.join(", ")
                ),
                format!(
                    "a node does not start with the result until you have resolved the entries of its table [{NOT_IMPORTED}]"
                ),
            )),
        };
        if format.is_json() {
            let (toml, notes) = (imported.toml, imported.notes);
            format.print(&Imported { toml, notes }, String::new)?;
            return outcome;
        }
        if self.to.is_none() {
            print(&imported.toml)?;
        }
        for Note {
            key, value, what, ..
        } in &imported.notes
        {
            note(format!("{key} = {value}: {what}"));
        }
        let counted = match imported.notes.len() {
            0 => "All configs were converted unchanged.".to_owned(),
            n => format!(
                "Changed or left out, see above: {}.",
                plural(n as i64, "value")
            ),
        };
        if imported.has_secrets {
            note("The result contains passwords. Only its owner should be able to read it.");
        }
        note(match &self.to {
            Some(to) => format!("{counted} Wrote {}.", to.display()),
            None => counted,
        });
        outcome
    }
}
