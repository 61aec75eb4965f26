//! What a simulated broker does as a leader: it accepts records, and has the in-sync replicas changed.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::AlterPartitionResponse;

use super::coordinator::{self, Coordinator};
use super::{Broker, Moment, Outbox, TOPIC};
use crate::stepwise::messages::Request;
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_protocol::peer::Purpose;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::validate::validate;
use klamm_replica::isr_changes::Requester;
use klamm_replica::partition::{Acks, OffsetWatch};
use klamm_replica::waiters::Signal;

/// `replica.lag.time.max.ms`
const MAX_LAG: Duration = Duration::from_millis(1500);
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct WaitingProduce {
    partition: i32,
    offset: Offset,
    value: u64,
    signal: Arc<Signal>,
    watch: OffsetWatch,
    deadline: Mono,
}

impl Broker {
    /// Asks the controller for other ISRs. One request at a time.
    pub(super) fn change_isrs(&mut self, now: Moment, out: &mut Outbox) {
        let (Some(controller), None) = (self.controller, &self.changing) else {
            return;
        };
        let requester = Requester {
            id: self.id,
            epoch: self.epoch,
            max_lag: MAX_LAG,
        };
        let next = self
            .isr_changes
            .next(&self.replicas, &self.image, requester, now.mono);
        if let Ok(change) = next {
            let request = Request::AlterPartition(change.request.clone());
            out.requests.push((controller, Purpose::Control, request));
            self.changing = Some(change);
        }
    }

    pub(super) fn isrs_changed(
        &mut self,
        response: Result<AlterPartitionResponse, ErrorCode>,
        now: Moment,
    ) {
        if has_bug(Bug::LateIsrResponse)
            && let Ok(response) = &response
        {
            self.apply_late_isrs(response);
        }
        if let Some(change) = self.changing.take() {
            self.isr_changes.answered(change, response, now.mono);
        }
    }

    fn apply_late_isrs(&self, response: &AlterPartitionResponse) {
        let results = response.topics.iter().flat_map(|it| &it.partitions);
        for result in results.filter(|it| it.error_code == 0) {
            let (number, isr) = (
                result.partition_index,
                Vec::from_iter(result.isr.iter().map(|id| id.0)),
            );
            if let Some(known) = self.image.topic(TOPIC).and_then(|it| it.partition(number))
                && known.partition_epoch > result.partition_epoch
                && let Some(partition) = self.partition(number)
            {
                partition.overwrite_isr(self.id, &known.replicas, &isr);
            }
        }
    }

    /// Appends a record, if this broker leads the partition. Returns its offset. Only `acks=all` promises something.
    pub fn produce(
        &mut self,
        number: i32,
        value: u64,
        acks: Acks,
        now: Moment,
        out: &mut Outbox,
    ) -> Option<Offset> {
        let partition = self.partition(number)?;
        if number == coordinator::PARTITION {
            let current = self
                .coordinator
                .take()
                .filter(|it| partition.led_since() == Ok(it.led_since));
            self.coordinator = current.or_else(|| Coordinator::load(partition));
            self.coordinator
                .take_if(|it| it.fetch_and_commit(value).is_err());
            return None;
        }
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push_plain(now.wall_ms, None, Some(value.to_string().as_bytes()));
        let batch = validate(Some(&batch.build()), &self.plan.topic, 9, now.wall_ms);
        let batch = batch.expect("the batch is valid");
        let appended = partition
            .append_records_to_leader(&batch, None, acks, now.wall_ms)
            .ok()?;
        let offset = appended.first_offset;
        if acks != Acks::All {
            return Some(offset);
        }
        let Some(commits_at) = appended.commits_at else {
            out.acknowledged.push((number, offset, value));
            return Some(offset);
        };
        let signal = Arc::new(Signal::default());
        let watch = OffsetWatch::new(
            partition,
            Acks::All,
            appended.led_since,
            commits_at,
            &signal,
        );
        // The handler looks once after it has registered.
        signal.raise();
        self.produces.push(WaitingProduce {
            partition: number,
            offset,
            value,
            signal,
            watch,
            deadline: now.mono + PRODUCE_TIMEOUT,
        });
        Some(offset)
    }

    pub(super) fn finish_produces(&mut self, now: Moment, out: &mut Outbox) {
        self.produces.retain_mut(|produce| {
            let is_over = produce.deadline <= now.mono;
            if !produce.signal.take() && !is_over {
                return true;
            }
            let found = produce.watch.is_reached();
            if found == Ok(true) {
                out.acknowledged
                    .push((produce.partition, produce.offset, produce.value));
            }
            found == Ok(false) && !is_over
        });
    }
}
