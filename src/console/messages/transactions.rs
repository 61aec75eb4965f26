//! Finds out what has become of the transactions of fetched batches. Pure.
//!
//! A broker names the aborted transactions only below the last stable offset. From there on, the state follows from
//! the markers in the same fetch, and from the list of open transactions.

use std::collections::{BTreeMap, HashMap};

use serde::Serialize;

use klamm_base::ids::{Offset, ProducerId};
use klamm_client::aborted::AbortedTransactions;
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Committed,
    Aborted,
    Open,
    /// The transaction has ended, but behind an open one, and its marker was not fetched.
    Unknown,
}

/// The first offset of each producer's open transaction in one partition.
pub type OpenTransactions = BTreeMap<ProducerId, Offset>;

/// What is known about the transactions in one fetch.
pub enum Transactions {
    /// The batches are below the last stable offset.
    Stable(AbortedTransactions),
    Unstable(OpenTransactions),
}

impl Transactions {
    /// One state for each batch; `None` outside of a transaction.
    pub fn states(&self, batches: &[Batch<'_>]) -> Vec<Option<State>> {
        let states = match self {
            Self::Stable(aborted) => stable_states(aborted.clone(), batches),
            Self::Unstable(open) => unstable_states(open, batches),
        };
        let both = states.into_iter().zip(batches);
        both.map(|(state, batch)| batch.header.is_transactional().then_some(state))
            .collect()
    }
}

fn stable_states(mut aborted: AbortedTransactions, batches: &[Batch<'_>]) -> Vec<State> {
    let state = |batch| match aborted.skips_raw(batch) {
        true => State::Aborted,
        false => State::Committed,
    };
    batches.iter().map(state).collect()
}

fn unstable_states(open: &OpenTransactions, batches: &[Batch<'_>]) -> Vec<State> {
    let mut next_markers = HashMap::new();
    let mut states = Vec::with_capacity(batches.len());
    for batch in batches.iter().rev() {
        let producer = batch.header.producer_id;
        if let Ok(Some(found)) = EndTransactionMarker::of_batch(&batch.header, batch.body()) {
            next_markers.insert(producer, found.marker.result);
        }
        let first_open = open.get(&producer);
        states.push(match next_markers.get(&producer) {
            Some(TransactionResult::Commit) => State::Committed,
            Some(TransactionResult::Abort) => State::Aborted,
            None if first_open.is_some_and(|it| *it <= batch.header.base_offset) => State::Open,
            None => State::Unknown,
        });
    }
    states.reverse();
    states
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::record::batches::batches;
    use klamm_protocol::record::builder::{BatchBuilder, Producer};
    use klamm_protocol::record::compression::Codec;

    #[test]
    fn without_its_marker_only_the_current_transaction_of_a_producer_is_open() {
        let mut bytes = Vec::new();
        for (offset, id) in [(0, 1), (1, 2), (2, 3)] {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.base_offset = offset;
            batch.transactional = true;
            batch.producer = Producer {
                id,
                epoch: 0,
                base_sequence: 0,
            };
            batch.push_plain(0, None, None);
            bytes.extend(batch.build());
        }
        let all = Vec::from_iter(batches(&bytes).map(Result::unwrap));
        let states = Transactions::Unstable([(1, 0), (2, 9)].into()).states(&all);
        assert_eq!(
            states,
            [State::Open, State::Unknown, State::Unknown].map(Some)
        );
    }
}
