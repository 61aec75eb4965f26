//! Rules for the groups in tokens, as `docs/acls.md` describes them.

use kafka_protocol::messages::CreateDelegationTokenRequest;
use klamm_base::ErrorCode::{self, TopicAuthorizationFailed};
use serde_json::json;

use super::rights::{self, ALLOW, DENY, acl, create, secured};
use super::tokens::{self, log_in, token};
use crate::audit::records;
use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::sasl::delegation_tokens;
use crate::sasl::login::{handshake, scram, send};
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
    at.ok(&format!("acl allow sso:ann read t {ADMIN}"));
    let without_claim = tokens::with_claims(json!({"sub": "ann"}));
    for node in &nodes {
        for partition in 0..3 {
            eventually("the right", || {
                (status(node, &[], partition) == 200).then_some(())
            });
            let path = format!("/topics/t/partitions/{partition}/records");
            assert_eq!(
                over_http(node.address(), &without_claim).get(&path).status,
                403
            );
        }
    }
}

#[test]
fn commands_explain_a_refusal_with_groups() {
    let node = with_topic(&["super.users=User:admin;Group:admins"]);
    let at = terminal(node.address());
    let ann = as_member(&at, "ann", &["payments", "interns"]);
    let shown = at.ok(&format!("whoami {ann}"));
    assert!(shown.starts_with("user          sso:ann\ngroups        interns\n              payments\npermissions   by ACLs\n"), "{shown}");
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
        "No, sso:ann may not describe topic t: the ACL is: deny Group:interns ALL on topic t from any host.\n"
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
        without.stdout.starts_with("No") && without.stderr.contains("ACLs for interns, payments")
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
        &["Group:ops has no such ACL"],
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
fn provider_names_local_users_only_if_the_operator_says_so() {
    let [mechanisms, keys, issuer, audience, ..] = tokens::settings();
    let without = [mechanisms, keys, issuer, audience];
    let data = tempfile::tempdir().unwrap();
    let said = launch(&without).data(data.path()).refused().stderr;
    assert!(
        said.contains("needs sasl.oauthbearer.user.prefix"),
        "{said}"
    );
    // With the second prefix, the provider's `min` would be the user `admin`.
    for (prefix, name, status) in [("", "admin", 200), ("ad", "min", 401)] {
        let prefix = format!("sasl.oauthbearer.user.prefix={prefix}");
        let broker = launch(&[&without[..], &[&prefix]].concat())
            .in_memory()
            .start();
        let http = over_http(broker.address(), &tokens::with_claims(json!({"sub": name})));
        assert_eq!(http.get("/console/api/users").status, status);
    }
}

#[test]
fn token_without_the_groups_claim_escapes_no_denial() {
    let node = with_topic(&["sasl.oauthbearer.users.without.groups=sso:app"]);
    create(
        &mut rights::connect(&node, "admin"),
        vec![acl("*", ALLOW, "WRITE topic t")],
    );
    let of = |name: &str| tokens::with_claims(json!({"sub": name}));
    for (name, expected) in [("ivy", Err(TopicAuthorizationFailed)), ("app", Ok(()))] {
        let mut client = node.connect();
        log_in(&mut client, &of(name));
        assert_eq!(write(&mut client), expected, "{name}");
    }
    let answer = over_http(node.address(), &of("ivy")).get("/topics/t");
    assert!(
        answer
            .body
            .contains("sasl.oauthbearer.users.without.groups"),
        "{answer:?}"
    );
    let at = terminal(node.address());
    at.file("ivy", of("ivy"));
    let shown = at.ok("whoami --mechanism OAUTHBEARER --password-file ivy");
    assert!(shown.contains("groups        unknown"), "{shown}");
}

#[test]
fn delegation_token_escapes_no_denial_and_is_named_in_the_audit_log() {
    let audited = ["delegation.token.secret.key=k", "audit.access.topics=*"];
    let node = with_topic(&[&audited[..], &records::ON].concat());
    let mut admin = rights::connect(&node, "admin");
    create(&mut admin, vec![acl("sso:ivy", ALLOW, "WRITE topic t")]);
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some("User".into()))
        .with_owner_principal_name(Some("sso:ivy".into()));
    let token = admin.call(3, &request);
    let mut holder = node.connect();
    let password = klamm_base::base64::encode(&token.hmac);
    assert_eq!(
        scram(&mut holder, &token.token_id, &password, ",tokenauth=true").error_code,
        0
    );
    assert_eq!(write(&mut holder), Err(TopicAuthorizationFailed));

    let at = terminal(node.address());
    records::wait_for(&at, ADMIN, &["User:sso:ivy denial Failure WRITE topic:t"]);
    let shown = at.ok(&format!("audit --principal admin {ADMIN}"));
    let naming = format!("(delegation token {}, created by admin)", &*token.token_id);
    assert_eq!(
        shown.matches(&naming).count(),
        2,
        "the login and the denial: {shown}"
    );
}

