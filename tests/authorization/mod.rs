//! What clients may do with access control lists: every API without rights, with some of them, with
//! all, and with one denied.
//!
//! `kafka-4.4.0.tsv` has the answers of Apache Kafka. To record them again, start Kafka with
//! StandardAuthorizer, `super.users=User:admin`, and a listener for SASL/PLAIN that knows the users
//! that `login_module_knows_every_user` prints, and run
//! `KLAMM_RECORD=HOST:PORT cargo test --test integration authorization`.

mod balance;
mod changes;
mod cluster_requests;
mod data_requests;
mod dead_letters;
mod group_requests;
mod recorded;
pub mod rights;
mod row;
mod share_requests;
mod strangers;
mod teams;
pub mod tokens;
mod topic_requests;
mod voters;
