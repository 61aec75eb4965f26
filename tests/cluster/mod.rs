//! Clusters of real processes: nodes join, leaders are killed, nodes restart one after the other.
//! Acknowledged records stay, and all replicas are equal.

mod absences;
mod agreement;
mod balance;
mod coordinators;
mod copies;
mod defaults;
mod disks;
mod elections;
mod events;
mod failover;
mod followers;
mod frozen;
mod growth;
mod identity;
mod large;
mod leadership_transfers;
mod load;
mod members;
mod memory;
mod new_replicas;
mod operator;
mod partitions;
mod progress;
mod quorum;
mod recovery;
mod removal;
mod status;
mod unreachable;
mod voters;
