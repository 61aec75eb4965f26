//! Reads Kafka's JAAS entries:
//! `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`.
//!
//! Error messages never contain a part of the text, because it has passwords.

use std::collections::BTreeMap;

/// The login module whose options `user_NAME` are users.
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
const LINE_ENDS: [char; 2] = ['\n', '\r'];

/// A login module with its options.
pub struct Entry {
    pub module: String,
    pub options: Vec<(String, String)>,
}

#[derive(Debug, PartialEq)]
enum Token {
    Text(String),
    Equals,
    End,
}

/// The password of a user of PLAIN.
pub fn password_of(text: &str, user: &str) -> Option<String> {
    let entries = parse(text).ok()?.into_iter();
    options(entries.filter(|entry| entry.module == MODULE)).remove(&format!("user_{user}"))
}

/// The options by name. As in Kafka, the first entry with an option counts, and its last value.
pub fn options(entries: impl DoubleEndedIterator<Item = Entry>) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    options.extend(entries.rev().flat_map(|entry| entry.options));
    options
}

pub(super) fn check(text: &str) -> Result<(), String> {
    parse(text).map(drop)
}

pub fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let mut tokens = tokens(text)?.into_iter();
    let mut entries = Vec::new();
    while let Some(first) = tokens.next() {
        let Token::Text(module) = first else {
            return Err("an entry must begin with the class of a login module".into());
        };
        match tokens.next() {
            Some(Token::Text(flag)) if FLAGS.iter().any(|one| one.eq_ignore_ascii_case(&flag)) => {}
            Some(Token::Text(word)) if word.starts_with('{') => {
                return Err(
                    "this is a section of a JAAS file; use only the text between its braces".into(),
                );
            }
            _ => return Err("the class of a login module must be followed by `required`".into()),
        }
        let mut options = Vec::new();
        loop {
            let number = options.len() + 1;
            match tokens.next() {
                Some(Token::End) => break,
                Some(Token::Text(name)) => {
                    let (Some(Token::Equals), Some(Token::Text(value))) =
                        (tokens.next(), tokens.next())
                    else {
                        return Err(format!("option {number} is not of the form name=\"value\""));
                    };
                    options.push((name, value));
                }
                Some(Token::Equals) => return Err(format!("option {number} has no name")),
                None => return Err("an entry must end with a semicolon".into()),
            }
        }
        entries.push(Entry { module, options });
    }
    match entries.is_empty() {
        true => Err("there is no entry".into()),
        false => Ok(entries),
    }
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start_matches('\u{feff}');
    while let Some(first) = rest.chars().next() {
        let after = &rest[first.len_utf8()..];
        let is_value = tokens.last() == Some(&Token::Equals);
        let token;
        (token, rest) = match first {
            blank if blank.is_whitespace() => (None, after),
            '/' if after.starts_with('*') => {
                let end = after[1..].split_once("*/");
                (None, end.map_or("", |(_, rest)| rest))
            }
            // In Kafka, a single slash begins a comment, too.
            '/' if after.starts_with('/') || !is_value => {
                let end = after.split_once(LINE_ENDS);
                (None, end.map_or("", |(_, rest)| rest))
            }
            // The users in the rest of such a line could log in.
            '#' if !is_value => return Err("`#` does not begin a comment; use `//`".into()),
            '=' => (Some(Token::Equals), after),
            ';' => (Some(Token::End), after),
            '"' | '\'' => {
                let (text, rest) = quoted(after, first).ok_or("a quotation mark is missing")?;
                (Some(Token::Text(text)), rest)
            }
            _ => {
                let (word, rest) = rest.split_at(word_length(rest));
                (Some(Token::Text(word.to_owned())), rest)
            }
        };
        tokens.extend(token);
    }
    Ok(tokens)
}

fn word_length(text: &str) -> usize {
    let is_end = |(at, char): &(usize, char)| {
        let is_comment = text[*at..].starts_with("//") || text[*at..].starts_with("/*");
        char.is_whitespace() || "=;\"'".contains(*char) || is_comment
    };
    let end = text.char_indices().skip(1).find(is_end);
    end.map_or(text.len(), |(at, _)| at)
}

/// The text up to the closing quote, with Java's escapes, and the text after that quote.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        value.push(match chars.next()? {
            char if char == quote => return Some((value, chars.as_str())),
            '\\' => match chars.next()? {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                first @ '0'..='7' => {
                    // Up to three octal digits, and at most 255.
                    let mut code = first as u8 - b'0';
                    for _ in 0..if first <= '3' { 2 } else { 1 } {
                        if let Some(digit @ b'0'..=b'7') = chars.as_str().bytes().next() {
                            code = code * 8 + (digit - b'0');
                            chars.next();
                        }
                    }
                    char::from(code)
                }
                other => other,
            },
            char => char,
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TEXT: &str = r#"
        org.apache.kafka.common.security.scram.ScramLoginModule required username="x" user_carol="no";
        org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="admin-secret"
            user_admin='admin-secret' user_alice="a=\"b\\;" "user_bob,=x"="p";"#;

    #[test]
    fn users_of_plain_are_found() {
        let password = |user| password_of(TEXT, user);
        assert_eq!(password("admin").as_deref(), Some("admin-secret"));
        assert_eq!(password("alice").as_deref(), Some("a=\"b\\;"));
        assert_eq!(password("bob,=x").as_deref(), Some("p"));
        assert_eq!((password("carol"), password("")), (None, None));
    }

    #[test]
    fn comments_repetitions_and_escapes_mean_what_they_mean_in_kafka() {
        for (options, password) in [
            (r#"user_a="old" user_a="new";"#, Some("new")),
            (
                &format!("user_a=first; {MODULE} required user_a=second;"),
                Some("first"),
            ),
            ("//user_b=\"y\" user_a=\"x\"\n;", None),
            ("/ user_b=\"y\" user_a=\"x\"\n;", None),
            ("// it's Bob's\r user_a=x;", Some("x")),
            ("user_a=x// user_a=y\r\n;", Some("x")),
            ("user_a=x /* user_a=y\n user_a=z; */;", Some("x")),
            ("/*/ user_a=y */ user_a/**/=/**/x; // the end", Some("x")),
            (r##"user_a="http://x/*y*/#";"##, Some("http://x/*y*/#")),
            (r#"user_a="\101\61\400\b\q";"#, Some("A1 0\x08q")),
            ("user_a=/x/y#z;", Some("/x/y#z")),
        ] {
            let text = format!("\u{feff}{MODULE} required {options}");
            assert_eq!(check(&text), Ok(()), "{options}");
            assert_eq!(password_of(&text, "a").as_deref(), password, "{options}");
        }
    }

    #[test]
    fn malformed_entries_are_rejected_without_showing_passwords() {
        for text in [
            "",
            ";",
            "M user_a=\"secret\";",
            "M required user_a=\"secret\"",
            "M required user_a=\"secret;",
            "M required user_a \"secret\";",
            "M required =\"secret\";",
            "M required \"secret\";",
            "M required #user_a=\"secret\" user_b=\"secret\"\n;",
            "M required /* user_a=\"secret\";",
            "KafkaServer { M required user_a=\"secret\"; };",
        ] {
            let error = check(text).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn any_password_can_be_written(password in ".*") {
            let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
            let text = format!("{MODULE} required user_a=\"{escaped}\";");
            prop_assert_eq!(password_of(&text, "a"), Some(password));
        }

        #[test]
        fn any_text_is_read_or_rejected(text in "[aü\"'=; \\\\/*#37\n]*") {
            let _ = check(&text);
        }
    }
}
