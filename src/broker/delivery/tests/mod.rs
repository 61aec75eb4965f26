//! Tests of the pure parts of a share partition.

mod locks;
mod rules;
