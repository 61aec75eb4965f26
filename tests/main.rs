//! The tests of the whole product. They are one program, because cargo would compile `support` and link
//! klamm once for each, and run them one after the other.

mod support;

mod audit;
mod authorization;
mod bad_input;
mod bucket;
mod build_script;
mod checker;
mod cli;
mod cluster;
mod compaction;
mod crash;
mod disk_faults;
mod doctor;
mod documents;
mod every_api;
mod http;
mod inside_nodes;
mod librdkafka;
mod links;
mod metrics;
mod panics;
mod protocol;
mod quotas;
mod reading;
mod released;
mod sasl;
mod storage_interop;
mod tidy;
mod tls;
mod transactions;
mod undo;
mod unread;
