//! Transactions: the producer of each transactional id, the partitions of its open transaction, and
//! its end. Corresponds to Kafka's TransactionCoordinator with `__transaction_state` (KIP-98,
//! KIP-360, KIP-890).
//!
//! ```text
//! Empty ─add partitions→ Ongoing ─EndTxn, timeout, another producer→ PrepareCommit | PrepareAbort ─all markers written→ Complete…
//!   ▲                       ▲                                                                                             │
//!   └──── InitProducerId ───┴───────────────────────── add partitions ────────────────────────────────────────────────────┘
//! ```
//!
//! [`coordinator::TransactionCoordinator`] routes a request to the shard that leads the
//! transactional id's partition, and [`shard::TransactionShard`] decides it. Everything except
//! `coordinator.rs` is pure. **The record of the Prepare state decides the outcome of a
//! transaction.** From then on, every leader of the partition continues until all partitions have
//! their marker. The broker writes the markers (`broker/transactions/markers/mod.rs`). It gets the
//! work from the shard after that record is committed ([`work`]).

mod add_partitions;
mod compare;
pub mod config;
pub mod coordinator;
pub mod describe;
mod end_transaction;
mod expiry;
mod hold;
mod holding;
mod init_producer_id;
pub mod metadata;
pub mod record;
pub mod request;
pub mod shard;
pub mod state;
pub mod work;

#[cfg(test)]
mod tests;
