//! Counts the dead letters of a share group and sends them back, as `klamm share redrive` does.
//!
//! A call works for a short time, and returns a cursor with which the page continues. So no run outlasts
//! its page or its login.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::rights::{check_group, check_topic};
use crate::state::required;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs, Read, Write};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_client::Client;
use klamm_client::redrive::{Redrive, RedriveError, RedriveOptions, TOPIC_KEY, progress_group};
use klamm_web::{Caller, Error, Request, Response, compute, response};

/// A call begins no further step after this time.
const CALL_TIME: Duration = Duration::from_secs(2);
/// Maximum decompressed size of a batch. The command reads larger ones.
const READ_BYTES: usize = 16 << 20;
/// Most calls at the same time. Each has a thread, and holds letters and their records.
const CALLS_MAX: usize = 8;
const CALLS_PER_USER: usize = 4;
/// Most skipped letters whose reasons an answer lists.
const REASONS_MAX: usize = 20;

/// The principal of each call that runs now.
#[derive(Default)]
pub struct Calls(Mutex<Vec<String>>);

/// Ends a call when it is dropped.
struct Admitted(Arc<Calls>, String);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RedriveRequest {
    /// From the previous answer: the next offset and the end of each partition that is left.
    cursor: Option<BTreeMap<i32, (Offset, Offset)>>,
    forget_skipped: bool,
}

/// Changes nothing.
pub async fn count(calls: Arc<Calls>, request: Request) -> Result<Response, Error> {
    redrive(calls, request, false).await
}

pub async fn send_back(calls: Arc<Calls>, request: Request) -> Result<Response, Error> {
    redrive(calls, request, true).await
}

async fn redrive(
    calls: Arc<Calls>,
    mut request: Request,
    execute: bool,
) -> Result<Response, Error> {
    let group = required(&request, "name")?;
    let caller = request.caller.clone();
    check_group(&caller, Describe, &group)?;
    check_group(&caller, DescribeConfigs, &group)?;
    let on_progress = if execute { Read } else { Describe };
    check_group(&caller, on_progress, &progress_group(&group))?;
    let from = caller.client().dead_letter_topic(&group).await?;
    let from =
        from.ok_or_else(|| Error::new(404, format!("the {TOPIC_KEY} of group {group} is empty")))?;
    check_topic(&caller, Read, &from)?;

    let asked: RedriveRequest = request.json().await?;
    let options = RedriveOptions {
        selection: None,
        group,
        execute,
        forget_skipped: execute && asked.forget_skipped,
        read_max_bytes: READ_BYTES,
        skipped_jobs: false,
    };
    let session = caller.session.clone();
    let work = async move |client: Arc<Client>| {
        let topic = match client.topic(&from, false).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                return Err(Error::new(404, format!("topic {from} does not exist")));
            }
            topic => topic?,
        };
        let mut run = Redrive::open(client, &topic, options)
            .await
            .map_err(explained)?;
        let mut answer = work_for_a_while(&mut run, asked).await;
        let topics = run.summary().records.keys();
        let unwritable = topics.filter(|topic| !session.may_quietly(Write, Topic, topic));
        answer["unwritable"] = json!(unwritable.collect::<Vec<_>>());
        Ok(response::json(&answer))
    };
    on_thread(calls, caller, work).await
}

/// An error is a part of the answer, because the records before it were sent.
async fn work_for_a_while(run: &mut Redrive, asked: RedriveRequest) -> Value {
    let (mut open, mut dropped) = (BTreeMap::new(), BTreeMap::new());
    for source in &run.sources {
        let ranges = source.progress.open().iter();
        // The last range has no end, which JavaScript's numbers could not hold.
        let ranges = ranges.map(|it| (it.start, Some(it.end).filter(|end| *end < Offset::MAX)));
        open.insert(source.partition.partition, ranges.collect::<Vec<_>>());
        dropped.insert(
            source.partition.partition,
            source.progress.dropped().clone(),
        );
    }
    if let Some(cursor) = asked.cursor {
        run.sources.retain_mut(|source| {
            let Some(&(next, end)) = cursor.get(&source.partition.partition) else {
                return false;
            };
            source.next = next;
            source.end = source.end.min(end);
            true
        });
    }
    let reasons = RefCell::new(Vec::new());
    let warn = |partition: &TopicPartition, offset: Offset, why: &str| {
        let mut reasons = reasons.borrow_mut();
        if reasons.len() < REASONS_MAX {
            reasons.push(json!({ "partition": partition.partition, "offset": offset, "why": why }));
        }
    };
    let deadline = Instant::now() + CALL_TIME;
    let error = loop {
        match run.step(pin!(pending::<()>()), &warn).await {
            Ok(true) if Instant::now() < deadline => {}
            Ok(_) => break None,
            Err(error) => break Some(explained(error)),
        }
    };
    let left = run.sources.iter();
    let cursor = left.map(|it| (it.partition.partition, (it.next, it.end)));
    json!({
        "summary": run.summary(),
        "reasons": reasons.take(),
        "open": open,
        "dropped": dropped,
        "cursor": cursor.collect::<BTreeMap<_, _>>(),
        "error": error,
    })
}

/// Gives `work` a thread and a client. Decompressing and compressing records would block the runtime's threads.
pub async fn on_thread<T: Send + 'static>(
    calls: Arc<Calls>,
    caller: Arc<Caller>,
    work: impl AsyncFnOnce(Arc<Client>) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let admitted = calls.admit(caller.session.principal().to_string())?;
    let runtime = Handle::current();
    let answer = compute(move || {
        let _admitted = admitted;
        let lent = caller.lend_client();
        let working = work(lent.client.clone());
        // A run may end at any moment: the next one repeats its last attempt.
        runtime.block_on(caller.node.stop().run_until_cancelled(working))
    });
    let stopping = || Error::new(503, "the node is stopping");
    answer.await?.ok_or_else(stopping)?
}

fn explained(error: RedriveError) -> Error {
    match error {
        RedriveError::Client(error) => error.into(),
        other => Error::new(409, format!("{other}; try again to continue")),
    }
}

impl Calls {
    fn admit(self: Arc<Self>, principal: String) -> Result<Admitted, Error> {
        let mut running = self.0.lock();
        let own = running.iter().filter(|it| **it == principal);
        if running.len() >= CALLS_MAX || own.count() >= CALLS_PER_USER {
            let why = "too many calls read dead letters on this node; try again in a moment";
            return Err(Error::new(429, why));
        }
        running.push(principal.clone());
        drop(running);
        Ok(Admitted(self, principal))
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut running = self.0.0.lock();
        if let Some(at) = running.iter().position(|it| *it == self.1) {
            running.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(calls: &Arc<Calls>, user: &str) -> Result<Admitted, Error> {
        calls.clone().admit(user.into())
    }

    #[test]
    fn one_user_cannot_take_all_calls() {
        let calls = Arc::default();
        let admitted = (0..CALLS_MAX).map(|_| admit(&calls, "ann"));
        let admitted: Vec<_> = admitted.flatten().collect();
        assert_eq!(admitted.len(), CALLS_PER_USER);
        assert!(admit(&calls, "bob").is_ok());
    }
}
