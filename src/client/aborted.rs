//! Filters out the records of aborted transactions (KIP-98; `CompletedFetch.containsAbortMarker` in
//! Kafka's consumer).
//!
//! A broker returns the aborted transactions that overlap the fetched records. The consumer skips a
//! producer's records from the first offset of such a transaction up to its abort marker.

use std::collections::BTreeSet;

use klamm_base::ids::{Offset, ProducerId};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_protocol::record::owned::DecodedBatch;

/// The aborted transactions of one partition in one fetch response.
#[derive(Clone, Debug, Default)]
pub struct AbortedTransactions {
    /// By first offset, in descending order.
    pending: Vec<(Offset, ProducerId)>,
    open: BTreeSet<ProducerId>,
}

impl AbortedTransactions {
    pub fn new(transactions: impl IntoIterator<Item = (Offset, ProducerId)>) -> Self {
        let mut pending: Vec<_> = transactions.into_iter().collect();
        pending.sort_by(|a, b| b.cmp(a));
        Self {
            pending,
            open: BTreeSet::new(),
        }
    }

    /// Whether to skip the batch's records. Must be called for all batches in offset order.
    pub fn skips(&mut self, batch: &DecodedBatch) -> bool {
        self.advance(&batch.header, || ends_in_abort(batch))
    }

    /// Like [`skips`](Self::skips), without decompressing the batch.
    pub fn skips_raw(&mut self, batch: &Batch<'_>) -> bool {
        self.advance(&batch.header, || {
            let found = EndTransactionMarker::of_batch(&batch.header, batch.body());
            matches!(found, Ok(Some(it)) if it.marker.result == TransactionResult::Abort)
        })
    }

    fn advance(&mut self, header: &BatchHeader, is_abort: impl Fn() -> bool) -> bool {
        while let Some((_, producer)) = self
            .pending
            .pop_if(|(first, _)| *first <= header.last_offset())
        {
            self.open.insert(producer);
        }
        if header.is_control() {
            if is_abort() {
                self.open.remove(&header.producer_id);
            }
            return true;
        }
        header.is_transactional() && self.open.contains(&header.producer_id)
    }
}

fn ends_in_abort(batch: &DecodedBatch) -> bool {
    let first = batch.record_refs().next().and_then(Result::ok);
    let marker =
        first.and_then(|record| EndTransactionMarker::parse(record.key, record.value).ok());
    marker.is_some_and(|marker| marker.result == TransactionResult::Abort)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use klamm_protocol::record::builder::{BatchBuilder, Producer};
    use klamm_protocol::record::compression::Codec;
    use klamm_protocol::record::owned;

    fn data(offset: Offset, producer: ProducerId, transactional: bool) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.base_offset = offset;
        builder.producer = Producer {
            id: producer,
            epoch: 0,
            base_sequence: 0,
        };
        builder.transactional = transactional;
        builder.push_plain(0, None, Some(b"v"));
        builder.build().to_vec()
    }

    fn marker(offset: Offset, producer: ProducerId, result: TransactionResult) -> Vec<u8> {
        let mut batch = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        }
        .batch(0, producer, 0)
        .to_vec();
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch
    }

    fn kept(log: &[Vec<u8>], aborted: &[(Offset, ProducerId)]) -> Vec<Offset> {
        let mut aborted = AbortedTransactions::new(aborted.iter().copied());
        let bytes = Bytes::from(log.concat());
        let batches = owned::decode(&bytes, usize::MAX).map(Result::unwrap);
        batches
            .filter(|batch| !aborted.skips(batch))
            .map(|batch| batch.header.base_offset)
            .collect()
    }

    #[test]
    fn records_of_aborted_transactions_are_skipped() {
        let log = [
            data(0, 1, true),
            data(1, 2, true),
            data(2, 3, false),
            marker(3, 1, TransactionResult::Abort),
            data(4, 1, true),
            marker(5, 2, TransactionResult::Commit),
            data(6, 1, true),
            marker(7, 1, TransactionResult::Abort),
        ];
        assert_eq!(
            kept(&log, &[(0, 1)]),
            [1, 2, 4, 6],
            "the producer's next transaction is not aborted"
        );
        assert_eq!(kept(&log, &[(6, 1), (0, 1)]), [1, 2, 4], "in any order");
        assert_eq!(
            kept(&log, &[]),
            [0, 1, 2, 4, 6],
            "markers are never records"
        );
    }
}
