//! The password of a new user: chosen by the user of the command, or random.

use std::path::PathBuf;

use clap::Args;

use crate::connect::password::{ask, from_file, random};
use crate::error::{CliError, Result};
use crate::files;

#[derive(Args)]
pub struct NewPassword {
    /// Ask for the password on the terminal [default: a random password, which is printed once]
    #[arg(long, conflicts_with = "new_password_file")]
    ask: bool,
    /// File with the password in its first line
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    new_password_file: Option<PathBuf>,
}

impl NewPassword {
    /// The password, and whether it must be printed because only klamm knows it.
    pub fn choose(&self, user: &str) -> Result<(String, bool)> {
        if let Some(path) = &self.new_password_file {
            return Ok((from_file(path)?, false));
        }
        if !self.ask {
            return Ok((random(), true));
        }
        let first = ask(&format!("New password of {user}: "))?;
        if first != ask("Again: ")? {
            return Err(CliError::failed(
                "the two passwords differ; nothing was changed",
            ));
        }
        Ok((first, false))
    }
}
