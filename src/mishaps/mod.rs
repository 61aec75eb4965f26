//! Whole nodes in one process, on simulated disks, under seeded mishaps.
