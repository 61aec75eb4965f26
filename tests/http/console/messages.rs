//! Reading, finding and producing messages.

use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use serde_json::{Value, json};

use super::{Api, column};
use crate::support::TestNode;
use crate::support::cluster::Cluster;
use crate::support::node::DEADLINE;
use crate::support::waiting::eventually;

const START: i64 = 1_700_000_000_000;

/// Record `n` has the value `n`, the timestamp `START + n`, and the partition `n % 3`.
fn numbered(node: &TestNode, count: i64) -> Api {
    let api = Api::of(node.address());
    let settings = json!({ "retention.ms": "-1" });
    api.post(
        "topics",
        json!({ "name": "t", "partitions": 3, "settings": settings }),
    );
    let mut client = node.connect();
    for partition in 0..3 {
        let numbers: Vec<_> = (partition..count).step_by(3).collect();
        for (numbers, codec) in numbers.chunks(7).zip(Codec::ALL.into_iter().cycle()) {
            let mut batch = BatchBuilder::new(codec);
            for number in numbers {
                batch.push_plain(START + number, None, Some(number.to_string().as_bytes()));
            }
            client
                .try_produce("t", partition as i32, 1, batch.build())
                .unwrap();
        }
    }
    api
}

fn texts(numbers: impl Iterator<Item = i64>) -> Vec<String> {
    numbers.map(|it| it.to_string()).collect()
}

fn text(value: &str) -> Value {
    json!({ "text": value })
}

#[test]
fn pages_are_in_the_order_of_time_across_partitions() {
    let node = TestNode::start(&[]);
    let api = numbered(&node, 300);
    assert_eq!(api.read("t", json!({})).values(), texts((250..300).rev()));
    assert_eq!(
        api.values("t", json!({ "limit": 37 })),
        texts((0..300).rev())
    );
    assert_eq!(api.values("t", json!({ "order": "oldest" })), texts(0..300));
    let range = json!({ "since": START + 100, "until": START + 130, "limit": 20 });
    assert_eq!(api.values("t", range), texts((100..130).rev()));
    assert_eq!(api.values("t", json!({ "since": START + 300 })), [""; 0]);
    let from = json!({ "order": "oldest", "partition": 1, "offset": 97 });
    assert_eq!(api.values("t", from), ["292", "295", "298"]);
    assert_eq!(
        api.values("t", json!({ "search": { "text": "77" } })),
        ["277", "177", "77"]
    );
}

#[test]
fn large_records_are_read_backward_across_segments() {
    let node = TestNode::start(&[]);
    let (api, mut client) = (Api::of(node.address()), node.connect());
    client.create_topic("t", &[("segment.bytes", "1048576")]);
    for number in 0..30 {
        let value = format!("{number:02}{}", "x".repeat([10, 300_000, 5000][number % 3]));
        client.produce("t", &[value.as_bytes()]);
    }
    client.delete_records("t", 4).unwrap();
    let page = api.read("t", json!({}));
    assert_eq!(
        column(&json!(page.messages), "offset"),
        json!(Vec::from_iter((4..30).rev()))
    );
    let cut = &page.messages[1];
    assert_eq!(
        (&cut["cut"], &cut["value"]["size"]),
        (&json!(true), &json!(300_002))
    );
    assert!(page.values()[1].len() < 5000);
    assert_eq!(
        api.get("topics/t/messages/0/28")["value"]["text"]
            .as_str()
            .unwrap()
            .len(),
        300_002
    );
    assert!(
        api.call("GET", "topics/t/messages/0/3", json!(0))
            .error(404)
            .contains("retention")
    );
}

#[test]
fn a_live_view_gets_a_cursor_for_what_it_leaves_out() {
    let node = TestNode::start(&[]);
    let api = numbered(&node, 90);
    let after = json!({ "0": 10, "1": 10, "2": 10 });
    let page = api.read("t", json!({ "after": after, "limit": 15 }));
    assert_eq!(page.values(), texts((75..90).rev()));
    assert_eq!(
        api.values("t", json!({ "cursor": page.cursor })),
        texts((30..75).rev())
    );
    assert_eq!(
        api.values("t", json!({ "after": page.head["ends"] })),
        [""; 0]
    );
    api.call("PUT", "topics/t/partitions", json!(4)).ok();
    api.produce("t", json!({ "partition": 3, "value": text("new") }));
    assert_eq!(
        api.values("t", json!({ "after": page.head["ends"] })),
        ["new"]
    );
}

