//! `klamm apply` and `klamm export`: the setup of a cluster in files.

pub mod apply;
pub mod at_start;
pub mod export;
pub mod files;
