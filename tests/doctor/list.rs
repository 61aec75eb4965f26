//! What the list shows to which user, and what a noisy client can do to it.

use std::io::{Read, Write as _};
use std::net::TcpStream;

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use klamm_base::metadata::access::AclOperation::{Describe, Write};
use klamm_base::metadata::access::AclResourceType::{Cluster, Topic};
use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::http::secured;
use crate::support::TestNode;
use crate::support::everyday::topic_name;
use crate::support::process::Launch;
use crate::support::waiting::eventually;

#[test]
fn user_sees_only_what_its_rights_allow_and_no_content() {
    let node = secured::node(&[]);
    let at = Terminal::at(&node);
    at.file("password", "secret");
    let run = |user: &str, line: &str| {
        at.pipe(
            "confidential\n",
            &format!("{line} --user {user} --password-file password --mechanism PLAIN"),
        )
    };
    let sees = |user: &str| {
        let list = run(user, "doctor --output json").stdout;
        let words = [
            "salaries",
            "no key",
            "User:alice",
            "login_failed",
            "request_denied",
            "confidential",
            "mistyped",
        ];
        assert!(list.contains("findings"), "{list}");
        Vec::from_iter(words.into_iter().filter(|it| list.contains(it))).join(", ")
    };
    run("admin", "topic create salaries -c cleanup.policy=compact");
    secured::allow(&node, "alice", Write, Topic, "salaries");
    run("alice", "produce salaries");
    run("alice", "produce salaries --key alice");
    run("alice", "consume salaries --from-beginning -e");
    run("mistyped", "topic list");

    assert_eq!(
        sees("admin"),
        "salaries, no key, User:alice, login_failed, request_denied"
    );
    assert_eq!(
        sees("alice"),
        "salaries, no key, User:alice, request_denied"
    );
    assert_eq!(sees("bob"), "");
    secured::allow(&node, "bob", Describe, Topic, "salaries");
    assert_eq!(sees("bob"), "salaries, no key");
    secured::allow(&node, "bob", Describe, Cluster, "kafka-cluster");
    assert_eq!(sees("bob"), sees("admin"));
    assert_eq!(run("bob", "doctor --topic hidden").code, Some(1));
}

