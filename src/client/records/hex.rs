//! Bytes from hexadecimal digits. Pure.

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
