//! Sections of PEM texts. Keys in `ssl.keystore.key` and similar values often have no line ends, so
//! the parsers of other crates reject them. Pure.

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, mem};

use klamm_base::base64;

/// A section: its label, for example `CERTIFICATE`, and its contents.
#[derive(Debug, PartialEq, Eq)]
pub struct Section<'a> {
    pub label: &'a str,
    /// The header `DEK-Info` of a key in OpenSSL's traditional encrypted form.
    pub cipher: Option<String>,
    pub der: Vec<u8>,
}

pub const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// The text of a file. Sections are ASCII, but the text between them can be in any encoding.
pub fn text_of(bytes: &[u8]) -> String {
    let encoding = match (Encoding::for_bom(bytes), bytes) {
        (Some((encoding, _)), _) => encoding,
        (None, [1..=0x7f, 0, ..]) => UTF_16LE,
        (None, [0, 1..=0x7f, ..]) => UTF_16BE,
        (None, _) => return mem::decode_latin1(bytes).into_owned(),
    };
    encoding.decode(bytes).0.into_owned()
}

/// All sections of a text. Anything between them is ignored.
pub fn sections(text: &str) -> Result<Vec<Section<'_>>, String> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find(BEGIN) {
        rest = &rest[at + BEGIN.len()..];
        let incomplete = || "a PEM section is incomplete".to_owned();
        let (label, body) = rest.split_once(DASHES).ok_or_else(incomplete)?;
        let (body, after) = body
            .split_once(&format!("-----END {label}{DASHES}"))
            .ok_or_else(incomplete)?;
        // Environment variables often have `\n` as two characters.
        let body = body.replace(r"\n", " ").replace(r"\r", " ");
        let encrypted = body.split_once("DEK-Info:");
        let mut words = encrypted
            .map_or(&*body, |(_, rest)| rest)
            .split_whitespace();
        let cipher = encrypted.and_then(|_| words.next()).map(str::to_owned);
        let der = base64::decode(&words.collect::<String>());
        let der = der.ok_or_else(|| format!("the {label} is damaged"))?;
        found.push(Section { label, cipher, der });
        rest = after;
    }
    Ok(found)
}

pub fn encode(label: &str, der: &[u8]) -> String {
    let (cipher, der) = (None, der.to_vec());
    Section { label, cipher, der }.text()
}

impl Section<'_> {
    /// The section in the strict form that other libraries read.
    pub fn text(&self) -> String {
        let mut text = format!("{BEGIN}{}{DASHES}\n", self.label);
        if let Some(cipher) = &self.cipher {
            text += &format!("Proc-Type: 4,ENCRYPTED\nDEK-Info: {cipher}\n\n");
        }
        for line in self.der.chunks(48) {
            text += &(base64::encode(line) + "\n");
        }
        text + &format!("-----END {}{DASHES}\n", self.label)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_are_found_with_and_without_line_ends() {
        let of = |label, der: &[u8]| Section {
            label,
            cipher: None,
            der: der.to_vec(),
        };
        for text in [
            "subject=CN = a\r\n-----BEGIN CERTIFICATE-----\r\nAQ\r\nID\r\n-----END CERTIFICATE-----\r\n-----BEGIN PRIVATE KEY-----\nBA==\n-----END PRIVATE KEY-----",
            r"-----BEGIN CERTIFICATE-----\r\nAQID\n-----END CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----\nBA==\n-----END PRIVATE KEY-----",
            "-----BEGIN CERTIFICATE----- AQID -----END CERTIFICATE----------BEGIN PRIVATE KEY-----BA==-----END PRIVATE KEY-----",
        ] {
            let found = sections(text).unwrap();
            assert_eq!(
                found,
                [of("CERTIFICATE", &[1, 2, 3]), of("PRIVATE KEY", &[4])]
            );
        }
        assert_eq!(sections("no certificate"), Ok(vec![]));
    }

    #[test]
    fn unusable_sections_are_rejected() {
        for (text, why) in [
            ("-----BEGIN CERTIFICATE", "incomplete"),
            ("-----BEGIN CERTIFICATE-----\nAQID", "incomplete"),
            (
                "-----BEGIN CERTIFICATE-----\nA?\n-----END CERTIFICATE-----",
                "damaged",
            ),
        ] {
            let error = sections(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
