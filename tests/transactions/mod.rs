//! Transactions: consumers read all of a transaction or none of it, whatever is killed, and each
//! request has Kafka's response.

#[path = "../support/mod.rs"]
#[allow(unused)]
mod support;

mod answers;
mod by_hand;
mod commands;
mod crash;
mod hanging;
mod order;
mod readers;
#[allow(unused)]
#[path = "../cli/terminal.rs"]
mod terminal;
mod verification;
