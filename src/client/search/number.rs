//! Compares the numbers of JSON by their values, exactly and without allocating. Pure.

use std::cmp::Ordering::{self, *};

use memchr::memmem;

/// A typed number, perhaps after `<`, `<=`, `>` or `>=`.
pub struct Comparison {
    typed: String,
    accepted: &'static [Ordering],
    /// The significant digits that an equal number has. Empty for the other comparisons.
    digits: Vec<u8>,
}

impl Comparison {
    pub fn parse(text: &str) -> Option<Self> {
        const OPERATORS: [(&str, &[Ordering]); 5] = [
            ("<=", &[Less, Equal]),
            (">=", &[Greater, Equal]),
            ("<", &[Less]),
            (">", &[Greater]),
            ("", &[Equal]),
        ];
        let mut operators = OPERATORS.into_iter();
        let (typed, accepted) = operators
            .find_map(|(sign, accepted)| Some((text.strip_prefix(sign)?.trim(), accepted)))?;
        let digits = Decimal::parse(typed)?
            .digits()
            .filter(|_| accepted == [Equal]);
        Some(Self {
            typed: typed.to_owned(),
            accepted,
            digits: digits.collect(),
        })
    }

    /// A decimal point can split only one half of the digits.
    pub fn may_be_in(&self, bytes: &[u8]) -> bool {
        let (first, second) = self.digits.split_at(self.digits.len() / 2);
        memmem::find(bytes, second).is_some() || memmem::find(bytes, first).is_some()
    }

    /// Schemas write decimals and large integers as strings, so these have an order, too. But in plain JSON, the text
    /// `"1.10"` is not equal to 1.1.
    pub fn accepts(&self, json: &[u8], has_schema: bool) -> bool {
        let text = str::from_utf8(json).unwrap_or_default();
        let text = if self.accepted == [Equal] && !has_schema {
            text
        } else {
            text.trim_matches('"')
        };
        let both = Decimal::parse(text).zip(Decimal::parse(&self.typed));
        both.is_some_and(|(stored, typed)| self.accepted.contains(&stored.compare(typed)))
    }
}

#[derive(Clone, Copy)]
struct Decimal<'a> {
    sign: Ordering,
    /// The power of ten of the first significant digit.
    magnitude: i64,
    /// Without zeros at its ends. It may contain the point.
    significant: &'a str,
}

impl<'a> Decimal<'a> {
    /// `007` is a name, and no number.
    fn parse(text: &'a str) -> Option<Self> {
        let (sign, unsigned) = text
            .strip_prefix('-')
            .map_or((Greater, text), |rest| (Less, rest));
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
        if !is_digits(whole) || !is_digits(fraction) || (whole.starts_with('0') && whole != "0") {
            return None;
        }
        let position = match whole {
            "0" => fraction.trim_start_matches('0').len() as i64 - fraction.len() as i64,
            _ => whole.len() as i64,
        };
        let significant = mantissa.trim_matches(['0', '.']);
        Some(Self {
            sign: if significant.is_empty() { Equal } else { sign },
            magnitude: position - 1 + i64::from(exponent.parse::<i32>().ok()?),
            significant,
        })
    }

    fn digits(self) -> impl Iterator<Item = u8> {
        self.significant.bytes().filter(|it| *it != b'.')
    }

    fn compare(self, other: Self) -> Ordering {
        let absolute = self
            .magnitude
            .cmp(&other.magnitude)
            .then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then(match self.sign {
            Less => absolute.reverse(),
            Equal => Equal,
            Greater => absolute,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_compared_by_their_exact_values() {
        for (typed, found, others) in [
            ("19.9", "19.90 1.99E1 199e-1", r#"19.09 199 -19.9 "19.90""#),
            ("100", "100.0 1e2", "10 1000"),
            ("0", "0.00 -0 0e5", "0.01 null"),
            ("0.05", "5e-2", "0.5"),
            ("9007199254740993", "9007199254740993.0", "9007199254740992"),
            ("> 9", r#"10 9.01 "10.50""#, r#"9 -10 "a""#),
            ("<=-1.5", "-1.50 -2", "-1.4 0 2"),
        ] {
            let comparison = Comparison::parse(typed).unwrap();
            let finds = |it: &str| {
                comparison.may_be_in(it.as_bytes()) && comparison.accepts(it.as_bytes(), false)
            };
            assert!(
                found.split(' ').all(finds) && !others.split(' ').any(finds),
                "{typed}"
            );
        }
        assert!(Comparison::parse("007").is_none());
    }
}
