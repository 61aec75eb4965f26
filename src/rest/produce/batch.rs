//! `records:batch` of version 3: a few records, each with an id that its result repeats.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::v3::{Receipt, Target, with_plain_code};
use super::writer::Producer;
use super::{encoding, offload};
use crate::spelling::BYTE_ORDER_MARK;
use klamm_web::{Error, Request, Response, StatusCode, media, response};

/// Confluent's default.
const ENTRIES_MAX: usize = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow)]
    entries: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
struct Entry<'a> {
    #[serde(borrow)]
    id: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct Success<'a> {
    id: String,
    #[serde(flatten)]
    receipt: Receipt<'a>,
}

pub async fn produce(producer: Arc<Producer>, mut request: Request) -> Result<Response, Error> {
    request.content_type(&[media::JSON])?;
    let target = Target::of(producer, &request)?;
    let body = request.bytes().await?;
    let text = body.clone();
    let (ids, objects) = offload::convert(body.len(), false, move || entries(&text)).await??;
    let mut ids = ids.into_iter();
    let (mut successes, mut failures) = (Vec::<Value>::new(), Vec::new());
    let mut report = |result: Result<Receipt<'_>, &Error>| {
        let id = ids.next().expect("each entry has one result");
        match result {
            Ok(receipt) => successes.push(json!(Success { id, receipt })),
            Err(Error { code, message }) => {
                failures.push(json!({"id": id, "error_code": code, "message": message}));
            }
        }
    };
    target.write(body, objects, &mut report).await;
    let answer = response::json(&json!({"successes": successes, "failures": failures}));
    Ok(response::with_status(StatusCode::MULTI_STATUS, answer))
}

/// The ids of the entries, and their places in the body.
fn entries(body: &[u8]) -> Result<(Vec<String>, Vec<Range<usize>>), Error> {
    let refused = |why: &str| with_plain_code(Error::new(42208, why));
    let invalid = |why: serde_json::Error| {
        let code = if why.is_data() { 422 } else { 400 };
        Error::new(code, format!("the body is not the expected JSON: {why}"))
    };
    if body.is_empty() {
        return Err(refused("Request body is empty. Data is required."));
    }
    let text = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let entries = serde_json::from_slice::<Body<'_>>(text).map_err(invalid)?;
    let entries = entries.entries.unwrap_or_default();
    if entries.is_empty() {
        return Err(refused("Empty batch."));
    } else if entries.len() > ENTRIES_MAX {
        let why = format!("Too many entries in batch. Send at most {ENTRIES_MAX}, or use /records");
        return Err(refused(&why));
    }
    let (mut ids, mut objects) = (Vec::new(), Vec::new());
    for json in entries.into_iter().map(RawValue::get) {
        let entry = serde_json::from_str::<Entry<'_>>(json).map_err(invalid)?;
        let id = entry.id.and_then(|it| encoding::string(it.get()));
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let id = id.filter(|id| (1..=80).contains(&id.len()) && id.chars().all(is_allowed));
        let wrong =
            "Batch entry identifier is not a valid string. Use 1 to 80 letters, digits, - or _";
        let id = id.ok_or_else(|| refused(wrong))?.into_owned();
        if ids.contains(&id) {
            return Err(refused("Batch entry IDs are not distinct."));
        }
        ids.push(id);
        let start = json.as_ptr().addr() - body.as_ptr().addr();
        objects.push(start..start + json.len());
    }
    Ok((ids, objects))
}
