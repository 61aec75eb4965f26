//! Topics and groups as people choose them: a name, or a pattern of names. Pure.
//!
//! `*` stands for any text and `?` for one character. A pattern that begins with `^` is a regular
//! expression, as in other Kafka clients. No topic's name has these characters; a group's may.

use std::fmt;
use std::str::FromStr;

use regex::Regex;

#[derive(Clone, Debug)]
pub enum NameOrPattern {
    Name(String),
    Pattern(Pattern),
}

/// Text with wildcards, or a regular expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    text: String,
    regex: Regex,
}

impl NameOrPattern {
    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Name(own) => own == name,
            Self::Pattern(pattern) => pattern.matches(name),
        }
    }

    pub fn is_pattern(&self) -> bool {
        matches!(self, Self::Pattern(_))
    }

    /// As it was written.
    pub fn text(&self) -> &str {
        match self {
            Self::Name(text) | Self::Pattern(Pattern { text, .. }) => text,
        }
    }
}

impl Pattern {
    pub fn matches(&self, name: &str) -> bool {
        self.regex.is_match(name)
    }
}

impl FromStr for NameOrPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let regex = if text.starts_with('^') {
            text.to_owned()
        } else if text.contains(['*', '?']) {
            let escaped = regex::escape(text);
            format!("(?s)^{}$", escaped.replace(r"\*", ".*").replace(r"\?", "."))
        } else {
            return Ok(Self::Name(text.to_owned()));
        };
        let regex = Regex::new(&regex).map_err(|error| {
            let reason = error.to_string();
            let last = reason.lines().last().unwrap_or_default();
            format!(
                "not a regular expression: {}",
                last.trim_start_matches("error: ")
            )
        })?;
        Ok(Self::Pattern(Pattern {
            text: text.to_owned(),
            regex,
        }))
    }
}

impl fmt::Display for NameOrPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names_and_names_match_themselves() {
        for (text, matching, other) in [
            ("orders.eu", "orders.eu", "orders-eu"),
            ("orders-*", "orders-", "my-orders-eu"),
            ("orders.*", "orders.eu", "orders-eu"),
            ("order?", "orders", "orders-eu"),
            ("*", "orders", ""),
            ("^orders", "orders-eu", "my-orders"),
            ("^(a|b)$", "a", "ab"),
        ] {
            let choice: NameOrPattern = text.parse().expect(text);
            assert!(choice.matches(matching), "{text} {matching}");
            assert!(!choice.matches(other) || other.is_empty(), "{text} {other}");
        }
        let error = "^(".parse::<NameOrPattern>().expect_err("unclosed");
        assert!(error.contains("unclosed group"), "{error}");
    }
}
