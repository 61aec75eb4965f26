//! The name of a user on the command line. Pure.

/// A name without a type: ACLs call the same user `User:alice`.
pub(super) fn name(text: &str) -> Result<String, String> {
    let name = text.strip_prefix("User:").unwrap_or(text);
    match name.is_empty() || name.contains(char::is_control) {
        true => Err("expected the name of a user, such as alice".into()),
        false => Ok(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_users_have_no_type() {
        assert_eq!(name("alice").as_deref(), Ok("alice"));
        assert_eq!(name("User:alice").as_deref(), Ok("alice"));
        assert!(name("").is_err() && name("User:").is_err() && name("a\n").is_err());
    }
}
