//! An operator who skips jobs of the share group, asks how many have ended, and reads the dead letters.

use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, FetchRequest, ListOffsetsRequest,
};

use super::client::{Client, EARLIEST, batches};
use super::groups::SHARE_GROUP;
use crate::faults::history::{Account, Skip, Span};
use crate::faults::plan::{Partition, Topic};
use crate::faults::wire::{Attempt, Coordinator, check, text};
use klamm_base::ErrorCode;
use klamm_base::config::group::dead_letter_topic;
use klamm_protocol::dead_letter::HEADER_PREFIX;
use klamm_protocol::jobs::{DescribeJobsRequest, SkipJobRequest};
use klamm_protocol::share::QueueDetails;
use klamm_protocol::share_state::Unaccepted;

const PARTITION: Partition = Partition(Topic::Queue, 0);

pub async fn operate(client: &mut Client) -> Attempt<()> {
    let leader = client.wire.view.leader(PARTITION)?.0;
    let request = DescribeJobsRequest {
        group: text(SHARE_GROUP),
        topic: text(Topic::Queue.name()),
        partition: PARTITION.1,
        max_jobs: 5,
    };
    let pending = client.wire.send(leader, 0, &request).await?;
    check("DescribeJobs", pending.error_code)?;
    let jobs = pending.unfinished.iter().chain(&pending.scheduled);
    let offsets = Vec::from_iter(jobs.map(|it| it.offset));
    if !offsets.is_empty() {
        // The jobs after a listed one may be waiting for their key, or be complete.
        let offset = client.random.pick(&offsets) + client.random.pick(&[0, 0, 1, 3]);
        let request = SkipJobRequest {
            group: request.group,
            topic: request.topic,
            partition: request.partition,
            offset,
        };
        let (recorder, span) = (client.recorder.clone(), Span::begun(client.recorder.now()));
        let index = recorder.history().skips.len();
        recorder.history().skips.push(Skip { offset, span });
        let code = client.wire.send(leader, 0, &request).await?.error_code;
        let refusals = [ErrorCode::InvalidRecordState, ErrorCode::OffsetOutOfRange];
        if refusals.map(|it| it.code()).contains(&code) {
            recorder.history().skips.remove(index);
        } else {
            check("SkipJob", code)?;
            recorder.history().skips[index].span.until = Some(recorder.now());
        }
    }
    take_account(client).await
}

pub async fn take_account(client: &mut Client) -> Attempt<()> {
    let wanted = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(SHARE_GROUP).into())
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![wanted]);
    let asked = client.recorder.now();
    let asking = client
        .wire
        .ask_coordinator(Coordinator::Group(SHARE_GROUP), 1, &request);
    for group in asking.await?.groups {
        check("DescribeShareGroupOffsets", group.error_code)?;
        for row in group.topics.iter().flat_map(|it| &it.partitions) {
            check("DescribeShareGroupOffsets", row.error_code)?;
            let details = QueueDetails::of(row).expect("the tagged fields are valid");
            let Some(queue) = &details.queue else {
                continue;
            };
            let account = Account {
                asked,
                answered: client.recorder.now(),
                ended: queue.position + i64::from(queue.completed) - queue.due - queue.scheduled,
                counted: Unaccepted::totals(&details.unaccepted).iter().sum(),
            };
            client.recorder.history().accounts.push(account);
        }
    }
    Ok(())
}

/// Adds the letters in the default topic of the share group to the history.
pub async fn read_dead_letters(client: &mut Client) -> Attempt<()> {
    let name = text(&dead_letter_topic(SHARE_GROUP, None).expect("the default is a topic"));
    let metadata = client.wire.metadata(client.wire.view.any()).await?;
    let mut topics = metadata.topics.iter();
    let Some(topic) = topics.find(|it| it.name.as_deref() == Some(&name)) else {
        return Ok(());
    };
    let leader = client.wire.view.broker(topic.partitions[0].leader_id.0)?;
    let first = ListOffsetsTopic::default()
        .with_name(name.clone().into())
        .with_partitions(vec![
            ListOffsetsPartition::default().with_timestamp(EARLIEST),
        ]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![first]);
    let response = client.wire.send(leader, 9, &request).await?;
    check("ListOffsets", response.topics[0].partitions[0].error_code)?;
    let mut position = response.topics[0].partitions[0].offset;
    let offset_header = format!("{HEADER_PREFIX}offset");
    loop {
        let wanted = FetchPartition::default()
            .with_fetch_offset(position)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(name.clone().into())
            .with_partitions(vec![wanted]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        let mut response = client.wire.send(leader, 12, &request).await?;
        check("Fetch", response.error_code)?;
        let result = response.responses[0].partitions.remove(0);
        check("Fetch", result.error_code)?;
        let fetched = batches(&result.records.unwrap_or_default())?;
        let Some(last) = fetched.last() else {
            return Ok(());
        };
        position = last.header.next_offset();
        for letter in fetched.iter().flat_map(|it| it.records()) {
            let headers = letter.expect("the checksum is right").headers;
            let header = headers.iter().find(|it| it.0 == offset_header);
            let offset = header.and_then(|it| it.1.as_deref()).expect("an offset");
            let offset = String::from_utf8_lossy(offset).parse().expect("a number");
            client.recorder.history().dead_letters.insert(offset);
        }
    }
}
