//! Partitions: leaders, ISRs, ELRs and the log directories of replicas.

pub(crate) mod alter_partition;
pub(crate) mod assign_replicas_to_dirs;
pub(crate) mod comparison;
pub(crate) mod elect_leaders;
pub(crate) mod elr;
pub(crate) mod fitness;
pub(crate) mod leader_and_isr;
pub(crate) mod list_reassignments;
pub(crate) mod manual_assignment;
pub(crate) mod partition_change;
pub(crate) mod reassign;
pub(crate) mod report_replicas;
