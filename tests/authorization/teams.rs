//! Rules for the groups in tokens, as `docs/acls.md` describes them.

use klamm_base::ErrorCode::{self, TopicAuthorizationFailed};
use serde_json::json;

use super::rights::{self, ALLOW, DENY, acl, create, secured};
use super::tokens::{self, log_in, token};
use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::sasl::delegation_tokens;
use crate::support::everyday::batch;
use crate::support::process::{BrokerProcess, Launch};
use crate::support::waiting::eventually;
use crate::support::{Client, TestNode};

const ADMIN: &str = "--user admin --mechanism PLAIN --password-file password";

fn launch(settings: &[&str]) -> Launch {
    let secured = secured([]);
    Launch::with(&[&secured.each_ref().map(String::as_str), settings].concat())
}

fn terminal(address: impl ToString) -> Terminal {
    let at = Terminal::of(address.to_string());
    at.file("password", "x");
    at
}

/// The options of a command for this user.
fn as_member(at: &Terminal, name: &str, groups: &[&str]) -> String {
    at.file(name, token(name, groups));
    format!("--mechanism OAUTHBEARER --password-file {name}")
}

fn over_http(address: std::net::SocketAddr, token: &str) -> Http {
    Http::to(address).with("authorization", &format!("Bearer {token}"))
}

fn write(client: &mut Client) -> Result<(), ErrorCode> {
    client.try_produce("t", 0, 1, batch(&[b"x"])).map(drop)
}

fn with_topic(settings: &[&str]) -> TestNode {
    let node = rights::start([], &[&tokens::settings(), settings].concat());
    let mut admin = rights::connect(&node, "admin");
    admin.create_topic("t", &[]);
    let rules = [
        (ALLOW, "WRITE topic t"),
        (ALLOW, "READ topic t"),
        (ALLOW, "READ group g"),
    ];
    create(
        &mut admin,
        rules
            .map(|(how, right)| acl("Group:payments", how, right))
            .into(),
    );
    create(&mut admin, vec![acl("Group:interns", DENY, "ALL topic t")]);
    node
}

#[test]
fn new_login_replaces_the_groups_of_an_open_connection() {
    let node = with_topic(&[]);
    for later in [&["ops"][..], &["payments", "interns"]] {
        let mut ann = node.connect();
        log_in(&mut ann, &token("ann", &["payments"]));
        assert_eq!(write(&mut ann), Ok(()));
        log_in(&mut ann, &token("ann", later));
        assert_eq!(write(&mut ann), Err(TopicAuthorizationFailed), "{later:?}");
    }
}

#[test]
fn rights_of_a_group_end_with_the_token() {
    let node = with_topic(&[]);
    let mut ann = node.connect();
    log_in(
        &mut ann,
        &tokens::with_claims(json!({"groups": "payments", "exp": 2})),
    );
    let request = crate::support::everyday::produce_request("t", 0, 1, batch(&[b"x"]));
    eventually("the end of the session", || ann.try_call(7, &request).err());
}

#[test]
fn user_of_a_provider_gets_no_login_that_escapes_its_groups() {
    let node = with_topic(&["delegation.token.secret.key=k"]);
    let created = |client: &mut Client| {
        ErrorCode::try_from_code(delegation_tokens::create(client, "bob").error_code)
    };
    for groups in [&["interns"][..], &[]] {
        let mut ann = node.connect();
        log_in(&mut ann, &token("ann", groups));
        assert_eq!(
            created(&mut ann),
            Some(ErrorCode::DelegationTokenRequestNotAllowed)
        );
    }
    assert_eq!(created(&mut rights::connect(&node, "admin")), None);
    terminal(node.address()).fails(
        1,
        &format!("user create sso:ann {ADMIN}"),
        &["sasl.oauthbearer.user.prefix"],
    );
}

