//! Writes one record from a form.

use std::sync::Arc;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use crate::state::{Console, compute, required};
use crate::topics::is_own;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::Producer;
use klamm_client::input::encoder::encode_typed;
use klamm_client::keys::Placement;
use klamm_client::producer::ProducerOptions;
use klamm_client::producer::accumulator::NewRecord;
use klamm_client::records::hex;
use klamm_registry::Registry;
use klamm_schema::framing::{self, Framed, Part};
use klamm_web::{Caller, Error, Request, Response, response};

#[derive(Deserialize)]
struct Form {
    /// Chosen by the key if it is missing.
    partition: Option<i32>,
    key: Option<Input>,
    value: Option<Input>,
    #[serde(default)]
    headers: Vec<(String, Option<Input>)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Input {
    Text(String),
    Hex(String),
    /// Encoded with the latest version of the subject.
    Schema {
        subject: String,
        /// A message of Protobuf.
        message: Option<String>,
        json: String,
    },
}

pub async fn send(console: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let form: Form = request.json().await?;
    let (caller, topic) = (&*request.caller, request.param("topic"));
    caller.check(AclOperation::Write, AclResourceType::Topic, topic)?;
    if is_own(console.node.broker(), topic) {
        let why = format!(
            "topic {topic} is internal: a record in it could replace or delete the cluster's state"
        );
        return Err(Error::new(400, why));
    }
    let mut record = NewRecord {
        timestamp: console.now(),
        key: encode(&console, caller, "the key", Part::Key, form.key).await?,
        value: encode(&console, caller, "the value", Part::Value, form.value).await?,
        headers: Vec::new(),
    };
    for (name, input) in form.headers {
        let what = format!("header {name}");
        let value = encode(&console, caller, &what, Part::Value, input).await?;
        record.headers.push((name.into(), value));
    }
    let known = console.node.broker().metadata.image().topic(topic).cloned();
    let placement = match known.filter(|_| record.key.is_some() && form.partition.is_none()) {
        Some(known) => console.node.placement(&known).await,
        None => Placement::default(),
    };
    let options = ProducerOptions {
        partitioner: placement.partitioner,
        ..ProducerOptions::default()
    };
    let (producer, mut deliveries) =
        Producer::open(caller.client().clone(), topic, options).await?;
    let count = producer.topic().partitions.len() as i32;
    if let Some(other) = form.partition.filter(|it| !(0..count).contains(it)) {
        return Err(Error::new(
            404,
            format!("topic {topic} has no partition {other}"),
        ));
    }
    producer.send(form.partition, record).await;
    drop(producer);
    let lost = || Error::new(500, "the producer did not accept the record");
    let delivery = deliveries.next().await.ok_or_else(lost)?;
    let offset = delivery.result?.base_offset;
    Ok(response::json(
        &json!({ "partition": delivery.partition, "offset": offset, "warning": placement.warning(topic) }),
    ))
}

/// A record that fits the latest schema of `subject`, as a start for the form. `like` is the start of a
/// key or value in hex, whose Protobuf message the form keeps.
pub async fn example(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let subject = required(&request, "subject")?;
    let latest = registry(&console)?
        .version(&request.caller, &subject, None)
        .await?;
    let like = hex::decode(&request.query("like").unwrap_or_default()).unwrap_or_default();
    let mut message = None;
    if let Some(framed) = Framed::find(Part::Value, &like, []) {
        let own = registry(&console)?.schema(&request.caller, framed.id, Some(&subject));
        let schema = own.await?.schema;
        message = schema
            .message_of(framed.bytes(&mut Vec::new()))
            .map(String::from);
    }
    compute(move || {
        let schema = &latest.parsed.schema;
        response::json(&json!({
            "version": latest.version,
            "format": schema.format().name(),
            "names": schema.record_names(),
            "message": message,
            "example": schema.example(),
        }))
    })
    .await
}

async fn encode(
    console: &Console,
    caller: &Caller,
    what: &str,
    part: Part,
    input: Option<Input>,
) -> Result<Option<Bytes>, Error> {
    let bytes = match input {
        None => return Ok(None),
        Some(Input::Text(text)) => text.into_bytes(),
        Some(Input::Hex(digits)) => {
            hex::decode(&digits).map_err(|why| Error::new(422, format!("{what} {why}")))?
        }
        Some(Input::Schema {
            subject,
            message,
            json,
        }) => {
            let latest = registry(console)?
                .version(caller, &subject, None)
                .await?
                .parsed;
            let encoded = compute(move || {
                let mut out = framing::prefix(latest.id).to_vec();
                let done = encode_typed(&latest.schema, &json, message.as_deref(), part, &mut out);
                done.map(|()| out)
            });
            let misfit = |why| Error::new(422, format!("{what} does not fit {subject}: {why}"));
            encoded.await?.map_err(misfit)?
        }
    };
    Ok(Some(bytes.into()))
}

fn registry(console: &Console) -> Result<&Registry, Error> {
    let off = || Error::new(404, "the schema registry is off (schema.registry.enable)");
    console.registry.as_deref().ok_or_else(off)
}
