//! Passwords from files, the terminal or chance.

use std::io::{self, IsTerminal};
use std::path::Path;

use uuid::Uuid;

use crate::error::{CliError, Result};
use crate::files;

/// Letters and digits without those that look alike. 32 of them, so that each is worth 5 bits.
const ALPHABET: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
const LENGTH: usize = 24;

/// The first line of a file. A text editor may have added a line end.
pub fn from_file(path: &Path) -> Result<String> {
    let text = files::read_text(path)?;
    let line = text.lines().next().unwrap_or_default();
    match line.is_empty() {
        true => Err(CliError::Usage(format!(
            "{} has no password in its first line",
            path.display()
        ))),
        false => Ok(line.to_owned()),
    }
}

/// Asks on the terminal, without showing the answer.
pub fn ask(question: &str) -> Result<String> {
    // Scripts must not wait for an answer, even if they were started in a terminal.
    if !io::stderr().is_terminal() {
        return Err(CliError::Usage(
            "there is no terminal to ask for a password".into(),
        ));
    }
    let answer = rpassword::prompt_password(question)
        .map_err(|error| CliError::Usage(format!("cannot ask for a password: {error}")))?;
    match answer.is_empty() {
        true => Err(CliError::Usage("the password is empty".into())),
        false => Ok(answer),
    }
}

/// A random password.
pub fn random() -> String {
    let chance = [Uuid::new_v4(), Uuid::new_v4()];
    // Two bytes of such an id have fixed bits.
    let bytes = chance
        .iter()
        .flat_map(|id| id.as_bytes().iter().enumerate());
    readable(
        bytes
            .filter(|(at, _)| ![6, 8].contains(at))
            .map(|(_, byte)| *byte),
    )
}

/// A password with 120 bits of these bytes, of which there must be at least 24.
pub fn readable(bytes: impl Iterator<Item = u8>) -> String {
    let letters = bytes.map(|byte| char::from(ALPHABET[usize::from(byte % 32)]));
    letters.take(LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_passwords_are_long_and_different() {
        let (one, other) = (random(), random());
        assert_eq!(one.len(), LENGTH);
        assert_ne!(one, other);
        assert!(one.chars().all(|c| c.is_ascii_alphanumeric()), "{one}");
    }

    #[test]
    fn password_is_the_first_line_of_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        for (content, password) in [
            ("secret", Some("secret")),
            ("secret\n", Some("secret")),
            ("\u{feff}secret \r\n", Some("secret ")),
            ("", None),
            ("\nsecret", None),
        ] {
            std::fs::write(&path, content).unwrap();
            assert_eq!(from_file(&path).ok().as_deref(), password, "{content:?}");
        }
    }
}
