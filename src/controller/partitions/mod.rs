//! Partitions: leaders, ISRs, ELRs and the log directories of replicas.

pub(in crate::controller) mod alter_partition;
pub(in crate::controller) mod assign_replicas_to_dirs;
pub(in crate::controller) mod comparison;
pub(in crate::controller) mod elect_leaders;
pub(in crate::controller) mod elr;
pub(in crate::controller) mod leader_and_isr;
pub(in crate::controller) mod list_reassignments;
pub(in crate::controller) mod manual_assignment;
pub(in crate::controller) mod partition_change;
pub(in crate::controller) mod reassign;
pub mod reassign_placement;
pub(in crate::controller) mod report_replicas;
