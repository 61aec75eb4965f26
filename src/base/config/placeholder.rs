//! Placeholders in values, as Kafka's configuration providers read them (KIP-297, KIP-887):
//! `${file:PATH:KEY}`, `${directory:PATH:FILE}` and `${env:NAME}`.
//!
//! Invariant: the text of a placeholder never becomes a value. Kafka keeps it if no provider has a
//! value, and it is then a password that everybody can guess.

/// The text between `${` and `}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placeholder<'a> {
    pub provider: &'a str,
    /// Empty if there is none.
    pub path: &'a str,
    pub key: &'a str,
}

/// Returns the value of a placeholder, or why it has none.
pub type Providers = fn(Placeholder<'_>) -> Result<String, String>;

impl<'a> Placeholder<'a> {
    fn parse(inner: &'a str) -> Option<Self> {
        let (provider, rest) = inner.split_once(':')?;
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        let is_of_name = |c: char| c.is_ascii_alphanumeric() || "._- ".contains(c);
        let is_name = !provider.is_empty() && provider.chars().all(is_of_name);
        is_name.then_some(Self {
            provider,
            path,
            key,
        })
    }
}

impl std::fmt::Display for Placeholder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.path {
            "" => write!(f, "${{{}:{}}}", self.provider, self.key),
            path => write!(f, "${{{}:{path}:{}}}", self.provider, self.key),
        }
    }
}

/// Replaces each placeholder of a text. Placeholders in the new values stay.
pub fn replace(
    text: &str,
    mut value_of: impl FnMut(Placeholder<'_>) -> Result<String, String>,
) -> Result<String, String> {
    let mut replaced = String::new();
    for part in text.split_inclusive('}') {
        let found = part.strip_suffix('}').and_then(|open| {
            let (before, inner) = open.rsplit_once("${")?;
            Some((before, Placeholder::parse(inner)?))
        });
        match found {
            Some((before, placeholder)) => {
                replaced.push_str(before);
                replaced.push_str(&value_of(placeholder)?);
            }
            None => replaced.push_str(part),
        }
    }
    Ok(replaced)
}

pub fn is_in(text: &str) -> bool {
    replace(text, |_| Err(String::new())).is_err()
}

/// Why a value that a client sets must have no placeholder: the client could read the files of the
/// broker with it.
pub(super) const NOT_DYNAMIC: &str =
    "klamm replaces placeholders such as ${file:…} only in the startup configuration";

/// The text with the values of its placeholders.
pub fn resolve(text: &str, providers: Option<Providers>) -> Result<String, String> {
    replace(text, |placeholder| {
        let value = providers.ok_or(NOT_DYNAMIC)?(placeholder)?;
        // An empty password, or an empty name of the authorizer, would open the node.
        match value.trim().is_empty() {
            true => Err(format!("the value of {placeholder} is empty")),
            false => Ok(value),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(text: &str) -> Result<String, String> {
        resolve(text, Some(|it| Ok(format!("{}{}", it.path, it.key))))
    }

    #[test]
    fn placeholders_are_replaced_anywhere_in_a_value() {
        for (text, expected) in [
            ("${env:A}", "A"),
            ("a=\"${file:/x:y:z}\" b=${env::B}.", "a=\"/xy:z\" b=B."),
            ("${HOME}/data", "${HOME}/data"),
            (
                "RULE:^CN=(a{2})$/${1}/,RULE:b/c/",
                "RULE:^CN=(a{2})$/${1}/,RULE:b/c/",
            ),
            ("${env:A", "${env:A"),
        ] {
            assert_eq!(resolved(text).as_deref(), Ok(expected));
            assert_eq!(is_in(text), text != expected, "{text}");
        }
    }

    #[test]
    fn placeholder_without_a_value_is_an_error() {
        assert_eq!(
            resolved("${env:}").unwrap_err(),
            "the value of ${env:} is empty"
        );
        assert!(resolve("${env:A}", None).is_err());
    }
}
