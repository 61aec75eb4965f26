//! Packs the lengths of ranges into few characters: Elias gamma codes in base64. Pure.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;

/// `length` must be positive.
pub(super) fn bits(length: i64) -> usize {
    2 * length.ilog2() as usize + 1
}

/// The lengths must be positive.
pub(super) fn pack(lengths: impl Iterator<Item = i64>) -> String {
    let (mut bytes, mut count) = (Vec::new(), 0);
    for length in lengths {
        for position in (0..bits(length) as u32).rev() {
            bytes.resize(count / 8 + 1, 0);
            bytes[count / 8] |= (length.unbounded_shr(position) as u8 & 1) << (7 - count % 8);
            count += 1;
        }
    }
    BASE64_STANDARD_NO_PAD.encode(bytes)
}

/// `None` if the text is not from [`pack`].
pub(super) fn unpack(text: &str) -> Option<Vec<i64>> {
    let bytes = BASE64_STANDARD_NO_PAD.decode(text).ok()?;
    let mut bits = bytes
        .into_iter()
        .flat_map(|byte| (0..8).rev().map(move |at| i64::from(byte >> at & 1)));
    let mut lengths = Vec::new();
    while let Some(zeros) = bits.position(|bit| bit == 1) {
        let length = (0..zeros).try_fold(1_i64, |length, _| {
            length.checked_mul(2)?.checked_add(bits.next()?)
        });
        lengths.push(length?);
    }
    Some(lengths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_survive_and_other_texts_are_rejected() {
        for lengths in [&[][..], &[1], &[1, 1, 2, 3, 255, 256, i64::MAX, 1]] {
            assert_eq!(unpack(&pack(lengths.iter().copied())).unwrap(), lengths);
        }
        assert_eq!(unpack("?"), None);
        assert_eq!(unpack("AAAAAAAAAAAA////////////////"), None);
    }
}
