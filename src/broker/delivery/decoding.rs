//! Reads the records of compressed or large batches on other threads, a few at a time.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::excerpt::Excerpt;
use super::labels::{Labels, is_slow_to_read};
use klamm_base::ids::Offset;
use klamm_base::tasks::blocking;
use klamm_replica::aborted::Aborted;
use klamm_replica::partition::PartitionRead;

/// One fetch can start the scans of all partitions, and each may decompress 1/256 of the memory.
const AT_ONCE: usize = 4;

pub(super) struct Decoder {
    turns: Arc<Semaphore>,
}

impl Decoder {
    pub fn new() -> Self {
        Self {
            turns: Arc::new(Semaphore::new(AT_ONCE)),
        }
    }

    pub async fn labels(&self, read: &PartitionRead, from: Offset) -> Labels {
        let (records, aborted) = (read.records.clone(), read.aborted.clone());
        let work = move || Labels::read(&records, from, &Aborted::new(&aborted));
        self.run(&read.records, work).await
    }

    pub async fn thin_out(&self, excerpt: Excerpt) -> Excerpt {
        if !excerpt.is_sparse() {
            return excerpt;
        }
        self.run(&excerpt.records.clone(), move || excerpt.thinned())
            .await
    }

    async fn run<T: Send + 'static>(
        &self,
        batches: &[u8],
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if !is_slow_to_read(batches) {
            return work();
        }
        let turn = self.turns.clone().acquire_owned().await;
        blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use klamm_protocol::record::builder::BatchBuilder;
    use klamm_protocol::record::compression::Codec;

    use super::*;

    #[tokio::test]
    async fn compressed_batches_wait_for_a_turn() {
        let mut batch = BatchBuilder::new(Codec::Zstd);
        batch.push_plain(0, None, None);
        let (batch, decoder) = (batch.build(), Decoder::new());
        let others = decoder.turns.acquire_many(AT_ONCE as u32 - 1).await;
        let free_turns = (0..20).map(|_| {
            let turns = decoder.turns.clone();
            decoder.run(&batch, move || turns.available_permits())
        });
        assert_eq!(join_all(free_turns).await, [0; 20]);
        drop(others);
    }
}
