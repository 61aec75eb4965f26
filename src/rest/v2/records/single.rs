//! Reads one partition without a group or an instance. Confluent's proxy has no such call.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::format::Format;
use super::page::Page;
use super::reader::{LONGEST_WAIT, Read, Reader, Resources, Wait};
use crate::spelling::V2;
use crate::v2::common::try_again;
use crate::v2::topics::named_bounds;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::offsets::IsolationLevel;
use klamm_web::{Error, Request, Response, response};

/// Without any wait, fetches would spin while the leader downloads the records.
const SHORTEST_WAIT: Duration = Duration::from_millis(1);
const DEFAULT_COUNT: usize = 100;

pub async fn read(resources: Arc<Resources>, request: Request) -> Result<Response, Error> {
    let (format, caller) = (accepted_format(&request)?, &request.caller);
    let count = request.number("count")?.unwrap_or(DEFAULT_COUNT);
    let max_bytes = request.number("max_bytes")?.unwrap_or(usize::MAX);
    let timeout = Duration::from_millis(request.number("timeout")?.unwrap_or(0));
    let offset = request.number::<u64>("offset")?.unwrap_or(0);
    let topic = request.param("topic");
    caller.check(AclOperation::Read, AclResourceType::Topic, topic)?;
    let isolation = isolation(&request)?;
    let (partition, bounds) = named_bounds(&request, isolation).await?;
    let end = bounds.latest;
    if offset > end as u64 {
        // An open transaction holds back the end of the committed records.
        let (_, all) = named_bounds(&request, IsolationLevel::ReadUncommitted).await?;
        if offset > all.latest as u64 {
            let message = format!(
                "the offset {offset} is after the end of the partition, {}",
                all.latest
            );
            return Err(Error::new(400, message));
        }
    }
    let start = bounds.earliest.max(offset as Offset);
    if start >= end && timeout.is_zero() {
        return Ok(response::with_type(
            format.media_type(),
            response::bytes("[]"),
        ));
    }
    let fetch_wait = if start < end { SHORTEST_WAIT } else { timeout };
    // `timeout` limits only the wait for new records.
    let (timeout, min_bytes, until) = match start < end {
        true => (LONGEST_WAIT, usize::MAX, end),
        false => (timeout.min(LONGEST_WAIT), 0, Offset::MAX),
    };
    let wait = Wait {
        deadline: Instant::now() + timeout,
        min_bytes,
        end: until,
    };
    let positions = [(partition.clone(), start)].into();
    let mut reader = Reader::new(caller, positions, isolation, fetch_wait);
    let page = Page::new(format, max_bytes, count);
    let Read::Records(json) = reader.read(&resources, caller, page, wait, advice).await? else {
        let reason = format!("the records at offset {start} have just been deleted");
        return Err(try_again(reason));
    };
    if count > 0 && start < end && reader.positions[&partition] == start {
        return Err(try_again("the leader of the partition did not answer"));
    }
    Ok(response::with_type(
        format.media_type(),
        response::counted(json),
    ))
}

/// The response does not mark aborted records, so a client that produces them again would commit them.
fn isolation(request: &Request) -> Result<IsolationLevel, Error> {
    match request.query("isolation_level").as_deref() {
        None | Some("read_committed") => Ok(IsolationLevel::ReadCommitted),
        Some("read_uncommitted") => Ok(IsolationLevel::ReadUncommitted),
        Some(_) => Err(Error::new(
            400,
            "isolation_level must be read_committed or read_uncommitted",
        )),
    }
}

fn accepted_format(request: &Request) -> Result<Format, Error> {
    let formats = || [Format::Readable].into_iter().chain(Format::EMBEDDED);
    let offered: Vec<_> = formats().map(Format::media_type).chain([V2]).collect();
    let chosen = request.accepted(&offered)?;
    let format = formats().find(|it| it.media_type() == chosen);
    Ok(format.unwrap_or(Format::Binary))
}

fn advice(_: &TopicPartition, offset: Offset) -> String {
    let next = offset + 1;
    format!("Continue with offset={next}, or read it with Accept: application/json")
}
