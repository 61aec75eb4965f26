//! An operator who skips jobs of the share group, and asks how many have ended.

use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;

use super::client::Client;
use super::groups::SHARE_GROUP;
use crate::faults::history::{Account, Skip, Span};
use crate::faults::plan::{Partition, Topic};
use crate::faults::wire::{Attempt, Coordinator, check, text};
use klamm_base::ErrorCode;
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
