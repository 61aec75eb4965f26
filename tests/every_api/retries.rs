//! An idempotent producer with several batches in flight gets no out-of-order error.

use klamm_base::ErrorCode::{self, OutOfOrderSequenceNumber, UnknownTopicOrPartition};
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;

use crate::support::Client;
use crate::support::process::BrokerProcess;

/// Sends a batch of two records. Returns its offset.
fn send(client: &mut Client, base_sequence: i32) -> Result<i64, ErrorCode> {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.producer = Producer {
        id: 7,
        epoch: 0,
        base_sequence,
    };
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    batch.push_plain(now, None, Some(b"a"));
    batch.push_plain(now, None, Some(b"b"));
    client.try_produce("t", 0, -1, batch.build())
}

#[test]
fn batches_after_a_rejected_one_get_its_error_until_it_is_sent_again() {
    let broker = BrokerProcess::start(&[]);
    let mut client = Client::connect(broker.address());
    assert_eq!(send(&mut client, 0), Err(UnknownTopicOrPartition));
    client.create_topic("t", &[]);
    assert_eq!(
        [2, 4].map(|it| send(&mut client, it)),
        [Err(UnknownTopicOrPartition); 2]
    );
    assert_eq!(
        [0, 2, 4, 6].map(|it| send(&mut client, it)),
        [0, 2, 4, 6].map(Ok)
    );
    assert_eq!(send(&mut client, 10), Err(OutOfOrderSequenceNumber));
}

#[test]
fn a_batch_that_was_repeated_on_another_connection_costs_one_retry() {
    let broker = BrokerProcess::start(&[]);
    let [mut one, mut other] = [(); 2].map(|()| Client::connect(broker.address()));
    assert_eq!(send(&mut one, 0), Err(UnknownTopicOrPartition));
    other.create_topic("t", &[]);
    assert_eq!(send(&mut other, 0), Ok(0));
    assert_eq!(
        [2, 2, 4].map(|it| send(&mut one, it)),
        [Err(UnknownTopicOrPartition), Ok(2), Ok(4)]
    );
}

#[test]
fn the_last_five_batches_are_recognized_after_a_restart() {
    let mut broker = BrokerProcess::start(&[]);
    let mut client = Client::connect(broker.address());
    client.create_topic("t", &[("segment.bytes", "1048576"), ("retention.ms", "-1")]);
    let sequences = [2, 4, 6, 8, 10];
    let offsets = sequences.map(|sequence| {
        client.produce("t", &[&[0u8; 4000][..]; 100]);
        send(&mut client, sequence).unwrap()
    });
    broker.stop();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_eq!(sequences.map(|it| send(&mut client, it)), offsets.map(Ok));
    assert_eq!(
        send(&mut client, 0),
        Err(OutOfOrderSequenceNumber),
        "it was never written"
    );
    assert_eq!(send(&mut client, 12), Ok(offsets[4] + 2));
}
