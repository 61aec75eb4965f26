//! Each way out, followed by its way in. The copies are appended to the topic of the originals.
//!
//! JSON is passed on as text, as a careful script does.

use std::collections::HashMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::random::{SPACED, Sample};
use super::topic::{Keeps, Topic};
use crate::http::client::HttpResponse;

const PARTS: [&str; 2] = ["key", "value"];

/// A record of the REST proxy.
pub struct Shown(HashMap<String, Box<RawValue>>);

impl Shown {
    fn json(&self, name: &str) -> &str {
        self.0.get(name).map_or("null", |it| it.get())
    }

    pub fn parsed(&self, name: &str) -> Value {
        serde_json::from_str(self.json(name)).unwrap()
    }
}

/// The ways that need no schema, and keep every byte.
pub fn as_bytes(topic: &Topic) {
    produce(topic, &consume(topic, ""), "");
    topic.assert_copied(Keeps::All, "consume");

    let shown = read(topic, Some("binary"));
    post_v2(topic, "binary", "", &shown).ok();
    topic.assert_copied(Keeps::Nothing, "binary, version 2");
    let binary =
        |it: &Shown, part: &str| format!(r#"{{"type":"BINARY","data":{}}}"#, it.json(part));
    assert_eq!(post_v3(topic, "", &shown, &binary), vec![true; shown.len()]);
    topic.assert_copied(Keeps::Nothing, "binary, version 3");

    produce_again(topic, &|_, datum| unedited(datum));
    topic.assert_copied(Keeps::Headers, "console");
}

/// The readable ways for records without a schema.
pub fn as_text(topic: &Topic) {
    produce(topic, &download(topic), "");
    topic.assert_copied(Keeps::All, "download");

    let shown = read(topic, None);
    assert_eq!(
        post_v3(topic, "", &shown, &readable_data),
        vec![true; shown.len()]
    );
    // Like Confluent's proxy, klamm's stores JSON without spaces.
    let mut expected = topic.originals.clone();
    for part in expected
        .iter_mut()
        .flat_map(|it| [&mut it.key, &mut it.value])
    {
        if part.as_deref() == Some(SPACED[0].as_bytes()) {
            *part = Some(Bytes::from(SPACED[1]));
        }
    }
    topic.assert_appended(&expected, Keeps::All, "readable, version 3");
}

pub fn decoded_by_consume(topic: &Topic) {
    let lines = consume(topic, "--decode");
    for options in ["", "--encode=key,value"] {
        produce(topic, &lines, options);
        topic.assert_copied(Keeps::All, &format!("consume --decode, produce {options}"));
    }
}

pub fn decoded_by_console(topic: &Topic, message: Option<&str>) {
    let messages = message.map(|it| format!("--key-message {it} --value-message {it}"));
    let options = format!("--encode=key,value {}", messages.unwrap_or_default());
    produce(topic, &download(topic), &options);
    topic.assert_copied(Keeps::All, "download");

    produce_again(topic, &|part, datum| {
        let subject = format!("{}-{part}", topic.name);
        json!({"schema": {"subject": subject, "message": message, "json": datum["text"]}})
    });
    topic.assert_copied(Keeps::Headers, "console, edited");
}

pub fn decoded_by_rest(topic: &Topic, sample: &Sample) {
    let format = match sample.format {
        "AVRO" => "avro",
        "JSON" => "jsonschema",
        _ => "protobuf",
    };
    let embedded = read(topic, Some(format));
    let data = |it: &Shown, part: &str| {
        let (id, message) = (topic.schema_id, it.json(&format!("{part}_message")));
        format!(
            r#"{{"schema_id":{id},"message":{message},"data":{}}}"#,
            it.json(part)
        )
    };
    let ways = [
        (embedded, "avro", Keeps::Nothing),
        (read(topic, None), "plain", Keeps::All),
    ];
    for (shown, spelling, keeps) in ways {
        for query in [&format!("?spelling={spelling}"), ""] {
            let way = format!("{spelling} to /topics/T{query}");
            let may_refuse = query.is_empty() && format == "avro";
            let answer = post_v2(topic, format, query, &shown);
            if may_refuse && answer.status != 200 {
                answer.error(42203);
                topic.assert_appended(&[], keeps, &way);
            } else {
                answer.ok();
                topic.assert_copied(Keeps::Nothing, &way);
            }

            let accepted = post_v3(topic, query, &shown, &data);
            let originals = topic.originals.iter().zip(accepted);
            let expected = originals.filter(|(_, is_accepted)| *is_accepted || !may_refuse);
            let expected: Vec<_> = expected.map(|it| it.0.clone()).collect();
            topic.assert_appended(&expected, keeps, &format!("{way}, version 3"));
        }
    }
}

/// The lines of the originals.
pub fn consume(topic: &Topic, options: &str) -> String {
    let name = &topic.name;
    let all = topic.at.ok(&format!(
        "consume {name} --from-beginning -e --output json {options}"
    ));
    let starts = topic.positions().into_iter().map(|(partition, offset)| {
        format!(r#"{{"topic":"{name}","partition":{partition},"offset":{offset},"#)
    });
    let line = |start: String| {
        all.split_inclusive('\n')
            .find(|it| it.starts_with(&start))
            .unwrap()
    };
    starts.map(line).collect()
}

pub fn produce(topic: &Topic, input: &str, options: &str) {
    let line = format!("produce {} --input json {options}", topic.name);
    let ran = topic.at.pipe(input, &line);
    assert!(
        ran.code == Some(0) && !ran.stderr.contains("warning"),
        "{line}: {ran:?}\n{input}"
    );
}

/// The originals in one of Confluent's formats, or else in the readable one.
pub fn read(topic: &Topic, format: Option<&str>) -> Vec<Shown> {
    let http = topic
        .http
        .with("accept", &format.map(media_type).unwrap_or_default());
    let record = |(partition, offset)| {
        let name = &topic.name;
        let answer = http.get(&format!(
            "/topics/{name}/partitions/{partition}/records?offset={offset}&count=1"
        ));
        assert_eq!(answer.status, 200, "{name}: {answer:?}");
        let [fields] = serde_json::from_str(&answer.body).unwrap();
        Shown(fields)
    };
    topic.positions().into_iter().map(record).collect()
}

fn media_type(format: &str) -> String {
    format!("application/vnd.kafka.{format}.v2+json")
}

pub fn post_v2(topic: &Topic, format: &str, query: &str, shown: &[Shown]) -> HttpResponse {
    let record = |it: &Shown| {
        let names = ["key", "value", "key_message", "value_message", "partition"];
        format!(
            "{{{}}}",
            names
                .map(|name| format!("\"{name}\":{}", it.json(name)))
                .join(",")
        )
    };
    let records = Vec::from_iter(shown.iter().map(record)).join(",");
    let id = topic.schema_id;
    let body = format!(r#"{{"key_schema_id":{id},"value_schema_id":{id},"records":[{records}]}}"#);
    let http = topic.http.with("content-type", &media_type(format));
    http.post(&format!("/topics/{}{query}", topic.name), body)
}

/// A key or a value of version 3, in the format that the readable record names.
pub fn readable_data(shown: &Shown, part: &str) -> String {
    let kind = match shown.parsed(&format!("{part}_format")).as_str() {
        Some("json") => r#""type":"JSON""#.into(),
        Some("text") => r#""type":"STRING""#.into(),
        Some("binary") | None => r#""type":"BINARY""#.into(),
        Some(_) => format!("\"schema_id\":{}", shown.json(&format!("{part}_schema_id"))),
    };
    format!(r#"{{{kind},"data":{}}}"#, shown.json(part))
}

/// Returns whether each record was accepted.
pub fn post_v3(
    topic: &Topic,
    query: &str,
    shown: &[Shown],
    data: &dyn Fn(&Shown, &str) -> String,
) -> Vec<bool> {
    let header = |it: &Value| match (it["value"].as_str(), it["value_format"].as_str()) {
        (Some(text), Some("text")) => {
            json!({"name": it["key"], "value": BASE64_STANDARD.encode(text)})
        }
        _ => json!({"name": it["key"], "value": it["value"]}),
    };
    let record = |it: &Shown| {
        let headers = it.parsed("headers");
        let headers = Value::from_iter(headers.as_array().into_iter().flatten().map(header));
        let millis = it.parsed("timestamp").as_i64().unwrap_or_default();
        format!(
            r#"{{"partition_id":{},"timestamp":{}.{:03},"headers":{headers},"key":{},"value":{}}}"#,
            it.json("partition"),
            millis / 1000,
            millis % 1000,
            data(it, "key"),
            data(it, "value"),
        )
    };
    let path = format!("/v3/clusters/any/topics/{}/records{query}", topic.name);
    let answer = topic
        .http
        .post(&path, String::from_iter(shown.iter().map(record)));
    let receipts = answer
        .body
        .lines()
        .map(|it| serde_json::from_str::<Value>(it).unwrap());
    receipts.map(|it| it["error_code"] == 200).collect()
}

/// The originals as the console's pages get them.
fn messages(topic: &Topic) -> Vec<Value> {
    let message = |(partition, offset)| {
        let path = format!(
            "/console/api/topics/{}/messages/{partition}/{offset}",
            topic.name
        );
        topic.http.get(&path).ok()
    };
    topic.positions().into_iter().map(message).collect()
}

fn unedited(datum: &Value) -> Value {
    match datum["format"].as_str() {
        None => Value::Null,
        Some("hex") => json!({"hex": datum["text"]}),
        Some("text" | "json") => json!({"text": datum["text"]}),
        Some(_) => json!({"hex": datum["hex"]}),
    }
}

/// `input` converts a key or a value that is not null.
fn produce_again(topic: &Topic, input: &dyn Fn(&str, &Value) -> Value) {
    for message in messages(topic) {
        let [key, value] =
            PARTS.map(|part| (!message[part].is_null()).then(|| input(part, &message[part])));
        let headers = message["headers"].as_array().unwrap().iter();
        let headers = Value::from_iter(headers.map(|it| json!([it[0], unedited(&it[1])])));
        let form = json!({"partition": message["partition"], "key": key, "value": value, "headers": headers});
        topic
            .http
            .post(
                &format!("/console/api/topics/{}/messages", topic.name),
                form,
            )
            .ok();
    }
}

/// The file of the console's download. `tests/console/produce.js` uses the real one.
pub fn download(topic: &Topic) -> String {
    let field = |name: &str, datum: &Value| match datum["format"].as_str() {
        Some("hex") => format!("\"{name}_hex\":{}", datum["text"]),
        Some("text") | None => format!("\"{name}\":{}", datum["text"]),
        Some(_) => format!("\"{name}\":{}", datum["text"].as_str().unwrap()),
    };
    let line = |message: &Value| {
        let headers = message["headers"].as_array().unwrap().iter();
        let headers = headers.map(|it| format!("{{\"key\":{},{}}}", it[0], field("value", &it[1])));
        format!(
            r#"{{"topic":"{}","partition":{},"offset":{},"timestamp":{},{},{},"headers":[{}]}}"#,
            topic.name,
            message["partition"],
            message["offset"],
            message["timestamp"],
            field("key", &message["key"]),
            field("value", &message["value"]),
            Vec::from_iter(headers).join(","),
        )
    };
    format!(
        "[\n{}\n]\n",
        Vec::from_iter(messages(topic).iter().map(line)).join(",\n")
    )
}
