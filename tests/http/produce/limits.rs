//! The limits of topics and of quotas.

use std::time::{Duration, Instant};

use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::*;
use crate::support::TestNode;
use crate::support::everyday::text;

#[test]
fn request_is_split_and_a_large_record_fails_alone() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    create_topic(&http, "t", 1, &[("max.message.bytes", "1000")]);
    // A batch with one record adds 70 bytes to a value of this size.
    let sizes = [400, 400, 400, 931, 930, 1, 400];
    let records = sizes.map(|size| json!({"value": string(&"x".repeat(size))}));
    let receipts = send(&http, "t", &records);
    assert_eq!(each(&receipts, "offset"), json!([0, 1, 2, null, 3, 4, 5]));
    assert_eq!(receipts[3]["error_code"], 40002);
    assert!(
        receipts[3]["message"]
            .as_str()
            .unwrap()
            .contains("max.message.bytes")
    );
    let stored = stored(node.address(), "t", 0);
    let stored: Vec<_> = values(&stored).iter().map(|it| it.len()).collect();
    assert_eq!(stored, [400, 400, 400, 930, 1, 400]);
}

#[test]
fn records_that_the_broker_rejects_fail_alone() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    create_topic(&http, "t", 1, &[("cleanup.policy", "compact")]);
    let record = |it| json!({"key": (it % 3 == 0).then_some(it), "value": it});
    let body = json!({"records": Value::from_iter((0..2400).map(record))});
    let answer = v2(&http, "json").post("/topics/t", body).ok();
    let offsets = answer["offsets"].as_array().unwrap();
    let expected = (0..2400).map(|it| (it % 3 == 0).then_some(it / 3));
    assert_eq!(each(offsets, "offset"), Value::from_iter(expected));
    assert_eq!(offsets[1]["error_code"], 50002);
    assert!(
        offsets[1]["error"]
            .as_str()
            .unwrap()
            .contains("without key")
    );

    let late = json!({"key": string("k"), "timestamp": "2999-01-01T00:00:00Z"});
    let receipts = send(&http, "t", &[late, json!({"key": string("k")})]);
    assert_eq!(each(&receipts, "error_code"), json!([40002, 200]));
    assert_eq!(stored(node.address(), "t", 0).len(), 801);
}

#[test]
fn quota_of_the_caller_delays_its_next_request() {
    let node = TestNode::start(&[]);
    let user = EntityData::default().with_entity_type(text("user"));
    let rate = OpData::default().with_key(text("producer_byte_rate"));
    let entry = EntryData::default()
        .with_entity(vec![user.with_entity_name(Some(text("ANONYMOUS")))])
        .with_ops(vec![rate.with_value(10_000.0)]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    assert_eq!(node.connect().call(1, &request).entries[0].error_code, 0);

    let http = Http::to(node.address());
    create_topic(&http, "t", 1, &[]);
    let began = Instant::now();
    // Ten seconds of the quota can be used at once.
    for size in [110_000, 1] {
        let receipts = send(&http, "t", &[json!({"value": string(&"x".repeat(size))})]);
        assert_eq!(receipts[0]["error_code"], 200);
    }
    assert!(began.elapsed() > Duration::from_millis(700));
}
