//! The identity of a client.

use std::fmt;
use std::sync::Arc;

/// An authenticated client (`KafkaPrincipal`). Printed as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principal {
    name: Arc<str>,
}

/// The type of all principals that klamm creates.
const USER: &str = "User";

impl Principal {
    pub fn user(name: &str) -> Self {
        Self { name: name.into() }
    }

    /// The principal of clients that are not authenticated.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The name without its type.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether an ACL or a list of super users names this principal with `text`.
    #[inline]
    pub fn is(&self, text: &str) -> bool {
        text.strip_prefix(USER)
            .and_then(|rest| rest.strip_prefix(':'))
            .is_some_and(|name| name == &*self.name)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{USER}:{}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_named_with_their_type() {
        let alice = Principal::user("alice");
        assert_eq!(alice.to_string(), "User:alice");
        assert!(alice.is("User:alice"));
        assert!(!alice.is("alice") && !alice.is("User:bob") && !alice.is("Group:alice"));
    }
}
