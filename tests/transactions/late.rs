//! Requests of another node that arrive late change nothing (decision 56). The test is that node.

use std::time::{Duration, Instant};

use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{DeleteTopicsRequest, WriteTxnMarkersRequest};
use uuid::Uuid;

use super::by_hand::{Speaks, Txn, read_settled};
use crate::support::everyday::{error, fetch_request, topic_name};
use crate::support::node::{decode_response, request_frame};
use crate::support::{Client, TestNode};
use klamm_base::ErrorCode;
use klamm_network::peer::secret::{Greeting, Side};
use klamm_protocol::ApiRequest;
use klamm_protocol::fields::Field;
use klamm_protocol::peer::{
    MARKER_EPOCHS_TAG, MarkerEpochs, PeerHelloRequest, PeerProofRequest, Purpose,
};

const CLOSED: &str = "the connection was closed";
const PATIENT_MS: i32 = 600_000;

fn start() -> (TestNode, Client) {
    let node = TestNode::start(&[
        "cluster.secret=the-secret-of-this-test",
        "transaction.state.log.num.partitions=1",
    ]);
    let mut client = node.connect();
    client.create_topic("t", &[]);
    (node, client)
}

struct Watched {
    client: Client,
    opened: Instant,
    keep_alives: usize,
}

impl Watched {
    fn open(node: &TestNode, connection_number: i64, silence_limit_ms: i32) -> Self {
        let (mut client, opened) = (node.connect(), Instant::now());
        let hello = client.call(
            0,
            &PeerHelloRequest {
                node_id: -1,
                nonce: Uuid::nil(),
            },
        );
        let greeting = Greeting {
            caller: -1,
            called: hello.node_id,
            caller_nonce: Uuid::nil(),
            called_nonce: hello.nonce,
            tls_binding: None,
        };
        let secret = &node.node().broker().peers.secret().get().unwrap().current;
        let proof = PeerProofRequest {
            proof: secret.prove(Side::Caller, &greeting).to_vec().into(),
            purpose: Purpose::Markers as i8,
            silence_limit_ms,
            connection_number,
            ..Default::default()
        };
        assert!(client.call(0, &proof).is_watched);
        Self {
            client,
            opened,
            keep_alives: 0,
        }
    }

    fn call<R: ApiRequest>(
        &mut self,
        version: i16,
        request: &R,
        delay: Duration,
    ) -> Result<R::Response, String> {
        let frame = request_frame(self.opened.elapsed().as_millis() as i32, version, request)?;
        std::thread::sleep(delay);
        self.client.send_frame(&frame).map_err(|_| CLOSED)?;
        loop {
            match self.client.receive_frame()? {
                frame if frame.is_empty() => self.keep_alives += 1,
                frame => return Ok(decode_response::<R>(version, frame)?.1),
            }
        }
    }

    fn abort(
        &mut self,
        txn: &Txn,
        topic_id: Uuid,
        leader_epoch: i32,
    ) -> Result<Option<ErrorCode>, String> {
        let epochs = MarkerEpochs {
            topic_id,
            leader_epochs: vec![leader_epoch],
            is_former: false,
        };
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0])
            .with_unknown_tagged_field(MARKER_EPOCHS_TAG, epochs.encoded());
        let request = WriteTxnMarkersRequest::default().with_markers(vec![
            WritableTxnMarker::default()
                .with_producer_id(txn.producer_id.into())
                .with_producer_epoch(txn.epoch)
                .with_topics(vec![topic]),
        ]);
        let response = self.call(2, &request, Duration::ZERO)?;
        Ok(error(
            response.markers[0].topics[0].partitions[0].error_code,
        ))
    }
}

#[test]
fn stale_markers_do_not_end_the_next_transaction() {
    let (node, mut client) = start();
    let topic_id = node.node().broker().metadata.image().topic("t").unwrap().id;
    let mut txn = Txn::init(&mut client, "a", Speaks::V1);
    txn.send(&mut client, "t", 0, "aborted").unwrap();
    let mut abandoned = Watched::open(&node, 1, PATIENT_MS);
    let mut retrying = Watched::open(&node, 2, PATIENT_MS);
    assert_eq!(retrying.abort(&txn, topic_id, 0), Ok(None));
    txn.end(&mut client, false);

    txn.send(&mut client, "t", 0, "committed").unwrap();
    assert_eq!(abandoned.abort(&txn, topic_id, 0), Err(CLOSED.into()));
    assert_eq!(
        retrying.abort(&txn, topic_id, 1),
        Ok(Some(ErrorCode::UnknownLeaderEpoch))
    );
    let deleted_topic = Uuid::new_v4();
    assert_eq!(
        retrying.abort(&txn, deleted_topic, 0),
        Ok(Some(ErrorCode::NotLeaderOrFollower))
    );
    txn.end(&mut client, true);
    assert_eq!(read_settled(&mut client, "t", 0), ["committed"]);
}

#[test]
fn request_that_outlasts_the_timeout_of_its_sender_is_ignored() {
    let (node, mut client) = start();
    client.produce("t", &[b"kept"]);
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("t")])
        .with_timeout_ms(30_000);
    let mut sender = Watched::open(&node, 1, 100);
    let delay = sender.opened.elapsed() + Duration::from_millis(500);
    assert_eq!(sender.call(4, &delete, delay), Err(CLOSED.into()));
    assert_eq!(client.read_from("t", 0, 0).len(), 1);
}

#[test]
fn node_sends_keep_alives_while_a_response_takes_time() {
    let (node, _) = start();
    let mut sender = Watched::open(&node, 1, 4000);
    let fetch = fetch_request("t", 0, 0, 100)
        .with_min_bytes(1)
        .with_max_wait_ms(3000);
    sender.call(11, &fetch, Duration::ZERO).unwrap();
    assert!(sender.keep_alives > 0);
}
