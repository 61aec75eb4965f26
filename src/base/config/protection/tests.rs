//! Which changes of a configuration count as a loss.

use super::*;
use crate::config::{Inputs, load};

const AUTHORIZER: &str = "authorizer.class.name=StandardAuthorizer";
const SASL: &str = "listeners=SASL_PLAINTEXT://:9092";
const TLS: [&str; 2] = ["listeners=SSL://:9092", "ssl.keystore.location=/k.pem"];
const TRUSTED: &str = "ssl.truststore.location=/ca.pem";

fn protection(set: &[&str]) -> Protection {
    let set = set.iter().map(|text| (*text).to_owned()).collect();
    let inputs = Inputs {
        set,
        ..Inputs::default()
    };
    Protection::of(&load(inputs).unwrap())
}

fn lost(before: &[&str], now: &[&str], standard: Standard) -> Vec<&'static str> {
    let losses = protection(now).losses(&protection(before), standard);
    losses.iter().map(|loss| loss.key).collect()
}

#[test]
fn key_that_is_left_out_is_a_loss_and_its_explicit_default_is_not() {
    let mutual = [TLS[0], TLS[1], TRUSTED, "ssl.client.auth=required"];
    let oauth = [SASL, "sasl.enabled.mechanisms=OAUTHBEARER"];
    for (rest, key, value, default) in [
        (&[][..], "authorizer.class.name", "StandardAuthorizer", ""),
        (&[], "listeners", "SASL_PLAINTEXT://:1", "PLAINTEXT://:1"),
        (
            &[],
            PROTOCOL,
            "PLAINTEXT:SASL_PLAINTEXT",
            "PLAINTEXT:PLAINTEXT",
        ),
        (&mutual[..3], "ssl.client.auth", "required", "none"),
        (&TLS, "ssl.enabled.protocols", "TLSv1.3", "TLSv1.2,TLSv1.3"),
        (
            &mutual,
            "ssl.principal.mapping.rules",
            "RULE:^CN=(a)$/$1/",
            "DEFAULT",
        ),
        (&[SASL], "sasl.enabled.mechanisms", "PLAIN", "SCRAM-SHA-256"),
        (&[SASL], "connections.max.reauth.ms", "1000", "0"),
        (&oauth, "sasl.oauthbearer.expected.issuer", "a", "b"),
        (&oauth, "sasl.oauthbearer.expected.audience", "a", ""),
        (&oauth, "sasl.oauthbearer.clock.skew.seconds", "0", "30"),
    ] {
        let (set, explicit) = (format!("{key}={value}"), format!("{key}={default}"));
        let (before, now) = ([rest, &[&set]].concat(), [rest, &[&explicit]].concat());
        assert_eq!(lost(&before, rest, Standard::LastStart), [key]);
        assert_eq!(lost(&before, rest, Standard::OtherNode), [key]);
        assert_eq!(lost(&before, &now, Standard::LastStart), [""; 0], "{key}");
        assert_eq!(lost(rest, &before, Standard::LastStart), [""; 0], "{key}");
    }
}

#[test]
fn general_key_does_not_replace_that_of_a_listener() {
    let rest = [
        TLS[0],
        TLS[1],
        "ssl.client.auth=required",
        "ssl.truststore.location=/all.pem",
    ];
    let own = "listener.name.ssl.ssl.truststore.location=/few.pem";
    let losses = protection(&rest).losses(
        &protection(&[&rest[..], &[own]].concat()),
        Standard::LastStart,
    );
    assert_eq!(
        listed(&losses),
        "listener.name.ssl.ssl.truststore.location is not set, instead of '/few.pem'"
    );
    let rest = [
        "listeners=SASL_SSL://:9092",
        TLS[1],
        TRUSTED,
        "ssl.client.auth=required",
    ];
    let before = [
        &rest[..],
        &["listener.name.sasl_ssl.ssl.client.auth=required"],
    ]
    .concat();
    assert_eq!(lost(&before, &rest, Standard::LastStart), [CLIENT_AUTH]);
}

#[test]
fn keys_can_move_and_go_if_no_client_gains() {
    let plain = "sasl.jaas.config=a.PlainLoginModule required user_a=\"hunter2\";";
    for (before, now) in [
        (
            vec![
                TLS[0],
                TLS[1],
                TRUSTED,
                "listener.name.ssl.ssl.client.auth=required",
            ],
            vec![TLS[0], TLS[1], TRUSTED, "ssl.client.auth=required"],
        ),
        (
            vec![
                TLS[0],
                TLS[1],
                "ssl.client.auth=required",
                "ssl.truststore.location=/a",
            ],
            vec![
                TLS[0],
                TLS[1],
                "ssl.client.auth=required",
                "ssl.truststore.certificates=x",
            ],
        ),
        (
            vec![TLS[0], TLS[1], "ssl.truststore.location=/unused"],
            TLS.to_vec(),
        ),
        (
            vec![
                SASL,
                "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
                plain,
            ],
            vec![SASL],
        ),
        (
            vec![AUTHORIZER, "allow.everyone.if.no.acl.found=true"],
            vec![AUTHORIZER],
        ),
    ] {
        for standard in [Standard::LastStart, Standard::OtherNode] {
            assert_eq!(lost(&before, &now, standard), [""; 0], "{before:?}");
        }
        let text = protection(&before).to_text();
        assert!(!text.contains("hunter2"), "{text}");
        assert_eq!(Protection::parse(&text), Some(protection(&before)));
    }
}

