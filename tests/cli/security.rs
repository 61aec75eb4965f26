//! A secured broker, from creating users to access rules, with the commands that users type.

use std::os::unix::fs::PermissionsExt;

use crate::cli::served::Served;
use crate::cli::terminal::Terminal;
use crate::support::process::{BrokerProcess, Launch};

const ADMIN: &str = "[name=admin,password=admin-secret]";

/// A broker that requires a login and has access control.
fn secured_broker() -> BrokerProcess {
    Launch::with(&[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:admin",
        "connection.failed.authentication.delay.ms=0",
        "group.initial.rebalance.delay.ms=0",
    ])
    .arguments(&["--add-scram", ADMIN])
    .in_memory()
    .start()
}

/// The files with which admin and alice log in.
fn terminal(broker: &BrokerProcess) -> Terminal {
    let at = Terminal::of(broker.bootstrap());
    // As Windows saves it.
    at.file(
        "admin.properties",
        "\u{feff}security.protocol=SASL_PLAINTEXT\r\nsasl.mechanism=SCRAM-SHA-256\r\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\r\n  username=\"admin\" \\\r\n  password=\"admin-secret\";\r\n",
    );
    at.file("alice", "alice-secret\n");
    at
}

const AS_ADMIN: &str = "--command-config admin.properties";
const AS_ALICE: &str = "--user alice --password-file alice";

#[test]
fn user_gets_the_rights_that_the_tips_name() {
    let broker = secured_broker();
    let at = terminal(&broker);
    at.ok(&format!("topic create orders {AS_ADMIN}"));
    at.ok(&format!(
        "user create alice --new-password-file alice {AS_ADMIN}"
    ));
    assert_eq!(at.ok(&format!("topic list --names {AS_ALICE}")), "");

    let produce = format!("produce orders {AS_ALICE}");
    let grant = "acl allow alice write orders";
    at.pipe("one\n", &produce).failed(
        1,
        &produce,
        &["TOPIC_AUTHORIZATION_FAILED", &format!("klamm {grant}")],
    );
    at.ok(&format!("{grant} {AS_ADMIN}"));
    at.ok_with("one\n", &produce);

    let consume =
        format!("consume orders --group billing --from-beginning --exit-at-end {AS_ALICE}");
    at.fails(
        1,
        &consume,
        &["AUTHORIZATION_FAILED", "klamm acl allow alice read"],
    );
    at.ok(&format!(
        "acl allow alice read orders --group billing {AS_ADMIN}"
    ));
    assert_eq!(at.ok(&consume), "one\n");

    let why = |what: &str| at.ok(&format!("acl why alice {what} {AS_ADMIN}"));
    assert!(
        why("write orders")
            .starts_with("Yes, alice may write topic orders: the ACL is: allow User:alice WRITE")
    );
    assert!(why("delete orders").starts_with("No, alice may not delete topic orders"));
    assert!(why("create invoices").starts_with("No, "));
    at.ok(&format!("acl allow alice create --cluster {AS_ADMIN}"));
    assert!(why("create invoices").starts_with("Yes, alice may create topic invoices"));
    at.ok(&format!("topic create invoices {AS_ALICE}"));
    at.ok(&format!("acl deny '*' write 'ord*' {AS_ADMIN}"));
    assert!(why("write orders").contains("the ACL is: deny User:* WRITE on topics ord*"));
    at.pipe("two\n", &produce).failed(1, &produce, &[]);

    let rules = at.json(&format!("acl list {AS_ADMIN}"));
    assert_eq!(rules.as_array().map(Vec::len), Some(5), "{rules}");
    at.ok(&format!("acl remove '*' write 'ord*' {AS_ADMIN}"));
    at.ok(&format!("acl remove alice --yes {AS_ADMIN}"));
    assert_eq!(at.ok(&format!("acl list {AS_ADMIN}")), "No rules.\n");
}

#[test]
fn rules_that_deny_nothing_are_refused() {
    let broker = secured_broker();
    let at = terminal(&broker);
    for (rule, says) in [
        ("alice read '*-pii'", "prefixes such as"),
        ("'svc-*' read orders", "an ACL is for one user"),
        ("alice read a,b", "an argument of its own"),
        ("admin read orders", "super.users"),
    ] {
        at.fails(1, &format!("acl deny {rule} {AS_ADMIN}"), &[says, "--yes"]);
    }
    assert_eq!(at.ok(&format!("acl list {AS_ADMIN}")), "No rules.\n");
    at.ok(&format!(
        "acl deny alice read --group 'a*b' --yes {AS_ADMIN}"
    ));
    let allowed = at.run(&format!("acl allow alice read 'a?' {AS_ADMIN}"));
    allowed.failed(0, "acl allow", &["warning: nothing is likely to match"]);
}

