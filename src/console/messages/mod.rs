//! Reads and finds the messages of a topic.
//!
//! A page, a search and a step of a live view are the same call: a [`query`] becomes ranges of offsets, the
//! [`reader`] fetches them, [`scan`] picks records with the [filter](klamm_client::search) and [`mod@decoder`], and [`page`] merges them.
//! The node keeps nothing between calls. A download is a series of pages with whole messages.

mod binary;
mod decoder;
mod fetch;
mod page;
mod protobuf;
mod query;
mod reader;
mod scan;
#[cfg(test)]
mod tests;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use self::binary::Binary;
use self::query::Query;
use self::reader::Reader;
use crate::state::Console;
use klamm_base::metadata::access::AclOperation;
use klamm_web::Class::Reading;
use klamm_web::response::{self, Sink};
use klamm_web::{Error, Method, Request, Response, Section};

const REPORT_INTERVAL: Duration = Duration::from_millis(150);

pub fn add_routes(all: &mut Section<'_, Console>) {
    all.add(Method::POST, "/topics/{topic}/read", Reading, read)
        .needs(AclOperation::Read, crate::TOPIC);
    all.add(
        Method::GET,
        "/topics/{topic}/messages/{partition}/{offset}",
        Reading,
        one,
    );
}

/// Answers with lines of JSON. The first describes what is read. Each further one has messages, the progress
/// and a cursor. The last one has `done` or `error`. A search ends when the caller disconnects.
pub async fn read(console: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let query = request.json().await?;
    let stop = console.node.stop().clone();
    let reader = Reader::open(
        console,
        request.caller.clone(),
        request.param("topic"),
        query,
    )
    .await?;
    let lines = response::stream(move |sink| async move {
        stop.run_until_cancelled(report(reader, sink)).await;
    });
    Ok(response::with_type("application/x-ndjson", lines))
}

async fn report(mut reader: Reader, sink: Sink) {
    let head = json!({
        "topic_id": reader.topic.id.to_string(),
        "partitions": reader.partitions,
        "open_transactions": reader.extent.open_transactions(),
        "ends": reader.extent.ends,
        "held_back": reader.extent.held_back,
        "total": reader.page.unread(),
    });
    sink.send(format!("{head}\n")).await;
    let mut reported = Instant::now();
    loop {
        let end = match reader.step().await {
            Ok(true) if reported.elapsed() < REPORT_INTERVAL => continue,
            Ok(true) => None,
            Ok(false) => Some(("done", json!(true))),
            Err(error) => Some(("error", json!(error))),
        };
        let line = progress(&mut reader, end.as_ref());
        match reader.caller.admit_response(line.into()) {
            Ok(line) => sink.send(line).await,
            Err(error) => {
                drop(reader);
                return sink.send(format!("{}\n", json!({ "error": error }))).await;
            }
        }
        reported = Instant::now();
        if end.is_some() {
            return;
        }
    }
}

fn progress(reader: &mut Reader, end: Option<&(&str, Value)>) -> String {
    let messages = reader.page.release().join(",");
    let (cursor, unread, bytes) = (
        json!(reader.page.cursor()),
        reader.page.unread(),
        reader.bytes,
    );
    let end = end
        .map(|(name, value)| format!(r#","{name}":{value}"#))
        .unwrap_or_default();
    let hides_aborted = reader.hides_aborted;
    let (has_schemas, undecoded) = (reader.has_schemas, json!(reader.undecoded));
    format!(
        r#"{{"messages":[{messages}],"cursor":{cursor},"unread":{unread},"bytes":{bytes},"has_schemas":{has_schemas},"hides_aborted":{hides_aborted},"undecoded":{undecoded}{end}}}"#
    ) + "\n"
}

/// One message, complete. The parameters `key` and `value` may name a decoder.
pub async fn one(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let [topic, partition, offset] = ["topic", "partition", "offset"].map(|it| request.param(it));
    let unknown = || {
        let why =
            "it may be the marker of a transaction, or retention or compaction has removed it";
        Error::new(
            404,
            format!(
                "topic {topic} has no message at offset {offset} of partition {partition}; {why}"
            ),
        )
    };
    let (partition, offset): (i32, i64) = partition
        .parse()
        .ok()
        .zip(offset.parse().ok())
        .ok_or_else(unknown)?;
    let query = Query {
        partition: Some(partition),
        cursor: Some(vec![(partition, offset, offset.saturating_add(1))]),
        uncommitted: true,
        decoders: [decoder(&request, "key")?, decoder(&request, "value")?],
        ..Query::default()
    };
    let mut reader = Reader::open(console, request.caller.clone(), topic, query).await?;
    reader.show_everything();
    while reader.step().await? {}
    if reader.extent.ends.is_empty() {
        return Err(Error::new(
            503,
            format!(
                "partition {partition} of {topic} is offline; the message can be read when it has a leader again"
            ),
        ));
    }
    Ok(response::bytes(
        reader.page.release().pop().ok_or_else(unknown)?,
    ))
}

fn decoder(request: &Request, parameter: &str) -> Result<Option<Binary>, Error> {
    let name = json!(request.non_empty_query(parameter));
    let unknown = |why| Error::new(400, format!("the decoder of the {parameter}: {why}"));
    serde_json::from_value(name).map_err(unknown)
}
