//! What a node must know about the other members before raft runs.
//!
//! After a power failure, the image may be old or empty until a leader says what is committed. The
//! log has the members and their addresses all the same.

use openraft::EntryPayload;

use crate::quorum::error::QuorumError;
use crate::quorum::links::Links;
use crate::quorum::log::MetadataLog;
use crate::quorum::log::format::next_index;
use crate::quorum::raft::Membership;
use crate::quorum::state_machine::StateMachine;
use klamm_base::metadata::MetadataRecord;
use klamm_network::connection::Address;

/// Approximate size of the entries that are read at once.
const READ_BYTES: u64 = 1 << 20;

/// The newest membership in the log, or else that of the snapshot.
pub fn newest_membership(
    log: &MetadataLog,
    machine: &StateMachine,
) -> Result<Membership, QuorumError> {
    let index = log.last_membership();
    if let Some(index) = index.filter(|index| *index >= machine.applied_end())
        && let Some(entry) = log.read_some(index..index + 1, 1)?.pop()
        && let EntryPayload::Membership(membership) = entry.payload
    {
        return Ok(membership);
    }
    Ok(machine.membership())
}

/// Suggests addresses for the members: those registered from the entry `from` on, or else those with
/// which they joined. `listener` is the name of the listener for nodes.
pub fn introduce(
    links: &Links,
    members: &Membership,
    log: &MetadataLog,
    mut from: u64,
    listener: &str,
) -> Result<(), QuorumError> {
    let mut addresses: Vec<_> = members
        .nodes()
        .map(|(key, node)| (key.id, node.address()))
        .collect();
    loop {
        let entries = log.read_some(from..u64::MAX, READ_BYTES)?;
        let Some(last) = entries.last() else { break };
        from = next_index(&Some(last.log_id));
        for entry in &entries {
            let EntryPayload::Normal(batch) = &entry.payload else {
                continue;
            };
            for record in &batch.records {
                if let MetadataRecord::RegisterBroker(broker) = record
                    && let Some(at) = broker.endpoint(listener).or(broker.endpoints.first())
                {
                    let of_broker = addresses.iter_mut().filter(|(id, _)| *id == broker.id);
                    of_broker.for_each(|(_, it)| *it = Some(Address::new(&*at.host, at.port)));
                }
            }
        }
    }
    for (id, address) in addresses {
        if let Some(address) = address {
            links.introduce(id, address);
        }
    }
    Ok(())
}
