//! One user cannot take what the others need.

use std::io::{self, Read as _};
use std::time::{Duration, Instant};

use klamm_base::metadata::access::AclOperation::{Read, Write};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};

use super::*;
use crate::http::secured::allow;
use crate::support::waiting::eventually;

/// The node keeps a connection for this long while its client reads nothing.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Enough to let the node write into the buffers of a socket again.
const PIECE: u64 = 2 << 20;

/// Connections whose responses are not read to their end.
struct Unread {
    /// With the time of the last read.
    sockets: Vec<(Instant, BufReader<TcpStream>)>,
    /// More responses than a share has room for.
    too_many: usize,
    deadline: Instant,
}

impl Unread {
    fn new(too_many: usize) -> Self {
        Self {
            sockets: Vec::new(),
            too_many,
            deadline: Instant::now() + 8 * SEND_TIMEOUT,
        }
    }

    /// Sends requests until one is refused.
    fn fill_share(&mut self, request: impl Fn() -> BufReader<TcpStream>) {
        loop {
            assert!(Instant::now() < self.deadline, "a request is never refused");
            assert!(self.sockets.len() < self.too_many, "all responses are kept");
            self.keep_open();
            let mut socket = request();
            match HttpResponse::read_head(&mut socket).unwrap().status {
                200 => self.sockets.push((Instant::now(), socket)),
                status => return assert_eq!(status, 503),
            }
        }
    }

    /// On a busy machine, the first connections would time out before the share is full.
    fn keep_open(&mut self) {
        self.sockets.retain_mut(|(read_at, socket)| {
            if read_at.elapsed() < SEND_TIMEOUT / 2 {
                return true;
            }
            *read_at = Instant::now();
            io::copy(&mut socket.take(PIECE), &mut io::sink()).is_ok_and(|read| read == PIECE)
        });
    }
}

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
    let mut unread = Unread::new(40);
    let mut fill_share = || unread.fill_share(|| begin(&bob, "GET", path, ""));
    fill_share();
    assert_eq!(admin.get(path).status, 200);
    // The node may have closed the oldest connection meanwhile.
    loop {
        fill_share();
        let download = bob.post("/console/api/topics/t/read", r#"{"whole":true}"#);
        if download.body.contains("too many large responses") {
            break;
        }
    }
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
    let mut unread = Unread::new(20);
    unread.fill_share(|| begin(&as_user("bob"), "POST", &path, &body));
    let one = json!({ "records": [{}] });
    as_user("admin").post("/topics/t", &one).ok();
    drop(unread);
    eventually("the freed share", || {
        (as_user("bob").post("/topics/t", &one).status == 200).then_some(())
    });
}
