//! Clusters on simulated disks and clocks, under seeded faults.

#![cfg(target_os = "linux")]

mod faults;
mod simulator;
mod stepwise;
