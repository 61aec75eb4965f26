//! Bytes as hexadecimal digits. Pure.

pub fn encode(bytes: &[u8]) -> String {
    digits(bytes).map(char::from).collect()
}

pub fn digits(bytes: &[u8]) -> impl Iterator<Item = u8> {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    halves.map(|half| b"0123456789abcdef"[half as usize])
}

/// White space is ignored.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let mut digits = text.chars().filter(|it| !it.is_whitespace());
    let mut bytes = Vec::new();
    while let Some(high) = digits.next() {
        bytes.push((high.to_digit(16)? << 4 | digits.next()?.to_digit(16)?) as u8);
    }
    Some(bytes)
}

/// `None` for bytes that are shown as digits.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_binary = |byte: &u8| *byte < b' ' && !b"\t\n\r\x1b".contains(byte);
    let text = str::from_utf8(bytes).ok();
    text.filter(|_| !bytes.iter().any(is_binary))
}
