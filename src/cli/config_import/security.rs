//! Keys of TLS, SASL and access control whose values klamm cannot take over as they are. Pure.
//!
//! Invariant: a secured node never becomes an open one. What klamm cannot check is replaced by
//! something that denies more.

use super::{Change, Given};
use klamm_base::config::placeholder;

const AUTHORIZER: &str = "authorizer.class.name";
const STANDARD: &str = "StandardAuthorizer";
const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
const TLS_VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

/// How a key changes; `None` if its value can stay. `name` may be that of a key for one listener.
pub(super) fn change(name: &str, value: &str, given: &Given) -> Option<Change> {
    if name == AUTHORIZER {
        let class = value.trim().rsplit('.').next().unwrap_or_default();
        let stays = class.is_empty() || class == STANDARD || placeholder::is_in(value);
        return (!stays).then(|| Change::Replaced {
            value: STANDARD.into(),
            why: "klamm loads no Java classes; StandardAuthorizer takes the place of this one, and 'klamm acl' adds its ACLs".into(),
        });
    }
    if name == "allow.everyone.if.no.acl.found" {
        let has_rules = given
            .get(AUTHORIZER)
            .is_some_and(|it| !it.trim().is_empty());
        return (has_rules && !value.trim().eq_ignore_ascii_case("false")).then(|| Change::Replaced {
            value: "false".into(),
            why: "set to false: klamm has none of Kafka's ACLs yet, so everybody could do everything; set it again after you have added them".into(),
        });
    }
    if is(name, "sasl.enabled.mechanisms") {
        return only(&MECHANISMS, value);
    }
    if is(name, "ssl.enabled.protocols") {
        return only(&TLS_VERSIONS, value);
    }
    let of_scram = name.contains(".scram-sha-") && is(name, "sasl.jaas.config");
    of_scram.then(|| {
        Change::LeftOut(
            "Kafka's brokers authenticate with it, and klamm's nodes do not need it; 'klamm user create' adds SCRAM users".into(),
        )
    })
}

/// Removes the elements of a list that klamm does not support.
fn only(supported: &[&str], list: &str) -> Option<Change> {
    let all = list.split(',').map(str::trim).filter(|one| !one.is_empty());
    let is_known = |one: &&str| supported.contains(one) || placeholder::is_in(one);
    let (known, unknown): (Vec<&str>, Vec<&str>) = all.partition(is_known);
    let why = format!(
        "klamm does not support {}; it has {}",
        unknown.join(", "),
        supported.join(", ")
    );
    match (&known[..], &unknown[..]) {
        (_, []) => None,
        ([], _) => Some(Change::LeftOut(why)),
        _ => Some(Change::Replaced {
            value: known.join(","),
            why,
        }),
    }
}

fn is(name: &str, key: &str) -> bool {
    let rest = name.strip_suffix(key);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("listener.name."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(name: &str, value: &str) -> Option<Change> {
        super::change(name, value, &Given::new())
    }

    #[test]
    fn unknown_authorizers_are_replaced_and_never_dropped() {
        for class in [
            "kafka.security.authorizer.AclAuthorizer",
            "org.example.Ranger",
        ] {
            match change(AUTHORIZER, class) {
                Some(Change::Replaced { value, .. }) => assert_eq!(value, STANDARD),
                other => panic!("{class}: {other:?}"),
            }
        }
        for class in [
            "",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ] {
            assert_eq!(change(AUTHORIZER, class), None);
        }
    }

    #[test]
    fn supported_mechanisms_remain() {
        let key = "listener.name.sasl_ssl.sasl.enabled.mechanisms";
        assert_eq!(change(key, "PLAIN, SCRAM-SHA-256"), None);
        let Some(Change::Replaced { value, why }) = change(key, "GSSAPI,PLAIN") else {
            panic!("GSSAPI is not supported");
        };
        assert_eq!(value, "PLAIN");
        assert!(why.contains("GSSAPI"), "{why}");
        assert!(matches!(change(key, "GSSAPI"), Some(Change::LeftOut(_))));
    }
}
