//! An application that reads a batch, writes its output, and then commits the offset of its input.

use super::client::{Client, Isolation, input_of};
use super::groups::commit;
use super::records::IdempotentProducer;
use crate::faults::history::Register;
use crate::faults::plan::{Partition, Plan, Topic, Workload};
use crate::faults::wire::{Attempt, Failure};
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;

/// Its group.
pub const APPLICATION: &str = "application";
/// The group of an application whose input is deleted after its commits, as that of Kafka Streams.
pub const DELETER: &str = "deleter";

pub fn group_of(plan: &Plan) -> &'static str {
    let deletes =
        plan.link.is_some() && plan.has(Workload::Application) && plan.has(Workload::Deletions);
    if deletes { DELETER } else { APPLICATION }
}

pub struct Application {
    group: &'static str,
    /// `None` until it has read the committed offset.
    position: Option<Offset>,
    producer: IdempotentProducer,
}

impl Application {
    pub fn new(plan: &Plan) -> Self {
        Self {
            group: group_of(plan),
            position: None,
            producer: IdempotentProducer::new(Partition(Topic::Output, 0)),
        }
    }

    pub async fn round(&mut self, client: &mut Client) -> Attempt<()> {
        let register = Register::ProcessedOffset;
        let input = match self.position {
            Some(position) => position,
            None => client.look_up_offset(self.group, register).await?.max(0),
        };
        self.position = Some(input);
        let mut next = input;
        match client
            .fetch(input_of(self.group), Isolation::Committed, &mut next, 1)
            .await
        {
            Ok(_) if next > input => {}
            // After a loss, it waits for new input, so that its offset never goes back.
            Ok(_) | Err(Failure::Refused(_, ErrorCode::OffsetOutOfRange)) => return Ok(()),
            Err(failure) => return Err(failure),
        }
        let output = self.producer.write(client).await?;
        client.recorder.history().outputs.push((input, output));
        self.position = Some(next);
        let update = client.begin_update(register, next, None);
        commit(client, self.group, next).await?;
        client.end_update(update);
        Ok(())
    }
}
