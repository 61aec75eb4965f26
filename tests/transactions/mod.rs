//! Transactions: consumers read all of a transaction or none of it, whatever is killed, and each
//! request has Kafka's response.

mod answers;
pub mod by_hand;
mod commands;
mod crash;
mod hanging;
mod late;
mod order;
mod readers;
mod topic_ids;
mod verification;