#[test]
fn last_administrator_is_not_locked_out_without_asking() {
    let broker = secured_broker();
    let at = terminal(&broker);
    let asks = ["no known user could change users and ACLs", "--yes"];
    at.ok(&format!(
        "user create alice --new-password-file alice {AS_ADMIN}"
    ));
    at.fails(1, &format!("user delete admin {AS_ADMIN}"), &asks);
    at.ok(&format!(
        "acl allow alice alter,describe-configs --cluster {AS_ADMIN}"
    ));
    at.fails(1, &format!("user delete admin alice {AS_ADMIN}"), &asks);
    at.ok(&format!("user delete admin {AS_ADMIN}"));
    for change in [
        "acl remove alice alter --cluster",
        "acl deny '*' all --cluster",
        "acl deny alice describe --cluster",
        "user delete alice",
    ] {
        at.fails(1, &format!("{change} {AS_ALICE}"), &asks);
    }
    at.ok(&format!(
        "acl remove alice describe-configs --cluster {AS_ALICE}"
    ));
    at.ok(&format!("user delete alice --yes {AS_ALICE}"));
    at.fails(
        1,
        &format!("user list {AS_ALICE}"),
        &["cannot authenticate"],
    );
}

#[test]
fn tips_of_copies_and_dead_letters_name_the_missing_right() {
    let broker = secured_broker();
    let at = terminal(&broker);
    for command in [
        "user create alice --new-password-file alice",
        "topic create orders dlq.orders",
        "acl allow alice read,alter-configs --group '*'",
        "acl allow alice read orders",
        "acl allow alice write,create backup",
    ] {
        at.ok(&format!("{command} {AS_ADMIN}"));
    }
    at.fails(
        1,
        &format!("topic copy orders backup {AS_ALICE}"),
        &["describe-configs on orders"],
    );
    let alter = "config alter --group g --config errors.deadletterqueue.topic.name=dlq.orders";
    at.fails(
        1,
        &format!("{alter} {AS_ALICE}"),
        &["write DEAD-LETTER-TOPIC"],
    );
}

#[test]
fn status_says_what_a_user_may_not_see() {
    let broker = secured_broker();
    let at = terminal(&broker);
    at.ok(&format!("topic create orders {AS_ADMIN}"));
    at.ok(&format!(
        "user create alice --new-password-file alice {AS_ADMIN}"
    ));
    let (status, grant) = (
        format!("cluster status {AS_ALICE}"),
        "acl allow alice describe --cluster",
    );
    at.fails(1, &status, &[grant]);
    at.ok(&format!("{grant} {AS_ADMIN}"));
    assert!(at.ok(&status).contains("may not describe all topics"));
    at.ok(&format!("acl allow alice describe orders {AS_ADMIN}"));
    assert!(at.ok(&status).contains("everything works"));
}

#[test]
fn passwords_are_created_changed_and_revoked() {
    let mut broker = secured_broker();
    let at = terminal(&broker);
    let list = format!("topic list {AS_ALICE}");
    let rejected = [
        "cannot authenticate",
        "as alice",
        "check the name and the password",
    ];
    at.fails(1, &list, &rejected);

    let created = at.json(&format!("user create alice {AS_ADMIN}"));
    at.file(
        "alice",
        created["password"].as_str().expect("a new password"),
    );
    at.ok(&list);
    at.fails(
        1,
        &format!("user create alice {AS_ADMIN}"),
        &["user alice exists", "set-password"],
    );
    at.ok(&format!("user set-password alice {AS_ADMIN}"));
    at.fails(1, &list, &rejected);

    // The same command starts the broker again, and does not reset the users.
    at.file("alice", "alice-secret");
    at.ok(&format!(
        "user set-password alice --new-password-file alice {AS_ADMIN}"
    ));
    at.file("admin", "new-secret");
    at.ok(&format!(
        "user set-password admin --new-password-file admin {AS_ADMIN}"
    ));
    broker.stop();
    broker.start_again();
    at.ok(&list);
    at.fails(1, &format!("user list {AS_ADMIN}"), &["as admin"]);
    let as_admin = "--user admin --password-file admin";
    at.ok(&format!("user delete alice {as_admin}"));
    let users = at.json(&format!("user list {as_admin}"));
    assert_eq!(users.as_array().map(Vec::len), Some(1), "{users}");
    at.fails(1, &list, &rejected);
}

