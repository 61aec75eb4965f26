//! Backslash escapes in formats and separators, as kcat understands them. Pure.

use bytes::Bytes;

/// The byte that follows a backslash.
pub fn escaped(chars: &mut std::str::Chars<'_>) -> Result<u8, String> {
    match chars.next() {
        Some('n') => Ok(b'\n'),
        Some('t') => Ok(b'\t'),
        Some('r') => Ok(b'\r'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = chars.by_ref().take(2).collect();
            let byte = u8::from_str_radix(&digits, 16).ok();
            byte.filter(|_| !digits.starts_with('+'))
                .ok_or_else(|| format!("\\x{digits} is not \\x and two hexadecimal digits"))
        }
        other => Err(format!(
            "\\{} is unknown; use \\n \\t \\r \\0 \\\\ or \\xHH",
            other.map(String::from).unwrap_or_default()
        )),
    }
}

/// Parses an option that takes a separator. A backslash that begins no escape stands for itself.
pub fn separator(text: &str) -> Result<Bytes, String> {
    let (mut bytes, mut chars) = (Vec::new(), text.chars());
    while let Some(c) = chars.next() {
        let mut after = chars.clone();
        match (c == '\\').then(|| escaped(&mut after)) {
            Some(Ok(byte)) => {
                bytes.push(byte);
                chars = after;
            }
            _ => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    match bytes.is_empty() {
        true => Err("a separator cannot be empty".into()),
        false => Ok(bytes.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_understand_escapes_and_keep_other_backslashes() {
        for (text, expected) in [
            (r"\t", &b"\t"[..]),
            (r"\r\n\0", b"\r\n\0"),
            (r"a\x1fb\xff", b"a\x1fb\xff"),
            (r"\\t", br"\t"),
            (r"\", br"\"),
            (r"\|\xy", br"\|\xy"),
            ("→", "→".as_bytes()),
        ] {
            assert_eq!(separator(text).unwrap(), expected, "{text}");
        }
        assert!(separator("").is_err());
    }
}
