//! Reads files named on the command line as Windows, spreadsheets and editors save them: UTF-8 with
//! or without a byte-order mark, UTF-16, and ISO 8859-1 if the format allows it.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use encoding_rs::{UTF_8, mem};

use super::error::{CliError, Result};
use klamm_base::home;
use klamm_client::input::encoding::encoding_of;

/// A wrong path may lead to a device or a log. The offsets of 500,000 partitions fit.
const FILE_MAX: u64 = 64 << 20;

/// Parses the path of an option. Shells do not expand the `~` of `--option=~/file`.
pub fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match path.to_str() {
        Some(text) => home::expand(text, std::env::var("HOME").ok().as_deref()).map(PathBuf::from),
        None => Ok(path),
    })
}

/// Reads a text file.
pub fn read_text(path: &Path) -> Result<String> {
    read(path, text_of)
}

/// Reads a text file of at most `limit` bytes, or the standard input for `-`. Returns a name for messages,
/// and the text.
pub fn read_input(path: &Path, limit: u64) -> Result<(String, String)> {
    let (name, input): (String, Box<dyn Read>) = match path == Path::new("-") {
        true => ("the standard input".into(), Box::new(io::stdin())),
        false => {
            let file = File::open(path).map_err(CliError::file("read", path))?;
            (path.display().to_string(), Box::new(file))
        }
    };
    let bytes = read_at_most(input, &name, limit)?;
    let text = text_of(&bytes).map_err(|why| CliError::Usage(format!("{name}: {why}")))?;
    Ok((name, text))
}

fn read_at_most(input: impl Read, name: &str, limit: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = input.take(limit + 1).read_to_end(&mut bytes);
    if read.map_err(CliError::file("read", name))? as u64 > limit {
        let mebibytes = limit >> 20;
        return Err(CliError::Usage(format!(
            "{name}: this is larger than {mebibytes} MiB"
        )));
    }
    Ok(bytes)
}

/// Reads a Java properties file, which may be in ISO 8859-1.
pub fn read_properties(path: &Path) -> Result<String> {
    read(path, |bytes| {
        text_of(bytes).or_else(|why| match encoding_of(bytes) {
            None if !bytes.contains(&0) => Ok(mem::decode_latin1(bytes).into_owned()),
            _ => Err(why),
        })
    })
}

fn read(path: &Path, decode: impl FnOnce(&[u8]) -> Result<String, String>) -> Result<String> {
    let file = File::open(path).map_err(CliError::file("read", path))?;
    let bytes = read_at_most(file, &path.display().to_string(), FILE_MAX)?;
    decode(&bytes).map_err(|why| CliError::Usage(format!("{}: {why}", path.display())))
}

fn text_of(bytes: &[u8]) -> Result<String, String> {
    let (encoding, mark) = encoding_of(bytes).unwrap_or((UTF_8, 0));
    let text = encoding
        .decode_without_bom_handling_and_without_replacement(&bytes[mark..])
        .filter(|text| !text.contains('\0'));
    match (text, std::str::from_utf8(bytes)) {
        (Some(text), _) => Ok(text.into_owned()),
        (None, Err(error)) if encoding == UTF_8 => {
            let before = &bytes[..error.valid_up_to()];
            Err(format!(
                "line {} is not UTF-8; save the file as UTF-8",
                before.split(|b| *b == b'\n').count()
            ))
        }
        _ => Err("this is not a text file in UTF-8 or UTF-16".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_client::input::encoding::decoded;

    /// A text in the form that Windows programs save.
    fn saved(text: &str) -> Vec<(&'static str, Vec<u8>)> {
        let utf16 = |bytes: fn(u16) -> [u8; 2], mark: bool| {
            let mark = mark.then_some(0xfeff);
            mark.into_iter()
                .chain(text.encode_utf16())
                .flat_map(bytes)
                .collect::<Vec<u8>>()
        };
        vec![
            ("UTF-8", text.into()),
            ("UTF-8 with a mark", format!("\u{feff}{text}").into()),
            ("UTF-16LE with a mark", utf16(u16::to_le_bytes, true)),
            ("UTF-16BE with a mark", utf16(u16::to_be_bytes, true)),
            ("UTF-16LE", utf16(u16::to_le_bytes, false)),
            ("UTF-16BE", utf16(u16::to_be_bytes, false)),
        ]
    }

    #[test]
    fn texts_are_the_same_in_every_encoding() {
        let text = "key=größe 😀\r\n";
        for (encoding, bytes) in saved(text) {
            assert_eq!(text_of(&bytes).as_deref(), Ok(text), "{encoding}");
            let mut read = String::new();
            decoded(&bytes[..], 16)
                .and_then(|mut input| input.read_to_string(&mut read))
                .expect(encoding);
            assert_eq!(read, text, "{encoding}");
        }
        assert_eq!(text_of(b"").as_deref(), Ok(""));
    }

    #[test]
    fn endless_file_is_rejected() {
        let error = read_text(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.to_string(), "/dev/zero: this is larger than 64 MiB");
    }

    #[test]
    fn invalid_text_is_rejected_with_its_line() {
        assert_eq!(
            text_of(b"a\nb\ngr\xf6\xdfe\n").unwrap_err(),
            "line 3 is not UTF-8; save the file as UTF-8"
        );
        for bytes in [&b"a\0b"[..], b"\xff\xfe\0\0a\0\0\0", b"\xff\xfe\x00\xd8"] {
            assert!(text_of(bytes).unwrap_err().contains("not a text file"));
        }
    }
}
