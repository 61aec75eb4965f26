//! Producers that have moved lose nothing while the link pauses them.

use super::*;
use crate::support::cluster::Cluster;
use crate::support::node::request_frame;
use crate::transactions::by_hand::{Speaks, Txn, read_committed};

fn write_unacknowledged(client: &mut Client, value: &str) {
    let request = produce_request("t", 0, 0, batch(&[value.as_bytes()]));
    client
        .send_frame(&request_frame(1, 9, &request).unwrap())
        .unwrap();
}

#[test]
fn producers_without_retries_wait_for_a_pause_and_a_promotion() {
    let (mut source, mut target) = Site::pair("--forward-writes");
    let mut producer = target.node.connect();
    target.at.ok("link alter old --pause");
    write_unacknowledged(&mut producer, "paused");
    target.at.ok("link alter old --resume");
    target.await_end("t", 3);

    let mut txn = Txn::init(&mut source.client, "x", Speaks::V2);
    txn.send(&mut source.client, "t", 0, "open").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| target.at.ok("link promote old --quiet-for 500ms"));
        target.await_status("Producers wait for the promotion");
        write_unacknowledged(&mut producer, "first");
        write_unacknowledged(&mut producer, "second");
        drop(producer);
        txn.end(&mut source.client, true);
        target.client.produce("t", &[b"acknowledged"]);
    });
    target.await_end("t", 8);
    let mut values = read_committed(&mut target.client, "t", 0).values;
    values.retain(|it| it != "acknowledged");
    assert_eq!(values, ["a", "b", "paused", "open", "first", "second"]);
}

#[test]
fn new_connections_forward_while_the_named_broker_is_down() {
    let mut source = Cluster::start(3, &SMALL);
    let there = Terminal::of(source.nodes[2].bootstrap());
    there.ok("topic create t -r 3");
    there.ok_with("a\n", "produce t");
    let mut target = Site::start(&[]);
    target.at.ok(&format!(
        "link create old --from {} --topics t --forward-writes",
        source.nodes[2].bootstrap()
    ));
    target.await_end("t", 1);
    source.nodes[2].stop();
    target.at.ok_with("b\n", "produce t");
    assert_eq!(target.values("t"), ["a", "b"]);
}
