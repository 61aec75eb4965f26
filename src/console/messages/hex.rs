//! Bytes as hexadecimal digits. Pure.

pub fn encode(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .map(|digit| b"0123456789abcdef"[digit as usize] as char)
        .collect()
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
