//! Decimals: between digits and a big-endian integer in two's complement.

use crate::limits::AVRO_DECIMAL_DIGITS as MOST_DIGITS;

/// Enough for `MOST_DIGITS` digits and a sign.
const MOST_BYTES: usize = MOST_DIGITS * 416 / 1000;

#[derive(Clone, Copy)]
pub struct Decimal {
    pub precision: usize,
    pub scale: usize,
}

impl Decimal {
    /// `size` is that of a fixed.
    pub fn new(precision: usize, scale: usize, size: Option<usize>) -> Option<Self> {
        let digits = |size| (size as f64 * 8.0 - 1.0) * std::f64::consts::LOG10_2;
        let fits = size.is_none_or(|size| precision as f64 <= digits(size));
        (fits && precision > 0 && scale <= precision).then_some(Self { precision, scale })
    }

    pub fn has_text(self) -> bool {
        self.precision <= MOST_DIGITS
    }

    /// Appends the number, with `scale` digits after the point.
    pub fn write(self, mut bytes: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        bytes = without_padding(bytes);
        let mut buffer = [0; MOST_BYTES];
        let too_long = || format!("the decimal has more than {MOST_DIGITS} digits");
        let mut number = buffer.get_mut(..bytes.len()).ok_or_else(too_long)?;
        number.copy_from_slice(bytes);
        if is_negative(bytes) {
            negate(number);
            out.push(b'-');
        }
        let start = out.len();
        while let Some(first) = number.iter().position(|byte| *byte != 0) {
            number = &mut number[first..];
            let mut rest = 0u64;
            for byte in number.iter_mut() {
                rest = rest << 8 | u64::from(*byte);
                (*byte, rest) = ((rest / 10u64.pow(16)) as u8, rest % 10u64.pow(16));
            }
            for _ in 0..16 {
                out.push(b'0' + (rest % 10) as u8);
                rest /= 10;
            }
        }
        let digits = out[start..].iter().rposition(|digit| *digit != b'0');
        out.resize(start + digits.unwrap_or(0).max(self.scale) + 1, b'0');
        out[start..].reverse();
        if self.scale > 0 {
            out.insert(out.len() - self.scale, b'.');
        }
        Ok(())
    }

    /// Whether a written number has more digits than the precision. Not every producer checks that.
    pub fn is_exceeded_by(self, written: &[u8]) -> bool {
        let digits = written.iter().filter(|byte| byte.is_ascii_digit());
        self.has_text() && digits.skip_while(|it| **it == b'0').count() > self.precision
    }

    /// Whether a text looks like the plain spelling of this decimal. Digits without a point count only if
    /// the scale is 0, because short bytes often look like them.
    pub fn is_numeral(self, text: &str) -> bool {
        let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        match unsigned.split_once('.') {
            Some((whole, fraction)) => is_digits(whole) && is_digits(fraction),
            None => self.scale == 0 && is_digits(unsigned),
        }
    }

    /// The fewest bytes for a number such as `-12.50` or `1e3`. It is never rounded.
    pub fn parse(self, text: &str) -> Result<Vec<u8>, String> {
        let Self { precision, scale } = self;
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        let is_number = !all.is_empty() && all.bytes().all(|byte| byte.is_ascii_digit());
        let (true, Ok(exponent)) = (is_number, exponent.parse::<i32>()) else {
            return Err("a decimal such as \"12.5\"".into());
        };
        let digits = all.trim_matches('0');
        if digits.is_empty() {
            return Ok(vec![0]);
        }
        let trailing = all.len() - all.trim_end_matches('0').len();
        let zeros = (trailing + scale) as i64 + i64::from(exponent) - fraction.len() as i64;
        let Ok(zeros) = usize::try_from(zeros) else {
            return Err(format!("at most {scale} digits after the point"));
        };
        if digits.len() + zeros > precision {
            return Err(format!(
                "at most {} digits before the point",
                precision - scale
            ));
        }
        let mut number = vec![0; (digits.len() + zeros) / 2 + 2];
        for digit in digits.bytes().chain(std::iter::repeat_n(b'0', zeros)) {
            let mut carry = u16::from(digit - b'0');
            for byte in number.iter_mut().rev() {
                carry += u16::from(*byte) * 10;
                (*byte, carry) = (carry as u8, carry >> 8);
            }
        }
        if mantissa.starts_with('-') {
            negate(&mut number);
        }
        Ok(without_padding(&number).to_vec())
    }
}

pub fn is_negative(number: &[u8]) -> bool {
    number.first().is_some_and(|byte| *byte >= 0x80)
}

fn without_padding(mut number: &[u8]) -> &[u8] {
    while let [0, ..0x80, ..] | [0xff, 0x80..=0xff, ..] = number {
        number = &number[1..];
    }
    number
}

fn negate(number: &mut [u8]) {
    let mut carry = true;
    for byte in number.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}
