//! Reads the groups in the claims of a token. Pure.
//!
//! Invariant: a token with an incomplete list of groups is rejected. A dropped group would lift its denials.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::claim::{Found, elements_of, find};
use crate::security::Groups;

const GROUPS_MAX: usize = 1000;
/// Each parent of a group takes memory.
const DEPTH_MAX: usize = 32;

/// `None` if the token lacks the claim. The error is the reason to reject the token.
pub(super) fn read(claims: &Map<String, Value>, name: &str) -> Result<Option<Arc<Groups>>, String> {
    let malformed = || format!("its claim {name} is not a string or a list of strings");
    let value = match find(claims, name) {
        _ if is_elsewhere(claims, name) => {
            return Err(format!(
                "the provider has replaced its claim {name} with a reference, as Entra ID does above 200 groups; configure it to send only the groups that are assigned to the application"
            ));
        }
        Found::Nothing => return Ok(None),
        Found::NoObject => return Err(malformed()),
        Found::Value(value) => value,
    };
    let listed = elements_of(value);
    if listed.len() > GROUPS_MAX {
        return Err(format!(
            "its claim {name} has {} groups, and klamm accepts {GROUPS_MAX}",
            listed.len()
        ));
    }
    let names: Option<Vec<&str>> = listed.iter().map(Value::as_str).collect();
    let names = names.ok_or_else(malformed)?;
    if names.iter().any(|it| it.matches('/').count() > DEPTH_MAX) {
        return Err(format!(
            "a group in its claim {name} has more than {DEPTH_MAX} levels"
        ));
    }
    Ok(Some(Groups::named(&names)))
}

/// Whether the token only says where the claim can be fetched (OpenID Connect Core, 5.6.2).
fn is_elsewhere(claims: &Map<String, Value>, name: &str) -> bool {
    // Entra ID writes this instead in tokens that must fit into a URL.
    if name == "groups" && claims.contains_key("hasgroups") {
        return true;
    }
    let moved = claims.get("_claim_names").and_then(Value::as_object);
    moved.is_some_and(|moved| !matches!(find(moved, name), Found::Nothing))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn groups(name: &str, claims: Value) -> Result<Vec<String>, String> {
        let groups = read(claims.as_object().unwrap(), name)?.ok_or("missing")?;
        Ok(groups.names().map(str::to_owned).collect())
    }

    #[test]
    fn claim_is_a_text_or_a_list_and_names_stay_as_they_are() {
        let list = json!({"groups": ["ops", "/ops", "Ops", "ops"]});
        assert_eq!(groups("groups", list).unwrap(), ["/ops", "Ops", "ops"]);
        let text = json!({"groups": "CN=a b,OU=c"});
        assert_eq!(groups("groups", text).unwrap(), ["CN=a b,OU=c"]);
        assert_eq!(
            groups("groups", json!({"roles": ["a"]})),
            Err("missing".into())
        );
        assert_eq!(groups("groups", json!({"groups": []})), Ok(vec![]));
    }

    #[test]
    fn exact_name_comes_before_a_path() {
        let both = json!({"a.b": "exact", "a": {"b": "nested"}});
        assert_eq!(groups("a.b", both).unwrap(), ["exact"]);
        let client = json!({"resource_access": {"my.app": {"roles": ["r"]}, "my": {}}});
        assert_eq!(
            groups("resource_access.my.app.roles", client).unwrap(),
            ["r"]
        );
        assert_eq!(groups("a.b", json!({"a": {}})), Err("missing".into()));
    }

    #[test]
    fn groups_are_never_dropped() {
        for (name, claims, reason) in [
            ("groups", json!({"groups": ["a", 7]}), "list of strings"),
            ("groups", json!({"groups": [["a"]]}), "list of strings"),
            ("groups", json!({"groups": {"a": true}}), "list of strings"),
            ("groups", json!({"groups": null}), "list of strings"),
            ("groups", json!({"groups": "/".repeat(33)}), "32 levels"),
            ("a.b", json!({"a": ["b"]}), "list of strings"),
            ("groups", json!({"groups": vec!["a"; 1001]}), "1001 groups"),
            (
                "groups",
                json!({"_claim_names": {"groups": "src1"}}),
                "Entra",
            ),
            ("a.b", json!({"_claim_names": {"a": "src1"}}), "Entra"),
            ("groups", json!({"hasgroups": true}), "Entra"),
        ] {
            let error = groups(name, claims).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
        let other = json!({"roles": "a", "_claim_names": {"groups": "src1"}});
        assert_eq!(groups("roles", other).unwrap(), ["a"]);
    }
}
