//! The principals in ACLs and in `super.users`, and how people write them. Pure.

pub const USER: &str = "User:";
/// For the groups that a token names. Not for consumer groups, which are resources.
pub const GROUP: &str = "Group:";
pub const EVERYBODY: &str = "User:*";

fn has_type(text: &str) -> bool {
    text.starts_with(USER) || text.starts_with(GROUP)
}

/// A name without a type is that of a user.
pub fn from_typed(text: &str) -> String {
    if has_type(text) {
        return text.to_owned();
    }
    format!("{USER}{text}")
}

/// The shortest text that [`from_typed`] reads as this principal.
pub fn as_typed(principal: &str) -> &str {
    match principal.strip_prefix(USER) {
        Some(name) if !has_type(name) => name,
        _ => principal,
    }
}

/// [`as_typed`] for the name of a user.
pub fn user_as_typed(name: &str) -> String {
    as_typed(&format!("{USER}{name}")).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_never_shown_like_a_group() {
        for (principal, typed) in [
            ("User:alice", "alice"),
            ("User:sso:ann", "sso:ann"),
            ("Group:ops", "Group:ops"),
            ("User:Group:ops", "User:Group:ops"),
            ("User:User:x", "User:User:x"),
        ] {
            assert_eq!(as_typed(principal), typed);
            assert_eq!(from_typed(typed), principal);
        }
    }
}
