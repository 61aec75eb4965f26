//! Resets the offsets of a group in two steps, so that exactly the previewed offsets are committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use crate::groups::{Group, partition_of};
use crate::rights::check_topic;
use crate::state::{Console, required};
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::access::AclOperation::Read;
use klamm_client::bounds::{Bounds, offsets_at};
use klamm_client::group::reset::{Facts, Target};
use klamm_client::jobs::ResetEffect;
use klamm_client::offsets::IsolationLevel;
use klamm_network::connection::ClientError;
use klamm_web::{Error, Request, Response, response};

#[derive(Deserialize)]
struct ResetOptions {
    /// All topics of the group if it is missing.
    topic: Option<String>,
    /// All partitions if it is missing, including those in which the group has no offset.
    partition: Option<i32>,
    to: To,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum To {
    Earliest,
    Latest,
    Offset(Offset),
    Shift(i64),
    Time(TimestampMs),
}

#[derive(Deserialize)]
struct Change {
    topic: String,
    partition: i32,
    /// The offset that the user has seen.
    current: Option<Offset>,
    new: Offset,
}

pub async fn preview(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let name = required(&request, "name")?;
    let options: ResetOptions = request.json().await?;
    if options.partition.is_some() && options.topic.is_none() {
        return Err(Error::new(400, "specify the topic of the partition"));
    }
    let client = request.caller.client();
    let mut group = Group::describe(client, &name).await?;
    let topics = match &options.topic {
        Some(topic) => [topic.clone()].into(),
        None => group.topics(),
    };
    group.add_partitions(client, &topics, |_| true).await?;
    let is_share = group.description.is_share();
    let mut rows = group.rows;
    rows.retain(|row| {
        options
            .topic
            .as_ref()
            .is_none_or(|topic| *topic == row.topic)
    });
    rows.retain(|row| {
        options
            .partition
            .is_none_or(|number| number == row.partition)
    });
    let mut at_time = BTreeMap::new();
    let target = match options.to {
        To::Earliest => Target::Earliest,
        To::Latest => Target::Latest,
        To::Offset(offset) => Target::Offset(offset),
        To::Shift(by) => Target::ShiftBy(by),
        To::Time(time) => {
            let led = rows.iter().filter(|row| row.log_end_offset.is_some());
            let led: Vec<_> = led.map(partition_of).collect();
            at_time = offsets_at(client, &led, time, IsolationLevel::ReadUncommitted).await?;
            Target::Time(time)
        }
    };
    let changes = rows.iter().map(|row| {
        let log = row.log_start_offset.zip(row.log_end_offset);
        let new = log
            .ok_or("the partition has no leader")
            .and_then(|(earliest, latest)| {
                target.new_offset(Facts {
                    bounds: Bounds { earliest, latest },
                    committed: row.current_offset,
                    at_time: at_time.get(&partition_of(row)).copied(),
                    in_file: None,
                })
            });
        let effect = new.map(|new| ResetEffect::of(row, new.offset));
        json!({
            "jobs": if is_share { effect.ok() } else { None },
            "topic": row.topic,
            "partition": row.partition,
            "start": row.log_start_offset,
            "end": row.log_end_offset,
            "current": row.current_offset,
            "new": new.ok().map(|it| it.offset),
            "instead_of": new.ok().and_then(|it| it.instead_of),
            "problem": new.err(),
        })
    });
    Ok(response::json(&changes.collect::<Vec<_>>()))
}

/// The body has rows of the preview.
pub async fn apply(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let name = required(&request, "name")?;
    let mut offsets = BTreeMap::new();
    let mut seen = BTreeMap::new();
    for change in request.json::<Vec<Change>>().await? {
        if change.new < 0 {
            return Err(Error::new(400, "an offset cannot be negative"));
        }
        check_topic(&request.caller, Read, &change.topic)?;
        let partition = TopicPartition::new(change.topic, change.partition);
        seen.extend(change.current.map(|offset| (partition.clone(), offset)));
        offsets.insert(partition, change.new);
    }
    let client = request.caller.client();
    let Group {
        description: group,
        rows,
    } = Group::describe(client, &name).await?;
    if group.is_active() {
        let why = format!(
            "group {name} has members, which would overwrite the new offsets; stop them first"
        );
        return Err(Error::new(409, why));
    }
    for row in &rows {
        let partition = partition_of(row);
        if seen
            .get(&partition)
            .is_some_and(|it| row.current_offset != Some(*it))
        {
            let why = format!(
                "group {name} has moved in {partition} since the preview, so nothing was reset; check the new preview"
            );
            return Err(Error::new(409, why));
        }
    }
    let results = match group.is_share() {
        true => client.set_share_offsets(&name, &offsets).await?,
        false => client.reset_offsets(&name, &offsets).await?,
    };
    let done = results.values().filter(|it| it.is_ok()).count();
    for (partition, result) in results {
        if let Err(code) = result {
            let mut error = Error::from(ClientError::refused(partition.to_string(), code));
            error.message += &format!(" ({done} of {} offsets were reset)", offsets.len());
            return Err(error);
        }
    }
    Ok(response::no_content())
}
