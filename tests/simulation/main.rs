//! Clusters on simulated disks and clocks, under seeded faults.

mod mishaps;
mod simulator;
mod stepwise;
