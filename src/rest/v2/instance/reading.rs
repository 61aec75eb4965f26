//! Reads the next records of a consumer instance. That does not move its positions: the caller takes the
//! [`Step`]s of a response when it is sure to return it.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use tokio::time::{Instant, timeout, timeout_at};

use super::progress::{Progress, Standing, Step, steps};
use super::state::{Instance, JOIN_TIMEOUT};
use crate::spelling::V2;
use crate::v2::common::{illegal_state, kafka_error};
use crate::v2::records::page::Page;
use crate::v2::records::reader::{LONGEST_WAIT, Positions, Read, Reader, Resources, Wait};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_client::offsets::{OffsetSpec, all_found};
use klamm_web::{Caller, Error, Request, Response, header, media, response};

/// A new reader must connect and fetch, however short the timeout of its call is.
const FIRST_FETCH: Duration = Duration::from_millis(250);

struct Reading<'a> {
    instance: &'a Instance,
    resources: &'a Resources,
    caller: &'a Caller,
    max_bytes: usize,
    deadline: Instant,
}

pub async fn read(
    instance: &Instance,
    resources: &Resources,
    request: &Request,
) -> Result<(Response, Vec<Step>), Error> {
    check_accept(instance, request)?;
    // As in Confluent's proxy, zero and negative numbers select the default.
    let positive = |name| Ok::<_, Error>(request.number::<i64>(name)?.filter(|it| *it > 0));
    let max_bytes = positive("max_bytes")?.map_or(usize::MAX, |it| it as usize);
    let asked = positive("timeout")?.map_or(Duration::MAX, |it| Duration::from_millis(it as u64));
    let latest = Instant::now() + LONGEST_WAIT;
    instance.change(Progress::mark_processed);
    let has_assignment = |it: &Progress| *it.standing() != Standing::Subscribing;
    let _ = timeout(JOIN_TIMEOUT, instance.until(&has_assignment)).await;
    let wait = asked.min(instance.settings.timeout).min(LONGEST_WAIT);
    let reading = Reading {
        instance,
        resources,
        caller: &request.caller,
        max_bytes,
        deadline: latest.min(Instant::now() + wait),
    };
    let (json, steps) = reading.next_page().await?;
    let media_type = instance.settings.format.media_type();
    let response = response::with_type(media_type, response::counted(json));
    Ok((response, steps))
}

/// The same response without its records, for when its steps were refused.
pub fn emptied(response: Response) -> Response {
    response.map(|_| response::Body::Complete(no_records()))
}

fn no_records() -> Bytes {
    Bytes::from_static(b"[]")
}

fn check_accept(instance: &Instance, request: &Request) -> Result<(), Error> {
    let own = instance.settings.format.media_type();
    match media::choose(request.header(header::ACCEPT), &[own, V2, media::JSON]) {
        Some(_) => Ok(()),
        None => Err(Error::new(
            40601,
            format!(
                "The requested embedded data format does not match the deserializer for this consumer instance; send Accept: {own}"
            ),
        )),
    }
}

impl Reading<'_> {
    async fn next_page(&self) -> Result<(Bytes, Vec<Step>), Error> {
        while let Ok(settled) = timeout_at(self.deadline, self.instance.settled()).await {
            settled?;
            self.instance.forget_replaced_topics();
            let positions = self.instance.progress.borrow().positions();
            let from = match positions {
                Ok(from) => from,
                Err(new) => {
                    let starts = self.starts_of(new).await?;
                    self.instance.change(|it| it.begin_at(&starts));
                    continue;
                }
            };
            let is_overtaken = |it: &Progress| !it.is_at(&from);
            tokio::select! {
                biased;
                () = self.instance.until(&is_overtaken) => {}
                page = self.page_from(&from) => if let Some(page) = page? {
                    return Ok(page);
                }
            }
            if Instant::now() > self.deadline + FIRST_FETCH {
                break;
            }
        }
        Ok((no_records(), Vec::new()))
    }

    /// `None` if a position was outside the log or in a replaced topic, and has been reset.
    async fn page_from(&self, from: &Positions) -> Result<Option<(Bytes, Vec<Step>)>, Error> {
        let (instance, settings) = (self.instance, &self.instance.settings);
        let mut wait = Wait {
            deadline: self.deadline,
            min_bytes: settings.min_bytes,
            end: Offset::MAX,
        };
        let idle = instance.idle_reader.lock().take().map(|(reader, _)| reader);
        let idle = idle.filter(|reader| reader.positions == *from);
        let mut reader = idle.unwrap_or_else(|| {
            wait.deadline = wait.deadline.max(Instant::now() + FIRST_FETCH);
            Reader::new(self.caller, from.clone(), settings.isolation, LONGEST_WAIT)
        });
        let page = Page::new(settings.format, self.max_bytes, usize::MAX);
        let read = reader.read(self.resources, self.caller, page, wait, advice);
        let read = read.await?;
        // The reader continues in a new topic of the same name, at the old offsets.
        if instance.forget_replaced_topics() {
            return Ok(None);
        }
        match read {
            Read::Records(json) => {
                let steps = steps(from, &reader.positions);
                let memory = self.resources.admit_idle(self.caller, &reader);
                *instance.idle_reader.lock() = memory.map(|memory| (reader, memory));
                Ok(Some((json, steps)))
            }
            Read::OutOfRange(at) => {
                let reset = self.reset(vec![at], "an offset outside the log").await?;
                instance.change(|it| it.advance(&steps(from, &reset)));
                Ok(None)
            }
        }
    }

    /// The committed offsets, or else those of `auto.offset.reset`.
    async fn starts_of(&self, mut partitions: Vec<TopicPartition>) -> Result<Positions, Error> {
        let (client, group) = (self.caller.client(), &self.instance.key.group);
        let committed = client.committed_offsets(group).await.map_err(kafka_error)?;
        let start = |at: &TopicPartition| Some((at.clone(), committed.get(at)?.offset));
        let mut starts: Positions = partitions.iter().filter_map(start).collect();
        partitions.retain(|at| !starts.contains_key(at));
        if !partitions.is_empty() {
            starts.extend(self.reset(partitions, "no committed offset").await?);
        }
        Ok(starts)
    }

    async fn reset(
        &self,
        partitions: Vec<TopicPartition>,
        problem: &str,
    ) -> Result<Positions, Error> {
        let Some(spec) = self.instance.settings.reset else {
            return Err(illegal_state(&format!(
                "partition {} has {problem}, and auto.offset.reset is none; set its position",
                partitions[0]
            )));
        };
        let wanted = partitions.into_iter().map(|at| (at, spec)).collect();
        look_up(self.instance, self.caller, wanted).await
    }
}

pub async fn look_up(
    instance: &Instance,
    caller: &Caller,
    wanted: Vec<(TopicPartition, OffsetSpec)>,
) -> Result<Positions, Error> {
    let found = caller
        .client()
        .list_offsets(wanted, instance.settings.isolation);
    found.await.and_then(all_found).map_err(kafka_error)
}

fn advice(at: &TopicPartition, offset: Offset) -> String {
    let next = json!({"topic": &*at.topic, "partition": at.partition, "offset": offset + 1});
    let body = json!({ "offsets": [next] });
    format!("To skip it, POST this to the instance's /positions: {body}")
}
