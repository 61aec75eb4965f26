//! The context of a subject: `:.c:orders` is the subject `orders` in the context `.c`.

pub const DEFAULT_CONTEXT: &str = ".";

/// The context, and the name within it.
pub fn split(name: &str) -> (&str, &str) {
    match name.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, name),
    }
}

pub fn context_of(name: &str) -> &str {
    split(name).0
}
