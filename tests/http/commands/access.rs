//! Logins, TLS and the rights on subjects.

use klamm_base::metadata::access::{AclOperation, AclResourceType};

use super::with_files;
use crate::cli::served::Served;
use crate::cli::terminal::Terminal;
use crate::http::secured;

const ADMIN: &str = "--user admin --password-file secret --mechanism PLAIN";
const ALICE: &str = "--user alice --password-file secret --mechanism PLAIN";

#[test]
fn user_gets_the_subjects_that_the_tips_name() {
    let node = secured::node(&[]);
    let at = with_files(Terminal::at(&node));
    at.file("secret", "secret\n");
    let admin = |line: &str| at.ok(&format!("{line} {ADMIN}"));
    admin("topic create orders");
    admin("acl allow alice read,write orders");
    at.fails(1, "schema list", &["needs authentication", "--user"]);

    let register = format!("schema register orders-value 1.avsc {ALICE}");
    let grant = "acl allow alice write --subject orders-value";
    at.fails(1, &register, &[&format!("klamm {grant}")]);
    admin(grant);
    at.ok(&register);
    assert_eq!(
        at.ok(&format!("schema list --names {ALICE}")),
        "orders-value\n"
    );
    at.ok_with("{\"id\":1}", &format!("produce orders --encode {ADMIN}"));
    let consume = format!("consume orders --from-beginning -e --decode {ALICE}");
    at.fails(
        1,
        &consume,
        &["klamm acl allow alice read --subject SUBJECT"],
    );
    admin("acl allow alice read --subject 'orders-*'");
    assert_eq!(at.ok(&consume), "{\"id\":1}\n");

    let why = admin("acl why alice read --subject orders-key");
    assert!(
        why.starts_with("Yes") && why.contains("subjects orders-*"),
        "{why}"
    );
    assert!(admin("acl why alice delete --subject orders-value").starts_with("No"));
    let rules = |more: &str| at.json(&format!("acl list {more} {ADMIN}"));
    assert_eq!(rules("").as_array().unwrap().len(), 4);
    assert_eq!(rules("--subject orders-key")[0]["resource_type"], "SUBJECT");
    admin("acl remove alice read --subject 'orders-*'");
    at.fails(1, &consume, &["READ"]);
    admin("acl remove alice --yes");
    assert_eq!(admin("acl list"), "No rules.\n");
    assert_eq!(at.ok(&format!("schema list --names {ALICE}")), "");
}

#[test]
fn profile_gives_tls_and_the_login() {
    let at = with_files(Terminal::without_broker());
    let node = Served::start(&at, "--secure --data data --listen 127.0.0.1:0");
    let (profile, address) = ("--profile ./.config/klamm/secure.toml", node.address());
    at.ok(&format!("topic create t {profile}"));
    at.ok_with(
        "{\"id\":1}",
        &format!("produce t --value-schema 1.avsc {profile}"),
    );
    let consume = "consume t --from-beginning -e --decode";
    let properties = "--command-config data/security/client.properties";
    assert_eq!(at.ok(&format!("{consume} {properties}")), "{\"id\":1}\n");

    let named = format!("schema list --registry https://{address}");
    at.fails(1, &named, &["unknown CA", "--registry-ca"]);
    at.fails(
        1,
        &format!("{named} --registry-ca data/security/ca.pem"),
        &["needs authentication"],
    );
    at.ok(&format!("{named} {profile} --registry-same-login"));
    at.fails(1, &format!("schema list -b {address}"), &["TLS"]);
}

#[test]
fn rules_use_the_registrys_spelling_of_a_subject() {
    let node = secured::node(&[]);
    let at = with_files(Terminal::at(&node));
    at.file("secret", "secret\n");
    let admin = |line: &str| at.ok(&format!("{line} {ADMIN}"));
    admin("schema register z1 1.avsc");
    admin("acl allow alice read --subject '*'");
    let show = format!("schema show z1 {ALICE}");
    for subject in [":.:z1", "':.:z*'"] {
        admin(&format!("acl deny alice read --subject {subject}"));
        at.fails(1, &show, &["READ"]);
        assert!(admin("acl why alice read --subject :.:z1").starts_with("No"));
        admin(&format!("acl remove alice read --subject {subject}"));
        at.ok(&show);
    }
    let everything = format!("acl deny alice read --subject ':.:*' {ADMIN}");
    at.fails(2, &everything, &["default context"]);

    let (read, subject) = (AclOperation::Read, AclResourceType::Subject);
    secured::allow(&node, "bob", read, subject, ":.:z1");
    assert!(admin("acl why bob read --subject :.:z1").starts_with("No"));
    admin("acl allow bob read --subject z1");
    admin("acl remove bob read --subject :.:z1");
    let rules = admin("acl list bob");
    assert!(
        rules.contains("subject z1") && !rules.contains(":.:"),
        "{rules}"
    );
}
