//! Bytes as hexadecimal digits. Pure.

pub use klamm_client::records::hex::decode;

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