#[test]
fn keys_values_and_headers_are_decoded_by_themselves() {
    let node = TestNode::start(&["rest.proxy.enable=false", "schema.registry.enable=false"]);
    let api = Api::of(node.address());
    api.create("t", 1);
    let large = r#"{"n":9007199254740993}"#;
    let headers = json!([["a", text("ü")], ["a", null], ["b", { "hex": "00 00 00 00 07 FF" }]]);
    api.produce(
        "t",
        json!({ "key": text("{no json"), "value": text(large), "headers": headers }),
    );
    api.produce("t", json!({ "key": { "hex": "0000000007" } }));
    let [second, first] = &api.read("t", json!({})).messages[..] else {
        panic!("two messages")
    };
    let shown = |datum: &Value| json!([datum["format"], datum["text"]]);
    assert_eq!(shown(&first["key"]), json!(["text", "{no json"]));
    assert_eq!(shown(&first["value"]), json!(["json", large]));
    assert_eq!(shown(&first["headers"][0][1]), json!(["text", "ü"]));
    assert_eq!(first["headers"][1], json!(["a", null]));
    assert_eq!(
        shown(&first["headers"][2][1]),
        json!(["hex", "0000000007ff"])
    );
    assert_eq!(shown(&second["key"]), json!(["hex", "0000000007"]));
    assert_eq!(second["value"], Value::Null);
}

#[test]
fn searches_find_text_fields_headers_and_keys() {
    let node = TestNode::start(&[]);
    let api = Api::of(node.address());
    api.create("t", 8);
    let values = [
        r#"{"user":{"name":"J\u00f6rg"}}"#,
        r#"{"note":"Jörg"}"#,
        "other",
    ];
    let home =
        api.produce("t", json!({ "key": text("k-1"), "value": text(values[0]) }))["partition"]
            .clone();
    let elsewhere = (home.as_i64().unwrap() + 1) % 8;
    api.produce(
        "t",
        json!({ "key": text("k-1"), "value": text(values[1]), "partition": elsewhere }),
    );
    api.produce("t", json!({ "key": { "hex": "ff00" }, "value": text(values[2]), "headers": [["trace", text("A7")]] }));
    let found = |query: Value| {
        let all = api.values("t", query);
        Vec::from_iter((0..3).filter(|at| all.iter().any(|it| it == values[*at])))
    };
    assert_eq!(found(json!({ "search": { "text": "jöRG" } })), [0, 1]);
    assert_eq!(found(json!({ "search": { "text": "a7" } })), [2]);
    assert_eq!(
        found(json!({ "search": { "field": ["user.name", "Jörg"] } })),
        [0]
    );
    assert_eq!(
        found(json!({ "search": { "header": ["trace", "A7"] } })),
        [2]
    );
    assert_eq!(found(json!({ "search": { "key": "0xff00" } })), [2]);
    assert_eq!(found(json!({ "search": { "key": "k-" } })), [0; 0]);
    assert_eq!(found(json!({ "search": { "key": "k-1" } })), [0, 1]);
    let both = json!({ "search": { "key": "k-1" }, "also": [{ "text": "note" }] });
    assert_eq!(found(both), [1]);
    let apart = json!({ "search": { "text": "user" }, "also": [{ "header": ["trace", "A7"] }] });
    assert_eq!(found(apart), [0; 0]);
}

