//! The topics in which coordinators keep their state. Pure.

use crate::config::topic::TopicConfig;

pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
pub const TRANSACTION_STATE: &str = "__transaction_state";
pub const SHARE_GROUP_STATE: &str = "__share_group_state";

/// What a coordinator keeps in this topic; `None` for all other topics.
pub fn content(name: &str) -> Option<&'static str> {
    match name {
        CONSUMER_OFFSETS => Some("the committed offsets of all groups"),
        TRANSACTION_STATE => Some("the state of all transactions"),
        SHARE_GROUP_STATE => Some("the progress of all share groups"),
        _ => None,
    }
}

/// A restore ends all transactions, so it needs no coordinator's state of them.
pub fn is_never_uploaded(name: &str) -> bool {
    name == TRANSACTION_STATE
}

/// Whether the topic says how far groups have read.
pub fn has_progress_of_groups(name: &str) -> bool {
    name == CONSUMER_OFFSETS || name == SHARE_GROUP_STATE
}

/// Protects topics whose `cleanup.policy` was changed before such changes were refused. Returns
/// whether that was necessary.
pub fn protect(name: &str, config: &mut TopicConfig) -> bool {
    let is_wrong = config.cleanup_delete || !config.cleanup_compact;
    let is_protected = is_wrong && content(name).is_some();
    if is_protected {
        (config.cleanup_delete, config.cleanup_compact) = (false, true);
    }
    is_protected
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Overrides, Settings};

    #[test]
    fn existing_cleanup_policy_is_overridden() {
        for wrong in ["delete", "compact,delete", ""] {
            let own = Overrides::from([("cleanup.policy".to_owned(), wrong.to_owned())]);
            let resolved = || TopicConfig::resolve(&Settings::default(), &own);
            let mut config = resolved();
            assert!(protect(TRANSACTION_STATE, &mut config));
            assert!(config.cleanup_compact && !config.cleanup_delete);
            assert!(!protect("orders", &mut resolved()));
        }
    }
}
