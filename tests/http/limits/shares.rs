//! One user cannot take what the others need.

use klamm_base::metadata::access::AclOperation::{Read, Write};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};

use super::*;
use crate::http::secured::allow;
use crate::support::share::eventually;

#[test]
fn one_user_cannot_take_all_consumer_instances() {
    let node = node_with_topic(&["rest.proxy.consumer.instances.max=8"]);
    let create =
        |name, number: usize| user(&node, name).post("/consumers/g", json!({ "name": number }));
    for (name, share) in [("bob", 4), ("alice", 2), ("admin", 1)] {
        allow(&node, name, Read, Group, "g");
        for number in 0..share {
            create(name, number).ok();
        }
        let message = create(name, share).error(429);
        assert!(message.contains(name), "{message}");
    }
    let admin = user(&node, "admin");
    admin.delete("/consumers/g/instances/0").ok();
    eventually("the freed share", || {
        (create("admin", 1).status == 200).then_some(())
    });
}

#[test]
fn unread_responses_of_one_user_take_only_its_share_of_memory() {
    let node = node_with_topic(&["message.max.bytes=16000000"]);
    let (admin, bob) = (user(&node, "admin"), user(&node, "bob"));
    allow(&node, "bob", Read, Topic, "t");
    let records = json!({"records": [{"value": "x".repeat(15_000_000)}]});
    let v2 = admin.with("content-type", JSON_RECORDS);
    assert_eq!(
        v2.post("/topics/t", records).ok()["offsets"][0]["offset"],
        0
    );
    let path = "/console/api/topics/t/messages/0/0";
    let mut unread = Vec::new();
    let mut fill_share = || loop {
        assert!(unread.len() < 40, "all responses are kept");
        let mut socket = begin(&bob, "GET", path, "");
        match Answer::read_head(&mut socket).unwrap().status {
            200 => unread.push(socket),
            status => break assert_eq!(status, 503),
        }
    };
    fill_share();
    assert_eq!(admin.get(path).status, 200);
    // On a slow machine, the node may have closed the oldest connection meanwhile.
    let is_refused = (0..3).any(|_| {
        fill_share();
        let download = bob.post("/console/api/topics/t/read", r#"{"whole":true}"#);
        download.body.contains("too many large responses")
    });
    assert!(is_refused);
    drop(unread);
    eventually("the freed share", || {
        (bob.get(path).status == 200).then_some(())
    });
}

#[test]
fn unread_receipts_keep_their_user_from_producing_more() {
    let node = node_with_topic(&[]);
    // Each record gets an error with this name. So a few responses fill the share, before the node closes
    // the connection of the first one.
    let long = "x".repeat(249);
    create_topic(&user(&node, "admin"), &long);
    for topic in ["t", &long] {
        allow(&node, "bob", Write, Topic, topic);
    }
    let as_user = |name| user(&node, name).with("content-type", JSON_RECORDS);
    let (path, body) = (
        format!("/topics/{long}/partitions/9"),
        json!({ "records": vec![json!({}); 100_000] }).to_string(),
    );
    let mut unread = Vec::new();
    let status = loop {
        assert!(unread.len() < 20, "all responses are kept");
        let mut socket = begin(&as_user("bob"), "POST", &path, &body);
        match Answer::read_head(&mut socket).unwrap().status {
            200 => unread.push(socket),
            status => break status,
        }
    };
    assert_eq!(status, 503);
    let one = json!({ "records": [{}] });
    as_user("admin").post("/topics/t", &one).ok();
    drop(unread);
    eventually("the freed share", || {
        (as_user("bob").post("/topics/t", &one).status == 200).then_some(())
    });
}