#[test]
fn noisy_client_hides_no_other_and_its_names_stay_text() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    assert_eq!(at.ok("doctor"), "No problems were found.\n");
    at.ok("topic create profiles -c cleanup.policy=compact");
    at.pipe("a\n", "produce profiles");
    let mut client = node.connect();
    for request in 0..40 {
        let names = (0..100).map(|n| topic_name(&format!("\u{1b}[2J\n{request} {n:0900}")));
        let topics = names.map(|name| MetadataRequestTopic::default().with_name(Some(name)));
        client.call(
            12,
            &MetadataRequest::default().with_topics(Some(topics.collect())),
        );
    }
    let ran = at.run("doctor");
    // It is the oldest problem.
    let last = ran.stdout.lines().nth_back(1).unwrap();
    assert!(last.starts_with("profiles "), "{ran:?}");
    assert_eq!(ran.stdout.lines().count(), 2 * 11);
    assert!(ran.stderr.contains("leaves out"));
    assert_eq!(
        at.json("doctor --topic profiles")["findings"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    at.fails(
        0,
        "doctor --topic profile --group none",
        &["\"profile\" does not exist", "\"none\" does not exist"],
    );
}

#[test]
fn look_at_the_console_is_no_problem_and_the_advised_right_is_enough() {
    let node = secured::node(&[]);
    let at = Terminal::at(&node);
    at.file("password", "secret");
    let as_user = |user: &str, line: &str| {
        format!("{line} --user {user} --password-file password --mechanism PLAIN")
    };
    at.ok(&as_user("admin", "topic create orders"));
    at.ok_with("a\n", &as_user("admin", "produce orders"));
    for page in ["status", "problems", "topics", "groups", "events"] {
        secured::user(&node, "bob").get(&format!("/console/api/{page}"));
    }
    at.ok(&as_user("bob", "doctor"));
    assert_eq!(
        at.ok(&as_user("admin", "doctor")),
        "No problems were found.\n"
    );

    let consume = as_user("bob", "consume orders --from-beginning -n 1");
    assert_eq!(at.run(&consume).code, Some(1));
    let list = at.ok(&as_user("admin", "doctor"));
    let advised = list.split('`').nth(1).expect(&list);
    at.ok(&as_user("admin", advised.trim_start_matches("klamm ")));
    assert_eq!(at.ok(&consume), "a\n");
}

#[test]
fn loss_is_listed_after_a_restart_until_its_group_is_deleted() {
    let mut node = Launch::with(&["offsets.topic.num.partitions=1"])
        .on_own_port()
        .start();
    let at = Terminal::of(node.bootstrap());
    at.ok("topic create orders");
    at.ok_with("a\nb\nc\n", "produce orders");
    at.ok("group reset-offsets billing --topic orders --to-earliest --execute");
    at.ok("topic delete-records orders --all");
    eventually("the event", || {
        at.ok("cluster events").contains("3 unread").then_some(())
    });
    at.ok("group reset-offsets billing --topic orders --to-latest --execute");
    assert!(at.ok("doctor --all").contains("deleted 3 records"));
    node.stop();
    node.start_again();
    assert!(
        at.run("doctor --group billing")
            .stdout
            .contains("at least 3 records")
    );
    at.ok("group delete billing");
    eventually("no finding", || {
        (at.run("doctor").stdout == "No problems were found.\n").then_some(())
    });
}

#[test]
fn each_removed_request_of_an_old_client_is_named_and_the_newest_comes_first() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    for (key, version, name) in [
        (0_u8, 2, "Produce version 2"),
        (2, 0, "ListOffsets version 0"),
    ] {
        let request = [0, 0, 0, 13, 0, key, 0, version, 0, 0, 0, 1, 0, 3];
        let mut socket = TcpStream::connect(node.address()).unwrap();
        socket.write_all(&[&request[..], b"old"].concat()).unwrap();
        let _ = socket.read(&mut [0]);
        let list = at.ok("doctor");
        assert!(list.lines().next().unwrap().contains(name), "{list}");
    }
    assert!(at.ok("doctor").contains("Produce version 2"));
}

#[test]
fn lasting_state_is_one_line_unless_all_are_wanted() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with("a\n", "produce orders --timestamp '1h ago'");
    for group in ["a", "b"] {
        at.ok(&format!(
            "group reset-offsets {group} --topic orders --to-earliest --execute"
        ));
    }
    assert_eq!(
        at.ok("doctor"),
        "No problems were found.\n2 notes: lagging (2). --all shows them.\n"
    );
    assert_eq!(
        at.ok("doctor --all")
            .matches("Note: The group has no members")
            .count(),
        2
    );
    assert_eq!(at.json("doctor")["findings"][0]["severity"], "note");
}

#[test]
fn refusals_of_the_registry_and_the_rest_proxy_are_listed() {
    let node = TestNode::start(&[]);
    let (at, http) = (Terminal::at(&node), Http::to(node.address()));
    at.ok("topic create orders");
    let register = |schema: &str| {
        let body = json!({"schema": format!("\"{schema}\"")});
        http.post("/subjects/orders-value/versions", body).status
    };
    assert_eq!([register("string"), register("int")], [200, 409]);
    let rest = http.with("content-type", "application/vnd.kafka.json.v2+json");
    assert!(rest.post("/topics/orders", "confidential").status >= 400);

    let listed = at.run("doctor --topic orders").stdout;
    assert!(listed.contains("the schema is incompatible"), "{listed}");
    assert!(listed.contains("the REST proxy answered POST"), "{listed}");
    assert!(!listed.contains("confidential"), "{listed}");
}
