//! The names of subjects and contexts.
//!
//! A *scope* is something with a configuration and a mode: a subject, a context (`:.c:`), the default
//! context (the empty name), or [`ALL_CONTEXTS`].

pub use klamm_schema::contexts::{DEFAULT_CONTEXT, context_of, split};

pub const ALL_CONTEXTS: &str = ":.__GLOBAL:";
/// Stands for every context in the prefix of a list.
pub const ANY_CONTEXT: &str = ":*:";
/// Longest name of a new subject, in bytes.
pub const NAME_BYTES: usize = 1024;

pub fn join(context: &str, name: &str) -> String {
    match context {
        DEFAULT_CONTEXT => name.into(),
        context => format!(":{context}:{name}"),
    }
}

/// The one spelling of a name. `context` applies unless the name has its own.
pub fn qualified(context: &str, name: &str) -> String {
    if name.starts_with(ANY_CONTEXT) {
        return name.into();
    }
    let (own, rest) = split(name);
    join(if name.starts_with(":.") { own } else { context }, rest)
}

/// The context in a path, where `c`, `.c` and `:.c:` mean the same. `None` if it is malformed.
pub fn context_in_path(part: &str) -> Option<String> {
    let bare = part.strip_prefix(':').unwrap_or(part);
    let bare = bare.strip_suffix(':').unwrap_or(bare);
    let bare = bare.strip_prefix('.').unwrap_or(bare);
    (!bare.contains(':')).then(|| format!(".{bare}"))
}

/// Whether a scope applies to every subject, so that only rights on the cluster can change it.
pub fn is_global(scope: &str) -> bool {
    ["", ALL_CONTEXTS].contains(&scope)
}

pub fn is_context(scope: &str) -> bool {
    split(scope).1.is_empty()
}

/// Whether a scope is this subject or contains it.
pub fn contains(scope: &str, subject: &str) -> bool {
    let is_its_context = is_context(scope) && context_of(scope) == context_of(subject);
    scope == subject || scope == ALL_CONTEXTS || is_its_context
}

pub fn is_valid_scope(scope: &str) -> bool {
    let (context, name) = split(scope);
    scope.len() <= NAME_BYTES
        && !scope.contains(char::is_control)
        && !["__GLOBAL", "__EMPTY"].contains(&name)
        && !scope.starts_with(ANY_CONTEXT)
        && qualified(context, name) == scope
}

pub fn is_valid_subject(subject: &str) -> bool {
    is_valid_scope(subject) && !is_context(subject) && !subject.starts_with(ALL_CONTEXTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_spelling() {
        for (context, name, expected) in [
            (".", "a:b", "a:b"),
            (".", ":.:a", "a"),
            (".", ":.c", ":.c:"),
            (".c", "a", ":.c:a"),
            (".c", ":.d:a", ":.d:a"),
            (".c", ":.:a", "a"),
            (".c", ":*:a", ":*:a"),
        ] {
            assert_eq!(qualified(context, name), expected);
        }
        for reserved in [
            "",
            ":.c:",
            ":.c:__EMPTY",
            ":.__GLOBAL:a",
            ":*:a",
            "a\n",
            ":.:a",
        ] {
            assert!(!is_valid_subject(reserved), "{reserved}");
        }
    }
}
