//! `ssl.principal.mapping.rules`: how the name in a certificate becomes that of a principal
//! (`SslPrincipalMapper`). Pure.
//!
//! Patterns and replacements follow Java: a rule applies if its pattern matches the whole name, and
//! then replaces every match in it.

use regex::{Captures, Regex};

#[derive(Clone, Debug)]
pub struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The whole name.
    Default,
    Replace(Box<Replacement>),
}

#[derive(Clone, Debug)]
struct Replacement {
    whole: Regex,
    pattern: Regex,
    parts: Vec<Part>,
    case: Case,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Kept,
    Lower,
    Upper,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Group(usize),
}

impl Rules {
    /// Parses rules that are separated by commas.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                rest = after;
            } else if let Some(rule) = rest.strip_prefix("RULE:") {
                let (replacement, after) = Replacement::parse(rule)?;
                rules.push(Rule::Replace(Box::new(replacement)));
                rest = after;
            }
            rest = rest.trim_start();
            if !rest.is_empty() {
                let next = rest.strip_prefix(',').ok_or_else(|| {
                    format!("{rest:?} is neither DEFAULT nor RULE:pattern/replacement/, /L or /U")
                })?;
                rest = next.trim_start();
            }
        }
        Ok(Self(rules))
    }

    /// The name of the principal; `None` if no rule applies.
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::Replace(replacement) => replacement.apply(name),
        })
    }
}

/// Splits at the first slash that is not escaped.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let at = text.find(|c| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..at], &text[at + 1..]))
}

impl Replacement {
    /// Parses `pattern/replacement/L`, and returns the text after it.
    fn parse(rule: &str) -> Result<(Self, &str), String> {
        let split = until_slash(rule).and_then(|(pattern, rest)| {
            let (replacement, rest) = until_slash(rest)?;
            Some((pattern, replacement, rest))
        });
        let (pattern, replacement, rest) =
            split.ok_or_else(|| format!("RULE:{rule} is not RULE:pattern/replacement/"))?;
        let (case, rest) = match rest.as_bytes().first() {
            Some(b'L') => (Case::Lower, &rest[1..]),
            Some(b'U') => (Case::Upper, &rest[1..]),
            _ => (Case::Kept, rest),
        };
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|error| {
                format!("klamm cannot use the pattern of RULE:{pattern}/: {error}")
            })
        };
        let compiled = compile(pattern)?;
        let parsed = Self {
            whole: compile(&format!(r"\A(?:{pattern})\z"))?,
            parts: parts(replacement, compiled.captures_len() - 1)?,
            pattern: compiled,
            case,
        };
        Ok((parsed, rest))
    }

    fn apply(&self, name: &str) -> Option<String> {
        if !self.whole.is_match(name) {
            return None;
        }
        let (mut text, mut copied, mut next) = (String::new(), 0, 0);
        // Unlike `Regex::replace_all`, Java also finds an empty match directly after another match.
        while next <= name.len()
            && let Some(found) = self.pattern.captures_at(name, next)
        {
            let all = found.get_match();
            text.push_str(&name[copied..all.start()]);
            self.expand(&found, &mut text);
            copied = all.end();
            next = match all.is_empty() {
                true => copied + name[copied..].chars().next().map_or(1, char::len_utf8),
                false => copied,
            };
        }
        text.push_str(&name[copied..]);
        Some(match self.case {
            Case::Kept => text,
            Case::Lower => text.to_lowercase(),
            Case::Upper => text.to_uppercase(),
        })
    }

    fn expand(&self, found: &Captures<'_>, text: &mut String) {
        for part in &self.parts {
            match part {
                Part::Text(literal) => text.push_str(literal),
                Part::Group(group) => text.push_str(found.get(*group).map_or("", |m| m.as_str())),
            }
        }
    }
}

/// Parses a replacement for a pattern with this number of groups. `$4` is text if there is no fourth
/// group.
fn parts(replacement: &str, groups: usize) -> Result<Vec<Part>, String> {
    let (mut parts, mut literal) = (Vec::new(), String::new());
    let mut rest = replacement.chars().peekable();
    while let Some(c) = rest.next() {
        let digit = |c: Option<&char>| Some(c?.to_digit(10)? as usize);
        match (c, digit(rest.peek())) {
            ('\\', _) => literal.extend(rest.next()),
            ('$', Some(first)) if first <= groups => {
                let mut group = first;
                rest.next();
                while let Some(more) = digit(rest.peek()).filter(|d| group * 10 + d <= groups) {
                    group = group * 10 + more;
                    rest.next();
                }
                parts.push(Part::Text(std::mem::take(&mut literal)));
                parts.push(Part::Group(group));
            }
            ('$', None) => {
                return Err(format!(
                    "{replacement:?} has a $ without the number of a group; write \\$ for the character"
                ));
            }
            _ => literal.push(c),
        }
    }
    parts.push(Part::Text(literal));
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NAME: &str = "CN=Duke,OU=ServiceUsers,O=Org,C=US";

    fn map(rules: &str, name: &str) -> Option<String> {
        Rules::parse(rules).expect(rules).apply(name)
    }

    #[test]
    fn first_matching_rule_decides() {
        let rules = r"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U,DEFAULT";
        for (name, principal) in [
            (NAME, "Duke"),
            ("CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", "duke@sme"),
            ("cn=duke,ou=Users", "DUKE"),
            ("O=Org", "O=Org"),
        ] {
            assert_eq!(map(rules, name).as_deref(), Some(principal), "{name}");
        }
        assert_eq!(map("RULE:^CN=x$/y/", NAME), None);
        assert_eq!(map("", NAME), None);
    }

    #[test]
    fn replacements_are_those_of_java() {
        for (rule, principal) in [
            (r"RULE:^CN=(\w*),.*$/$1$4\$\//", r"Duke$4$/"),
            (r"RULE:^CN=(\w*),.*$/$12/", "Duke2"),
            ("RULE:.*/x/", "xx"),
            ("RULE:^CN=([^,]*),OU=.*$/a,$1/", "a,Duke"),
        ] {
            assert_eq!(map(rule, NAME).as_deref(), Some(principal), "{rule}");
        }
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for rules in [
            "default",
            "RULE:a/b",
            "RULE:a/b/Lx",
            "RULE:a/b/L DEFAULT",
            "RULE:(a/b/",
            "RULE:a/$x/",
            "RULE:(?=a)a/b/",
        ] {
            assert!(Rules::parse(rules).is_err(), "{rules}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_rejected(text in r"(RULE:|DEFAULT|[\\/$,()aé1 LU]){0,12}", name in ".{0,12}") {
            if let Ok(rules) = Rules::parse(&text) {
                let _ = rules.apply(&name);
            }
        }
    }
}
