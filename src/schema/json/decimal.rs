//! Exact decimal numbers. With floats, 0.3 is no multiple of 0.1, and large ids are equal.

use std::cmp::Ordering;
use std::fmt;

use crate::limits::DIVISOR_DIGITS;

/// `digits` × 10^`exponent`. The digits have no zero at either end, and zero is the default value.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Decimal {
    negative: bool,
    digits: Box<str>,
    exponent: i64,
}

impl Decimal {
    /// `text` is a number of JSON.
    pub fn parse(text: &str) -> Self {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole.trim_start_matches('-'), fraction].concat();
        let significant = all.trim_end_matches('0');
        if significant.is_empty() {
            return Self::default();
        }
        // The JSON parser rejects numbers above the range of a float, so only tiny ones overflow here.
        let exponent = i64::from(exponent.parse().unwrap_or(i32::MIN));
        Self {
            negative: text.starts_with('-'),
            digits: significant.trim_start_matches('0').into(),
            exponent: exponent + (all.len() - significant.len()) as i64 - fraction.len() as i64,
        }
    }

    pub fn digits(&self) -> &str {
        &self.digits
    }

    pub fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    pub fn is_divisor(&self) -> bool {
        (1..=DIVISOR_DIGITS).contains(&self.digits.len())
    }

    pub fn is_multiple_of(&self, divisor: &Self) -> bool {
        assert!(divisor.is_divisor());
        let Ok(zeros) = usize::try_from(self.exponent - divisor.exponent) else {
            return self.digits.is_empty();
        };
        let modulus: u128 = divisor.digits.parse().expect("a divisor fits");
        // The modulus has fewer than 128 factors 2 or 5, so further zeros change nothing.
        let zeros = std::iter::repeat_n(b'0', zeros.min(128));
        let digits = self.digits.bytes().chain(zeros);
        digits.fold(0, |rest, d| (rest * 10 + u128::from(d - b'0')) % modulus) == 0
    }

    pub fn compare(&self, other: &Self) -> Ordering {
        let sign = |it: &Self| i8::from(!it.digits.is_empty()) - 2 * i8::from(it.negative);
        let sizes = (self.point(), &self.digits).cmp(&(other.point(), &other.digits));
        let ordered = if self.negative {
            sizes.reverse()
        } else {
            sizes
        };
        sign(self).cmp(&sign(other)).then(ordered)
    }

    pub fn to_f64(&self) -> f64 {
        self.to_string().parse().expect("a number was printed")
    }

    /// The number of digits before the decimal point.
    fn point(&self) -> i64 {
        self.digits.len() as i64 + self.exponent
    }
}

/// Equal numbers print equally.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.negative { "-" } else { "" }, &self.digits);
        let zeros = |count: i64| "0".repeat(count as usize);
        match (self.exponent, self.point()) {
            _ if digits.is_empty() => f.write_str("0"),
            (exponent @ 0..=20, _) => write!(f, "{sign}{digits}{}", zeros(exponent)),
            (..0, point @ -6..=0) => write!(f, "{sign}0.{}{digits}", zeros(-point)),
            (..0, point @ 1..) => {
                let (whole, fraction) = digits.split_at(point as usize);
                write!(f, "{sign}{whole}.{fraction}")
            }
            (exponent, _) => write!(f, "{sign}{digits}e{exponent}"),
        }
    }
}
