//! Compares the state of a shard with the logs of partitions (decision 0021). They differ after either
//! has lost records. Pure.

use std::collections::HashMap;

use super::metadata::TransactionMetadata;
use super::request::{InitProducerId, Refused, SeenEpoch, TransactionResponse};
use super::shard::TransactionShard;
use crate::shard::{At, Effects, RequestId, Write};
use klamm_base::ids::{NO_PRODUCER_EPOCH, ProducerEpoch, ProducerId, TopicPartition};

impl TransactionShard {
    pub(super) fn init_if_compared(
        &mut self,
        at: &At,
        id: RequestId,
        request: &InitProducerId,
    ) -> Effects<Self> {
        match self.transactions.get(&request.id) {
            // While a transaction ends, its epoch cannot change, and the producer must retry anyway.
            Some(known) if !known.state.is_prepared() && !self.compared.contains(&request.id) => {
                Effects::reply(id, Err(Refused::NeedsComparison(known.producer_id)).into())
            }
            Some(_) => self.init_producer_id(at, id, request),
            None => {
                let effects = self.init_producer_id(at, id, request);
                // No partition knows the producer id of a new transactional id.
                if let Write::Records(records) = &effects.write {
                    self.compared.extend(records.iter().map(|it| it.id.clone()));
                }
                effects
            }
        }
    }

    /// If a partition has a later epoch, this shard has lost its latest records, and partitions would
    /// reject its next epochs. So the epoch becomes exhausted: the next producer gets a new id, and an
    /// open transaction is aborted with an epoch that every partition accepts.
    pub(super) fn compare_epoch(
        &mut self,
        at: &At,
        id: RequestId,
        seen: &SeenEpoch,
    ) -> Effects<Self> {
        let mut effects = Effects::reply(id, TransactionResponse::Done(()));
        let found = self.transactions.get_key_value(&seen.id);
        let Some((name, current)) = found.filter(|(_, it)| it.producer_id == seen.producer.id)
        else {
            return effects;
        };
        let name = name.clone();
        if seen.producer.epoch <= current.producer_epoch {
            if seen.is_complete {
                self.compared.insert(name);
            }
        } else if !current.state.is_prepared() && !current.is_epoch_exhausted() {
            tracing::warn!(
                transactional_id = %name, epoch = current.producer_epoch, epoch_in_partition = seen.producer.epoch,
                "the transaction coordinator has lost its latest records; the next producer gets a new producer id"
            );
            let next = TransactionMetadata {
                producer_epoch: ProducerEpoch::MAX - 1,
                last_producer_epoch: NO_PRODUCER_EPOCH,
                ..current.clone()
            };
            effects.write = Write::Records(self.record(at, &name, next).into_iter().collect());
        }
        effects
    }

    /// The indexes of the open transactions to which this shard will send a marker.
    pub(super) fn will_end(&self, open: &[(ProducerId, TopicPartition)]) -> Vec<usize> {
        let active = self.transactions.values().filter(|it| !it.state.is_idle());
        let active: HashMap<_, _> = active.map(|it| (it.producer_id, &it.partitions)).collect();
        let is_known = |index: &usize| {
            let (producer_id, partition) = &open[*index];
            let partitions = active.get(producer_id);
            partitions.is_some_and(|partitions| partitions.contains(partition))
        };
        (0..open.len()).filter(is_known).collect()
    }
}
