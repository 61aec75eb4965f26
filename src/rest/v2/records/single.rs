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
    let page = Page::new(format, max_bytes, count);
    let opened = match with_records(&request, isolation, offset, count).await {
        Some(opened) => Some(opened),
        None => at_nearest_offset(&request, isolation, offset, timeout).await?,
    };
    let Some((mut reader, wait)) = opened else {
        return Ok(response::with_type(
            format.media_type(),
            response::bytes("[]"),
        ));
    };
    let (start, has_records) = (reader.positions.clone(), wait.end < Offset::MAX);
    let Read::Records(json) = reader.read(&resources, caller, page, wait, advice).await? else {
        return Err(try_again(
            "the records at this offset have just been deleted",
        ));
    };
    if count > 0 && has_records && reader.positions == start {
        return Err(try_again("the leader of the partition did not answer"));
    }
    Ok(response::with_type(
        format.media_type(),
        response::counted(json),
    ))
}

/// The usual case, in which the offset has records, needs one request.
async fn with_records(
    request: &Request,
    isolation: IsolationLevel,
    offset: u64,
    count: usize,
) -> Option<(Reader, Wait)> {
    let partition = TopicPartition::new(
        request.param("topic"),
        request.param("partition").parse().ok()?,
    );
    let positions = [(partition, offset.try_into().ok().filter(|_| count > 0)?)].into();
    let mut reader = Reader::new(&request.caller, positions, isolation, SHORTEST_WAIT);
    let end = reader.prefetch(&request.caller, isolation, count).await?;
    Some((reader, until(end)))
}

/// `None` if there are no records to return, and no time to wait for them.
async fn at_nearest_offset(
    request: &Request,
    isolation: IsolationLevel,
    offset: u64,
    timeout: Duration,
) -> Result<Option<(Reader, Wait)>, Error> {
    let (partition, bounds) = named_bounds(request, isolation).await?;
    if offset > bounds.latest as u64 {
        // An open transaction holds back the end of the committed records.
        let (_, all) = named_bounds(request, IsolationLevel::ReadUncommitted).await?;
        if offset > all.latest as u64 {
            let message = format!(
                "the offset {offset} is after the end of the partition, {}",
                all.latest
            );
            return Err(Error::new(400, message));
        }
    }
    let start = bounds.earliest.max(offset as Offset);
    // `timeout` limits only the wait for new records.
    let (fetch_wait, wait) = match start < bounds.latest {
        true => (SHORTEST_WAIT, until(bounds.latest)),
        false if timeout.is_zero() => return Ok(None),
        false => (
            timeout,
            Wait {
                deadline: Instant::now() + timeout.min(LONGEST_WAIT),
                min_bytes: 0,
                end: Offset::MAX,
            },
        ),
    };
    let reader = Reader::new(
        &request.caller,
        [(partition, start)].into(),
        isolation,
        fetch_wait,
    );
    Ok(Some((reader, wait)))
}

fn until(end: Offset) -> Wait {
    Wait {
        deadline: Instant::now() + LONGEST_WAIT,
        min_bytes: usize::MAX,
        end,
    }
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
