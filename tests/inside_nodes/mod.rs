//! Tests that run nodes inside the test process and inspect their internals.

mod metadata_changes;
mod replication;