#[test]
fn searches_find_what_the_pages_show() {
    let node = TestNode::start(&[]);
    let api = Api::of(node.address());
    api.create("t", 1);
    let order = r#"{"status":"paid","items":[{"sku":"A"},{"sku":"B"}]}"#;
    api.produce(
        "t",
        json!({ "key": text(r#"{"id":1}"#), "value": text(order) }),
    );
    api.produce(
        "t",
        json!({ "key": text("a\u{202e}"), "value": text("two\n  lines") }),
    );
    let headers = json!([["trace", { "hex": "00c0ffee" }]]);
    let binary =
        json!({ "key": { "hex": "ff00" }, "value": { "hex": "80deadbe" }, "headers": headers });
    api.produce("t", binary);
    for (search, offsets) in [
        (
            json!({ "text": r#""status": "paid", "items": [{"# }),
            &[0][..],
        ),
        (
            json!({ "text": "\"items\": [\n    {\n      \"sku\"" }),
            &[0],
        ),
        (json!({ "text": r#""status": "A""# }), &[]),
        (json!({ "text": "two lines" }), &[1]),
        (json!({ "text": "a\\u202e" }), &[1]),
        (json!({ "text": "de ad be" }), &[2]),
        (json!({ "text": "0x00c0ffee" }), &[2]),
        // These are the digits of `two`, which is shown as text.
        (json!({ "text": "74 77 6f" }), &[]),
        (json!({ "key": r#"{"id": 1}"# }), &[0]),
        (json!({ "key": "a\\u202e" }), &[1]),
        (json!({ "key": "ff 00" }), &[2]),
        (json!({ "header": ["trace", "0x00c0ffee"] }), &[2]),
        (json!({ "field": ["$.status", "\"paid\""] }), &[0]),
        (json!({ "field": ["items[1].sku", "B"] }), &[0]),
        (json!({ "field": ["items[0].sku", "B"] }), &[]),
        (json!({ "field": ["items[0]", r#"{"sku": "A"}"#] }), &[0]),
    ] {
        let page = api.read("t", json!({ "search": search }));
        assert_eq!(
            column(&json!(page.messages), "offset"),
            json!(offsets),
            "{search}"
        );
    }
}

#[test]
fn chosen_decoders_show_and_find_binary_data() {
    let node = TestNode::start(&[]);
    let api = Api::of(node.address());
    api.create("t", 1);
    let uuid = "00112233-4455-6677-8899-aabbccddeeff";
    let cases = [
        ("long", "0020000000000001".into(), "9007199254740993"),
        ("long", "0000018bcfe56800".into(), "1700000000000"),
        ("int", "fffffffe".into(), "-2"),
        ("uuid", uuid.replace('-', ""), uuid),
        ("protobuf", "08960112026869".into(), r#"{"1":150,"2":"hi"}"#),
    ];
    for (offset, (decoder, hex, shown)) in cases.iter().enumerate() {
        api.produce(
            "t",
            json!({ "key": { "hex": hex }, "value": { "hex": hex } }),
        );
        for (search, decoders) in [
            (json!({ "key": shown }), json!([decoder, decoder])),
            (json!({ "text": shown }), json!([null, decoder])),
        ] {
            let query = json!({ "search": search, "decoders": decoders });
            assert_eq!(api.values("t", query), [*shown]);
        }
        let one = api.get(&format!("topics/t/messages/0/{offset}?key={decoder}"));
        assert_eq!([&one["key"]["text"], &one["key"]["hex"]], [shown, &&**hex]);
        assert_eq!(one["value"]["text"], *hex);
    }
    let by_field = json!({ "search": { "field": ["2", "hi"] }, "decoders": [null, "protobuf"] });
    assert_eq!(api.values("t", by_field).len(), 1);
    let misfit = &api.get("topics/t/messages/0/2?value=long")["value"];
    assert_eq!(
        [&misfit["text"], &misfit["misfit"]],
        ["fffffffe", "a long has 8 bytes"]
    );
    let unknown = api.call("GET", "topics/t/messages/0/2?key=short", json!(0));
    assert!(unknown.error(400).contains("uuid"));
}

#[test]
fn columns_have_the_fields_that_the_list_cuts_off() {
    let node = TestNode::start(&[]);
    let api = Api::of(node.address());
    api.create("t", 1);
    let payload = r#"{"id":9007199254740993,"name":"J\u00f6rg","l":[{"n":1},{"n":2}],"no":null}"#;
    let value = format!(r#"{{"schema":"{}","payload":{payload}}}"#, "s".repeat(9000));
    api.produce(
        "t",
        json!({ "key": text(r#"{"id":7}"#), "value": text(&value) }),
    );
    api.produce("t", json!({ "value": text(r#"{"payload":{"id":1}"#) }));
    let paths = ["id", "name", "l.n", "l[1]", "no", "absent"].map(|it| format!("payload.{it}"));
    let page = api.read("t", json!({ "columns": [["id"], paths] }));
    let texts = |at: usize, side: usize| column(&page.messages[at]["fields"][side], "text");
    assert_eq!(texts(1, 0), json!(["7"]));
    assert_eq!(
        texts(1, 1),
        json!([
            "9007199254740993",
            "Jörg",
            "[1,2]",
            r#"{"n":2}"#,
            "null",
            null
        ])
    );
    assert_eq!(
        texts(0, 1),
        json!(vec![Value::Null; 6]),
        "malformed JSON has no fields"
    );
}

#[test]
fn whole_messages_come_in_pages_of_bounded_size() {
    let node = TestNode::start(&[]);
    let api = Api::of(node.address());
    api.create("t", 12);
    let mut client = node.connect();
    let value = |number: i64| format!("{number:02}{}", "x".repeat(900_000));
    for number in 0..12 {
        let mut batch = BatchBuilder::new(Codec::Lz4);
        batch.push_plain(START + number, None, Some(value(number).as_bytes()));
        client
            .try_produce("t", number as i32, 1, batch.build())
            .unwrap();
    }
    let mut query = json!({ "whole": true, "limit": 1000 });
    let first = api.read("t", query.clone());
    assert!(first.messages.len() < 12, "8 MiB hold nine of them");
    query["cursor"] = first.cursor.clone();
    let all = [first.values(), api.values("t", query)].concat();
    assert!(all == Vec::from_iter((0..12).rev().map(value)));
}

#[test]
fn records_with_a_schema_are_shown_and_found_as_json() {
    let node = TestNode::start(&[]);
    let api = Api::of(node.address());
    api.create("t", 4);
    let register = |subject: &str, kind: &str, schema: &str| {
        let body = json!({ "schemaType": kind, "schema": schema });
        api.0
            .post(&format!("/subjects/{subject}/versions"), body)
            .ok()["id"]
            .as_i64()
            .unwrap()
    };
    register("t-key", "AVRO", r#""string""#);
    let id = register(
        "t-value",
        "AVRO",
        r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#,
    );
    let proto = register(
        "p",
        "PROTOBUF",
        "syntax = \"proto3\"; message A {} message B { int32 b = 1; }",
    );
    let encoded =
        |subject: &str, json: &str| json!({ "schema": { "subject": subject, "json": json } });
    let large = r#"{"n":9007199254740993}"#;
    api.produce(
        "t",
        json!({ "key": encoded("t-key", r#""k""#), "value": encoded("t-value", large) }),
    );
    let by_header = |value: &str, header: String| {
        api.produce("t", json!({ "value": { "hex": value }, "headers": [["__value_schema_id", { "hex": header }]] }));
    };
    by_header("54", format!("00{id:08x}"));
    by_header("0807", format!("00{proto:08x}0202"));
    let found = |search: Value| api.values("t", json!({ "search": search }));
    assert_eq!(found(json!({ "text": "40993" })), [large]);
    assert_eq!(found(json!({ "key": "k" })), [large]);
    assert_eq!(found(json!({ "field": ["n", "42"] })), [r#"{"n":42}"#]);
    assert_eq!(found(json!({ "field": ["b", "7"] })), [r#"{"b":7}"#]);

    let place = api.produce("t", json!({ "value": { "hex": "00000000ff01" } }));
    let unknown = &api.get(&format!(
        "topics/t/messages/{}/{}",
        place["partition"], place["offset"]
    ))["value"];
    assert!(
        unknown["format"] == "hex" && unknown["problem"].as_str().unwrap().contains("255"),
        "{unknown}"
    );
    let misfit = api.call(
        "POST",
        "topics/t/messages",
        json!({ "value": encoded("t-value", r#"{"n":"x"}"#) }),
    );
    assert!(misfit.error(422).contains("t-value"));
    api.produce("t", json!({ "value": encoded("t-value", api.get("example?subject=t-value")["example"].as_str().unwrap()) }));
}

#[test]
fn aborted_and_open_transactions_are_shown_only_on_request() {
    let node = TestNode::start(&["transaction.state.log.num.partitions=1"]);
    let api = Api::of(node.address());
    api.create("t", 1);
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", node.address().to_string())
        .set("transactional.id", "x");
    let producer: ThreadedProducer<DefaultProducerContext> = config.create().unwrap();
    producer.init_transactions(DEADLINE).unwrap();
    let write = |value: &str| {
        producer.begin_transaction().unwrap();
        producer
            .send(BaseRecord::<(), _>::to("t").payload(value))
            .unwrap();
        producer.flush(DEADLINE).unwrap();
    };
    write("aborted");
    producer.abort_transaction(DEADLINE).unwrap();
    write("committed");
    producer.commit_transaction(DEADLINE).unwrap();
    write("open");
    assert_eq!(api.values("t", json!({ "limit": 1 })), ["committed"]);
    assert_eq!(api.read("t", json!({})).head["held_back"], 1);
    assert_eq!(
        api.values("t", json!({ "uncommitted": true })),
        ["open", "committed", "aborted"]
    );

    // These transactions end behind the open one, where the broker names no aborted ones.
    config.set("transactional.id", "y");
    let other: ThreadedProducer<DefaultProducerContext> = config.create().unwrap();
    other.init_transactions(DEADLINE).unwrap();
    for commits in [false, true] {
        other.begin_transaction().unwrap();
        let record = BaseRecord::<(), _>::to("t").payload("later");
        other.send(record).unwrap();
        other.flush(DEADLINE).unwrap();
        match commits {
            true => other.commit_transaction(DEADLINE).unwrap(),
            false => other.abort_transaction(DEADLINE).unwrap(),
        }
    }
    eventually("the last marker", || {
        (api.get("topics/t")["partitions"][0]["end"] == 9).then_some(())
    });
    api.produce("t", json!({ "value": text("plain") }));
    let states = json!(["aborted", "committed", "open", "aborted", "committed", null]);
    for order in ["oldest", "newest"] {
        let mut page = api.read("t", json!({ "uncommitted": true, "order": order }));
        assert_eq!(page.head["open_transactions"], json!([[0, 4]]));
        page.messages.sort_by_key(|it| it["offset"].as_i64());
        assert_eq!(column(&json!(page.messages), "transaction"), states);
    }
    for (offset, state) in [(0, "aborted"), (4, "open"), (5, "aborted")] {
        let message = api.get(&format!("topics/t/messages/0/{offset}"));
        assert_eq!(message["transaction"], state);
    }
}

#[test]
fn a_fetch_quota_delays_a_search_but_hides_nothing() {
    use kafka_protocol::messages::AlterClientQuotasRequest;
    use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

    let node = TestNode::start(&["quota.window.num=2"]);
    let (api, mut client) = (Api::of(node.address()), node.connect());
    client.create_topic("t", &[]);
    for _ in 0..12 {
        client.produce("t", &[&[b'x'; 100_000]]);
    }
    let entity = EntityData::default()
        .with_entity_type("client-id".into())
        .with_entity_name(None);
    let limit = OpData::default()
        .with_key("consumer_byte_rate".into())
        .with_value(500_000.0);
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![limit]);
    let answer = client.call(
        1,
        &AlterClientQuotasRequest::default().with_entries(vec![entry]),
    );
    assert_eq!(answer.entries[0].error_code, 0);
    assert_eq!(
        api.read("t", json!({ "search": { "text": "x" } }))
            .messages
            .len(),
        12
    );
}

#[test]
fn bad_requests_get_clear_errors() {
    let node = TestNode::start(&[]);
    let api = numbered(&node, 3);
    for (path, body, code, word) in [
        ("topics/none/read", json!({}), 40403, "none"),
        ("topics/t/read", json!({ "limit": 0 }), 400, "limit"),
        (
            "topics/t/read",
            json!({ "partition": -1 }),
            404,
            "partition -1",
        ),
        (
            "topics/t/read",
            json!({ "search": { "text": "x".repeat(20_000) } }),
            400,
            "bytes",
        ),
        (
            "topics/t/read",
            json!({ "also": vec![json!({ "text": "x" }); 9] }),
            400,
            "8 conditions",
        ),
        (
            "topics/t/read",
            json!({ "columns": [[], vec!["x"; 25]] }),
            400,
            "24 columns",
        ),
        (
            "topics/t/messages",
            json!({ "partition": 3 }),
            404,
            "partition 3",
        ),
        (
            "topics/t/messages",
            json!({ "key": { "hex": "abc" } }),
            422,
            "the key",
        ),
        (
            "topics/t/messages",
            json!({ "value": text(&"x".repeat(2 << 20)) }),
            40002,
            "large",
        ),
    ] {
        let message = api.call("POST", path, body).error(code);
        assert!(message.contains(word), "{message}");
    }
    let (low, high) = (i64::MIN, i64::MAX);
    let extreme = json!({ "cursor": [[0, low, high], [9, 0, 1]], "offset": high, "since": low, "until": high });
    assert_eq!(api.read("t", extreme).values(), ["0"]);
    api.call("GET", &format!("topics/t/messages/0/{high}"), json!(0))
        .error(404);
}

#[test]
fn any_node_shows_the_whole_cluster_also_after_a_failure() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, "t", 3, 3);
    cluster.wait_until_in_sync("t", 3);
    let api = Api::of(cluster.nodes[2].address());
    for partition in 0..3 {
        api.produce(
            "t",
            json!({ "partition": partition, "value": text("found") }),
        );
    }
    let status = api.get("status");
    assert_eq!(
        column(&status["status"]["nodes"], "state"),
        json!(["ok", "ok", "ok"])
    );
    assert_eq!(status["disks"].as_array().unwrap().len(), 3);
    let sizes = &api.post("topic-sizes", json!(["t"]))[0];
    assert!(
        sizes["records"] == 3 && sizes["bytes"].as_i64() > Some(200),
        "{sizes}"
    );

    cluster.nodes[1].stop();
    assert_eq!(
        api.values("t", json!({ "search": { "text": "found" } }))
            .len(),
        3
    );
    cluster.wait_for("the status to name the stopped node", || {
        let states = column(&api.get("status")["status"]["nodes"], "state");
        states
            .as_array()
            .unwrap()
            .contains(&json!("down"))
            .then_some(())
    });
    assert_eq!(api.get("topics")[0]["under_replicated"], 3);
}