#[test]
fn commands_without_a_login_say_how_to_log_in() {
    let broker = secured_broker();
    let at = terminal(&broker);
    at.fails(1, "topic list", &["--user NAME"]);
    at.fails(
        2,
        "topic list --user alice",
        &["--password-file FILE", "KLAMM_PASSWORD"],
    );
    at.fails(2, "topic list --password-file alice", &["--user NAME"]);
    at.ok("config keys retention --user alice");
    at.file(
        "bad.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\n",
    );
    at.fails(
        2,
        "topic list --command-config bad.properties",
        &[
            "bad.properties",
            "does not support the SASL mechanism \"GSSAPI\"",
            "SCRAM-SHA-512",
        ],
    );
    let plain = format!("topic list {AS_ALICE} --mechanism PLAIN");
    at.fails(
        1,
        &plain,
        &["does not accept PLAIN, only SCRAM-SHA-512, SCRAM-SHA-256"],
    );
}

#[test]
fn one_option_starts_a_secured_broker_and_later_starts_need_none() {
    let at = Terminal::without_broker();
    let broker = Served::start(&at, "--secure --data data --listen 127.0.0.1:0");
    // The terminal has another home than the broker.
    let profile = "--profile ./.config/klamm/secure.toml";
    let [create, produce, consume] = broker.commands()[..] else {
        panic!("{}", broker.greeting);
    };
    let typed = |command: &str| command.replace("--profile secure", profile);
    at.ok(&typed(create));
    at.ok_with("hello\n", &typed(produce));
    assert_eq!(at.ok(&typed(consume)), "hello\n");
    for file in ["client.properties", "librdkafka.properties"] {
        at.ok(&format!("topic list --command-config data/security/{file}"));
    }
    let server = format!("-b {}", broker.address());
    at.fails(
        1,
        &format!("topic list {server}"),
        &["expects TLS", "--ca FILE"],
    );
    at.fails(
        1,
        &format!("topic list {server} --tls"),
        &["unknown CA", "--ca FILE"],
    );
    at.fails(
        1,
        &format!("topic list {server} --ca data/security/ca.pem"),
        &["--user NAME"],
    );
    for secret in [
        "data/security/secret",
        "data/security/broker.pem",
        ".config/klamm/secure.toml",
    ] {
        let mode = at
            .dir()
            .join(secret)
            .metadata()
            .expect(secret)
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{secret}");
    }
    drop(broker);

    let broker = Served::start(&at, "--data data --listen 127.0.0.1:0");
    let server = format!("-b {}", broker.address());
    let topics = at.ok(&format!("topic list --names {server} {profile}"));
    assert_eq!(topics, "greetings\n");
    let token = at.json(&format!("cluster token {server} {profile}"));
    let command = token["command"].as_str().expect("a command");
    let joining: Vec<&str> = command.split(' ').collect();
    let ["klamm", "serve", "--secure", "--join", address, ..] = joining[..] else {
        panic!("{command}");
    };
    let _second = Served::start(
        &at,
        &format!("--secure --join {address} --data two --listen 127.0.0.1:0"),
    );
    let brokers = at.json(&format!("cluster brokers {server} {profile}"));
    assert_eq!(brokers.as_array().map(Vec::len), Some(2), "{brokers}");
}

#[test]
fn permissions_on_topics_cover_the_progress_of_a_copy() {
    let broker = secured_broker();
    let at = terminal(&broker);
    for line in [
        "topic create orders backup",
        "user create alice --new-password-file alice",
        "acl allow alice read orders",
        "acl allow alice read,write,describe-configs backup",
    ] {
        at.ok(&format!("{line} {AS_ADMIN}"));
    }
    at.ok_with("one\n", &format!("produce orders {AS_ADMIN}"));
    let copied = at.ok(&format!("topic copy orders backup {AS_ALICE}"));
    assert!(copied.starts_with("Copied 1 record"), "{copied}");
    let of_another =
        format!("consume orders --group klamm-copy-to-other --from-beginning -n 1 {AS_ALICE}");
    at.fails(1, &of_another, &["GROUP_AUTHORIZATION_FAILED"]);
}