#[test]
fn audit_log_has_the_account_and_the_groups_of_a_token_or_why_it_is_rejected() {
    let named = ["sasl.oauthbearer.sub.claim.name=name"];
    let node = with_topic(&[&named[..], &records::ON].concat());
    let claims = json!({"sub": "7f3a", "name": "ann", "groups": ["ops"]});
    over_http(node.address(), &tokens::with_claims(claims)).get("/topics/t");
    // Like librdkafka, this client does not acknowledge the rejection.
    let mut client = node.connect();
    handshake(&mut client, "OAUTHBEARER");
    let foreign = tokens::with_claims(json!({"name": "bob", "aud": "other"}));
    send(
        &mut client,
        &format!("n,,\x01auth=Bearer {foreign}\x01\x01"),
    );

    let expected = [
        "User:sso:ann login Success HTTP Bearer",
        "User:sso:ann denial Failure DESCRIBE topic:t",
        "unknown login Failure OAUTHBEARER",
    ];
    let all = records::wait_for(&terminal(node.address()), ADMIN, &expected);
    let [login, denial, refusal] =
        expected.map(|it| all.iter().find(|one| records::summary(one) == it).unwrap());
    assert_eq!(login["user"]["groups"], json!([{"name": "ops"}]));
    assert_eq!(denial["actor"]["user"]["uid"], "7f3a");
    assert!(
        refusal["status_detail"]
            .to_string()
            .contains("its claim aud"),
        "{refusal}"
    );
}

#[test]
fn administrator_with_a_token_is_asked_before_the_last_password_goes() {
    let node = with_topic(&["super.users=User:admin;User:root;Group:admins"]);
    let at = terminal(node.address());
    let boss = as_member(&at, "boss", &["admins"]);
    for name in ["root", "other"] {
        at.ok(&format!("user create {name} {boss}"));
    }
    at.fails(
        1,
        &format!("user delete root {boss}"),
        &["while the identity provider is down"],
    );
    let http = over_http(node.address(), &token("boss", &["admins"]));
    http.delete("/console/api/user?name=root").error(40910);
    at.ok(&format!("user delete other {boss}"));
}

#[test]
fn denial_for_a_name_without_the_prefix_is_noticed() {
    let node = with_topic(&[]);
    let at = terminal(node.address());
    at.fails(
        0,
        &format!("acl deny ann read t {ADMIN}"),
        &["of that name is sso:ann"],
    );
    assert!(
        !at.run(&format!("acl deny sso:ann read t {ADMIN}"))
            .stderr
            .contains("warning")
    );
    let blank = json!([{
        "principal": "User: ", "permission": "ALLOW", "operation": "READ", "host": "*",
        "resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL",
    }]);
    Http::to(node.address())
        .as_user("admin", "x")
        .post("/console/api/acls", blank)
        .error(400);
}