#[test]
fn denial_for_a_group_is_never_answered_with_a_rule_that_allows() {
    let node = with_topic(&[]);
    let at = terminal(node.address());
    at.ok(&format!("acl deny Group:guests write '*' {ADMIN}"));
    let refused = at.pipe(
        "x\n",
        &format!(
            "produce t {}",
            as_member(&at, "ann", &["payments", "guests"])
        ),
    );
    assert!(
        refused.code == Some(1) && !refused.stderr.contains("idempotent-write"),
        "{}",
        refused.stderr
    );
    let problems = at.ok(&format!("doctor {ADMIN}"));
    assert!(
        problems.contains("--member-of guests") && !problems.contains("acl allow"),
        "{problems}"
    );
    let answer = over_http(node.address(), &token("ann", &["interns"])).get("/topics/t");
    assert!(
        answer.body.contains("deny Group:interns") && !answer.body.contains("acl allow"),
        "{answer:?}"
    );
}

#[test]
fn consumer_instance_ends_when_the_groups_of_its_user_change() {
    let node = with_topic(&[]);
    let call = |groups: &[&str], method: &str, path: &str, body: &str| {
        let http = over_http(node.address(), &token("ann", groups));
        http.call(method, &format!("/consumers/g{path}"), body)
            .status
    };
    assert_eq!(call(&["payments"], "POST", "", r#"{"name":"a"}"#), 200);
    let subscription = "/instances/a/subscription";
    assert_eq!(call(&["payments"], "GET", subscription, ""), 200);
    assert_eq!(call(&["payments", "interns"], "GET", subscription, ""), 404);
    assert_eq!(
        call(&["payments", "interns"], "POST", "", r#"{"name":"a"}"#),
        200
    );
}

#[test]
fn http_has_the_groups_on_every_node() {
    let secret = ["cluster.secret=0123456789abcdef"];
    let nodes = launch(&[&tokens::settings()[..], &secret].concat())
        .in_memory()
        .start_cluster(3);
    let at = terminal(nodes[0].bootstrap());
    eventually("three nodes", || {
        let created = at.run(&format!(
            "topic create t --partitions 3 --replication-factor 3 {ADMIN}"
        ));
        (created.code == Some(0)).then_some(())
    });
    // Each partition has another leader, so most of these requests pass through a second node.
    at.ok(&format!("acl deny Group:interns read t {ADMIN}"));
    at.ok(&format!("acl allow Group:payments read t {ADMIN}"));
    let status = |node: &BrokerProcess, groups: &[&str], partition: i32| {
        let path = format!("/topics/t/partitions/{partition}/records");
        over_http(node.address(), &token("ann", groups))
            .get(&path)
            .status
    };
    for node in &nodes {
        for partition in 0..3 {
            eventually("the right", || {
                (status(node, &["payments"], partition) == 200).then_some(())
            });
            assert_eq!(status(node, &["payments", "interns"], partition), 403);
            assert_eq!(status(node, &[], partition), 403);
        }
    }
}

#[test]
fn commands_explain_a_refusal_with_groups() {
    let node = with_topic(&["super.users=User:admin;Group:admins"]);
    let at = terminal(node.address());
    let ann = as_member(&at, "ann", &["payments", "interns"]);
    let shown = at.ok(&format!("whoami {ann}"));
    assert!(shown.starts_with("user          sso:ann\ngroups        interns\n              payments\nrights        by ACLs\n"), "{shown}");
    assert!(shown.contains("(in 59 minutes)"), "{shown}");
    let boss = at.json(&format!("whoami {}", as_member(&at, "boss", &["admins"])));
    assert_eq!(
        (&boss["is_super_user"], &boss["groups"]),
        (&json!(true), &json!(["admins"]))
    );
    // The provider's admin is not the cluster's.
    let other = at.json(&format!("whoami {}", as_member(&at, "admin", &[])));
    assert_eq!(
        (&other["is_super_user"], &other["principal"]),
        (&json!(false), &json!("User:sso:admin"))
    );

    at.fails(1, &format!("consume t {ann}"), &["'klamm whoami' shows"]);
    let problems = at.ok(&format!("doctor {ADMIN}"));
    let advised = problems.split('`').nth(1).expect(&problems);
    assert_eq!(
        at.ok(&format!("{} {ADMIN}", advised.trim_start_matches("klamm "))),
        "No, sso:ann may not describe topic t: the rule is: deny Group:interns ALL on topic t from any host.\n"
    );
    let why = |words: &str| at.run(&format!("acl why {words} {ADMIN}"));
    assert!(
        why("sso:ann read t --member-of payments")
            .stdout
            .starts_with("Yes")
    );
    assert!(why("Group:payments read t").stdout.starts_with("Yes"));
    assert!(
        why("x read t --member-of admins")
            .stdout
            .contains("Group:admins is in super.users")
    );
    let without = why("sso:ann read t");
    assert!(
        without.stdout.starts_with("No") && without.stderr.contains("rules for interns, payments")
    );

    at.run(&format!("consume t {}", as_member(&at, "bob", &["ops"])));
    assert!(
        at.ok(&format!("doctor {ADMIN}"))
            .contains("the groups in its token are ops.")
    );
}

#[test]
fn user_named_like_a_group_stays_a_user() {
    let node = with_topic(&[]);
    let at = terminal(node.address());
    // As release 0.5 stored `klamm acl allow Group:ops`.
    create(
        &mut rights::connect(&node, "admin"),
        vec![acl("User:Group:ops", ALLOW, "WRITE topic t")],
    );
    let mut ann = node.connect();
    log_in(&mut ann, &token("ann", &["ops"]));
    assert_eq!(write(&mut ann), Err(TopicAuthorizationFailed));
    let list = at.ok(&format!("acl list {ADMIN}"));
    assert!(
        list.contains("\nUser:Group:ops ") && list.contains("\nGroup:payments "),
        "{list}"
    );
    at.fails(
        1,
        &format!("acl remove Group:ops write t {ADMIN}"),
        &["no such rule of Group:ops"],
    );
    at.ok(&format!("acl remove User:Group:ops write t {ADMIN}"));
}

#[test]
fn last_administrators_are_not_locked_out_through_a_group() {
    let node = with_topic(&[]);
    let at = terminal(node.address());
    at.ok(&format!(
        "acl allow Group:ops alter,describe-configs --cluster {ADMIN}"
    ));
    let ann = as_member(&at, "ann", &["ops", "devs"]);
    for change in ["remove Group:ops alter", "deny Group:devs alter"] {
        at.fails(
            1,
            &format!("acl {change} --cluster {ann}"),
            &["no known user could"],
        );
    }
    at.ok(&format!("acl deny Group:interns alter --cluster {ann}"));
}

#[test]
fn rules_without_the_claim_are_noticed_until_it_is_set() {
    let [without @ .., claim] = tokens::settings();
    let mut broker = launch(&without).on_own_port().start();
    let at = terminal(broker.bootstrap());
    let unset = "sasl.oauthbearer.groups.claim.name is not set";
    at.fails(
        0,
        &format!("acl allow Group:ops describe --cluster {ADMIN}"),
        &[unset],
    );
    at.fails(
        1,
        &format!("acl deny Group:interns read t {ADMIN}"),
        &[unset],
    );
    at.fails(0, &format!("acl list {ADMIN}"), &[unset]);
    let ann = as_member(&at, "ann", &["ops"]);
    assert_eq!(at.json(&format!("whoami {ann}"))["groups"], json!([]));
    assert!(
        at.ok(&format!("acl why Group:ops describe --cluster {ADMIN}"))
            .starts_with("No")
    );

    broker.stop();
    broker.start_with(&[&format!("listener.name.plaintext.oauthbearer.{claim}")]);
    broker.wait_until_it_says("allow Group:ops DESCRIBE");
    at.ok(&format!("acl deny Group:interns read t {ADMIN}"));
    at.ok(&format!("acl list {ann}"));
}

#[test]
fn node_warns_if_a_provider_can_name_local_users() {
    let [mechanisms, keys, audience, ..] = tokens::settings();
    let name = "sasl.oauthbearer.sub.claim.name=preferred_username";
    for (prefix, warns) in [(&[][..], true), (&["sasl.oauthbearer.user.prefix="], false)] {
        let broker = launch(&[&[mechanisms, keys, audience, name], prefix].concat())
            .in_memory()
            .start();
        assert_eq!(
            broker.said().contains("set sasl.oauthbearer.user.prefix"),
            warns
        );
        let token = tokens::with_claims(json!({"preferred_username": "admin"}));
        let session = over_http(broker.address(), &token)
            .get("/console/api/session")
            .ok();
        assert_eq!(session["principal"], "User:admin");
    }
}
