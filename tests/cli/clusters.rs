//! `klamm cluster`.

use std::sync::atomic::{AtomicBool, Ordering};

use kafka_protocol::messages::ApiVersionsRequest;
use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;

#[test]
fn the_cluster_is_shown() {
    let node = TestNode::start(&["broker.rack=here"]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 3");
    let info = at.json("cluster info");
    assert_eq!(
        (&info["brokers"], &info["leaderless"]),
        (&json!(1), &json!(0)),
        "{info}"
    );
    let brokers = at.json("cluster brokers");
    assert_eq!(
        (&brokers[0]["id"], &brokers[0]["rack"], &brokers[0]["leads"]),
        (&json!(1), &json!("here"), &json!(3)),
        "{brokers}"
    );
    assert_eq!(at.json("cluster quorum")["leader"], 1);
    let features = at.ok("cluster features");
    assert!(features.contains("metadata.version"), "{features}");
    let dirs = at.json("cluster log-dirs");
    assert_eq!(
        (&dirs[0]["broker"], &dirs[0]["error"]),
        (&json!(1), &json!(null)),
        "{dirs}"
    );
    assert!(at.ok("cluster api-versions").contains("Produce"));
    at.fails(
        1,
        "cluster log-dirs --topic nothing",
        &["topic \"nothing\" does not exist"],
    );
}

#[test]
fn connections_show_clients_with_their_traffic() {
    let node = TestNode::start(&["http.listener=127.0.0.1:0"]);
    let at = Terminal::at(&node);
    let http = node.node().http().expect("it was asked for");
    at.ok("topic create orders");
    // Another client sends requests all the time.
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = node.connect();
            while !stop.load(Ordering::Relaxed) {
                client.call(3, &ApiVersionsRequest::default());
            }
        });
        let command = format!("cluster connections --http {http} --over 0.2");
        let busy = loop {
            let connections = at.json(&command);
            let found = connections.as_array().expect("a list").iter();
            let mut found = found.filter(|it| it["client_id"] == "test");
            if let Some(busy) = found.next() {
                break busy.clone();
            }
        };
        assert_eq!(busy["broker"], 1);
        assert_eq!(busy["listener"], "PLAINTEXT");
        for rate in ["requests", "received_bytes", "sent_bytes"] {
            let rate = busy[format!("{rate}_per_second")].as_f64();
            assert!(rate > Some(0.0), "{busy}");
        }
        let text = at.ok(&command);
        assert!(
            text.contains("CLIENT-ID") && text.contains("test"),
            "{text}"
        );
        stop.store(true, Ordering::Relaxed);
    });
}

#[test]
fn connections_need_no_http_listener() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let connections = at.json("cluster connections --over 0.1");
    assert_eq!(connections[0]["client_id"], "klamm-cli", "{connections}");
    assert_eq!(connections[0]["principal"], "User:ANONYMOUS");
}
