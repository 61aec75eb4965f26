//! Translates a pattern for Rust's engines. Confluent's registry and serializers read patterns as Java
//! does, and that dialect includes nearly all of ECMA-262, which JSON Schema prescribes.

/// The names of Java's ASCII classes, in lower case.
const POSIX_CLASSES: [&str; 13] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "xdigit",
];

#[derive(Default)]
pub struct Translation {
    pub text: String,
    /// Lookarounds and backreferences need the engine that backtracks.
    pub backtracks: bool,
    pub ignores_case: bool,
    /// At least the number of repetitions, alternatives and groups.
    pub choices: usize,
}

pub fn translate(source: &str) -> Translation {
    let mut translation = Translation::default();
    let mut rest = source;
    while let Some(first) = take_char(&mut rest) {
        let starts_name = translation.text.ends_with("\\p") || translation.text.ends_with("\\P");
        translation.choices += usize::from(!starts_name && "{*+?|(".contains(first));
        match first {
            '\\' => translation.escape(&mut rest),
            _ => translation.text.push(first),
        }
        if let Some(group) = rest.strip_prefix('?').filter(|_| first == '(') {
            let mut special = ["=", "!", ">", "<=", "<!"].into_iter();
            translation.backtracks |= special.any(|it| group.starts_with(it));
            let mut flags = group.chars().take_while(char::is_ascii_alphabetic);
            translation.ignores_case |= flags.any(|flag| flag == 'i');
        }
    }
    translation
}

impl Translation {
    /// `rest` starts after the backslash.
    fn escape(&mut self, rest: &mut &str) {
        let Some(letter) = take_char(rest) else {
            return self.text.push('\\');
        };
        if let Some(class) = ascii_class(letter, rest) {
            let negation = if letter.is_uppercase() { "^" } else { "" };
            self.text += &format!("[[:{negation}{class}:]]");
            // In [\w-.], the hyphen is no range.
            if let Some(after) = rest.strip_prefix('-') {
                *rest = after;
                self.literal('-');
            }
            return;
        }
        match letter {
            'Q' => {
                let (quoted, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                quoted.chars().for_each(|it| self.literal(it));
                *rest = after;
            }
            'Z' => self.text.push('$'),
            'e' => self.literal('\x1b'),
            'c' if rest.starts_with(|it: char| it.is_ascii_alphabetic()) => {
                self.literal(char::from(rest.as_bytes()[0] % 32));
                *rest = &rest[1..];
            }
            _ if !letter.is_ascii_alphanumeric() => self.literal(letter),
            _ => {
                self.backtracks |= matches!(letter, '1'..='9' | 'k');
                self.text.extend(['\\', letter]);
            }
        }
    }

    fn literal(&mut self, character: char) {
        self.text += &format!("\\x{{{:x}}}", u32::from(character));
    }
}

/// The class that an escape stands for. In Rust's engines, `\d` and its like would include all of Unicode.
fn ascii_class(letter: char, rest: &mut &str) -> Option<&'static str> {
    match letter.to_ascii_lowercase() {
        'd' => Some("digit"),
        'h' => Some("blank"),
        's' => Some("space"),
        'w' => Some("word"),
        'p' => {
            let (name, after) = rest.strip_prefix('{')?.split_once('}')?;
            let class = POSIX_CLASSES
                .into_iter()
                .find(|it| it.eq_ignore_ascii_case(name))?;
            *rest = after;
            Some(class)
        }
        _ => None,
    }
}

fn take_char(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let first = characters.next();
    *rest = characters.as_str();
    first
}
