//! Decodes records of `__share_group_state` into the JSON that Kafka's dump tool prints. Pure.

use serde_json::{Value, json};

use klamm_coordinator::share_state::record::Record;
use klamm_protocol::fields::Field;

pub fn decode(key: &[u8], value: Option<&[u8]>) -> (Value, Option<Value>) {
    let (kind, key, value) = match Record::decode(key, value) {
        Ok(Record::Snapshot(key, value)) => ("0", key, value.as_ref().map(Field::json)),
        Ok(Record::Update(key, value)) => ("1", key, value.as_ref().map(Field::json)),
        Err(error) => return (json!({ "data": error.to_string() }), None),
    };
    let key = json!({
        "groupId": &*key.group,
        "topicId": key.topic_id.json(),
        "partition": key.partition,
    });
    (
        json!({ "type": kind, "data": key }),
        value.map(|data| json!({ "version": "0", "data": data })),
    )
}