#[test]
fn no_explicit_value_opens_one_node_of_a_cluster() {
    let everyone = "allow.everyone.if.no.acl.found=true";
    for (others, own, key) in [
        (
            &[AUTHORIZER][..],
            &["authorizer.class.name="][..],
            "authorizer.class.name",
        ),
        (
            &[AUTHORIZER],
            &[AUTHORIZER, everyone],
            "allow.everyone.if.no.acl.found",
        ),
        (
            &[SASL],
            &["listeners=PLAINTEXT://localhost:9092"],
            LISTENERS,
        ),
        (
            &[SASL],
            &["listeners=SASL_PLAINTEXT://:1,PLAINTEXT://:2"],
            LISTENERS,
        ),
        (&["listeners=SASL_SSL://:1", TLS[1]], &[SASL], LISTENERS),
    ] {
        assert_eq!(lost(others, own, Standard::OtherNode), [key], "{own:?}");
        assert_eq!(lost(others, own, Standard::LastStart), [""; 0], "{own:?}");
    }
}

#[test]
fn administrator_can_add_a_listener_for_the_same_machine() {
    let rescue = "listeners=SASL_PLAINTEXT://:9092,PLAINTEXT://127.0.0.1:9099";
    assert_eq!(lost(&[SASL], &[rescue], Standard::OtherNode), [""; 0]);
    let open = "listeners=PLAINTEXT://:9092";
    assert_eq!(lost(&[rescue], &[open], Standard::OtherNode), [LISTENERS]);
}

#[test]
fn cluster_enforces_what_all_other_nodes_have() {
    let (open, secured) = (protection(&[]), protection(&[AUTHORIZER]));
    assert!(secured.is_secured() && !open.is_secured());
    let count = |others: &[Protection]| open.losses_against_all(others).len();
    assert_eq!(count(&[secured.clone(), secured.clone()]), 1);
    assert_eq!(count(&[secured, open.clone()]), 0);
    assert_eq!(count(&[]), 0);
}

#[test]
fn renamed_listener_keeps_its_restrictions() {
    let map = "listener.security.protocol.map=OLD:SSL,NEW:SSL";
    let before = [
        map,
        TLS[1],
        TRUSTED,
        "listeners=OLD://:1",
        "listener.name.old.ssl.client.auth=required",
    ];
    let now = [
        map,
        TLS[1],
        TRUSTED,
        "listeners=NEW://:1",
        "listener.name.new.ssl.client.auth=required",
    ];
    for standard in [Standard::LastStart, Standard::OtherNode] {
        assert!(lost(&before, &now[..4], standard).contains(&CLIENT_AUTH));
        assert_eq!(lost(&before, &now, standard), [""; 0]);
    }
}

#[test]
fn empty_variable_counts_as_left_out() {
    let inputs = Inputs {
        environment: vec![("KLAMM_AUTHORIZER_CLASS_NAME".into(), String::new())],
        ..Inputs::default()
    };
    let now = Protection::of(&load(inputs).unwrap());
    assert!(
        now.check_against_last_start(&protection(&[AUTHORIZER]))
            .is_err()
    );
}

#[test]
fn http_address_keeps_its_listener_unless_the_key_names_another() {
    let rest = "rest.proxy.listener=0.0.0.0:8082";
    let open_first = ["listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", rest];
    let with = |key| [open_first[0], rest, key];
    let chosen = with("http.security.listener.name=SASL_PLAINTEXT");
    let sasl_first = ["listeners=SASL_PLAINTEXT://:2,PLAINTEXT://:1", rest];
    let explicit = with("http.security.listener.name=PLAINTEXT");
    let (last, other, none) = (Standard::LastStart, Standard::OtherNode, [""; 0]);
    assert_eq!(lost(&chosen, &open_first, last), [SECURITY_LISTENER]);
    assert_eq!(lost(&chosen, &open_first, other), [SECURITY_LISTENER]);
    assert_eq!(lost(&sasl_first, &open_first, last), [SECURITY_LISTENER]);
    assert_eq!(lost(&chosen, &explicit, last), none);
    assert_eq!(lost(&chosen, &sasl_first, last), none);
    assert_eq!(lost(&chosen, &open_first[..1], last), none);
    assert_eq!(lost(&open_first, &sasl_first, last), none);
}

#[test]
fn open_http_address_is_a_loss_against_nodes_that_are_known_to_have_none() {
    let listeners = "listeners=SASL_PLAINTEXT://:2,PLAINTEXT://localhost:1";
    let with = |address| [listeners, "http.security.listener.name=PLAINTEXT", address];
    let open = with("schema.registry.listener=:8081");
    let local = with("schema.registry.listener=localhost:8081");
    let (other, none) = (Standard::OtherNode, [""; 0]);
    assert_eq!(lost(&[listeners], &open, other), [LISTENERS]);
    assert_eq!(lost(&[listeners], &local, other), none);
    assert_eq!(lost(&open, &open, other), none);

    let mut released: serde_json::Value = protection(&open).to_text().parse().unwrap();
    released.as_object_mut().unwrap().remove("http").unwrap();
    let released = Protection::parse(&released.to_string()).unwrap();
    assert_eq!(protection(&open).losses(&released, other), []);
}

#[test]
fn nodes_must_read_the_same_groups_and_names() {
    let oauth = [SASL, "sasl.enabled.mechanisms=OAUTHBEARER"];
    for key in [
        "sasl.oauthbearer.groups.claim.name",
        "sasl.oauthbearer.user.prefix",
    ] {
        let [first, other, empty] = ["a", "b", ""].map(|value| format!("{key}={value}"));
        let [first, other, empty] = [&first, &other, &empty].map(|it| [oauth[0], oauth[1], it]);
        assert_eq!(lost(&first, &oauth, Standard::LastStart), [key]);
        for own in [&oauth[..], &other, &empty] {
            assert_eq!(lost(&first, own, Standard::OtherNode), [key], "{own:?}");
        }
        assert_eq!(lost(&oauth, &first, Standard::OtherNode), [""; 0]);
    }
}
