//! Nodes in the process of the test, which looks at their parts.

mod calls;
mod metadata_changes;
mod replication;
