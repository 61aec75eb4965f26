//! Bytes as hexadecimal digits. Pure.

/// White space is ignored. The error completes a sentence about the text.
pub fn decode(text: &str) -> Result<Vec<u8>, &'static str> {
    let mut digits = text.chars().filter(|it| !it.is_whitespace());
    let mut bytes = Vec::with_capacity(text.len() / 2);
    while let Some(high) = digits.next() {
        let pair = high
            .to_digit(16)
            .zip(digits.next().and_then(|it| it.to_digit(16)));
        let (high, low) = pair.ok_or("must be pairs of hexadecimal digits, such as 00 ff 1a")?;
        bytes.push((high << 4 | low) as u8);
    }
    Ok(bytes)
}

pub fn encode(bytes: &[u8]) -> String {
    digits(bytes).map(char::from).collect()
}

pub fn digits(bytes: &[u8]) -> impl Iterator<Item = u8> {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    halves.map(|half| b"0123456789abcdef"[half as usize])
}

/// `None` for bytes that are shown as digits.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_binary = |byte: &u8| *byte < b' ' && !b"\t\n\r\x1b".contains(byte);
    let text = str::from_utf8(bytes).ok();
    text.filter(|_| !bytes.iter().any(is_binary))
}
