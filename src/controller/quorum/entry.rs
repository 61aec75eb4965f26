//! The encoding of a log entry: index, term, leader, kind, payload. openraft's own entries (blank
//! entries and memberships) are in the same log as the records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::EntryPayload;
use uuid::Uuid;

use super::raft::{
    Entry, Held, LogId, Membership, StoredMembership, VoterKey, VoterNode, entry_id,
};
use klamm_base::metadata::{DecodeError, Endpoint, RecordBatch, WireReader, WireWriter};

mod kind {
    pub const BLANK: u8 = 0;
    pub const RECORDS: u8 = 1;
    pub const MEMBERSHIP: u8 = 2;
}

/// An entry has at least an index, a term, a voter and a kind.
pub const LEAST_SIZE: usize = 3 + VOTER_SIZE;

pub fn encode(entry: &Entry, out: &mut Vec<u8>) {
    write_log_id(out, &entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => out.push(kind::BLANK),
        EntryPayload::Normal(batch) => {
            out.push(kind::RECORDS);
            batch.encode(out);
        }
        EntryPayload::Membership(membership) => {
            out.push(kind::MEMBERSHIP);
            write_membership(out, membership);
        }
    }
}

pub fn decode(bytes: &[u8]) -> Result<Entry, DecodeError> {
    let mut r = WireReader::new(bytes);
    let log_id = read_log_id(&mut r)?;
    let payload = match r.u8()? {
        kind::BLANK => EntryPayload::Blank,
        kind::RECORDS => {
            EntryPayload::Normal(Arc::new(RecordBatch::decode(r.bytes(r.remaining())?)?))
        }
        kind::MEMBERSHIP => EntryPayload::Membership(read_membership(&mut r)?),
        other => return Err(DecodeError::UnknownType(u64::from(other))),
    };
    Ok(Entry { log_id, payload })
}

/// The id of an encoded entry, and whether it is a membership.
pub fn peek(bytes: &[u8]) -> Result<(LogId, bool), DecodeError> {
    let mut r = WireReader::new(bytes);
    Ok((read_log_id(&mut r)?, r.u8()? == kind::MEMBERSHIP))
}

pub fn write_log_id(out: &mut Vec<u8>, id: &LogId) {
    let mut w = WireWriter::new(out);
    w.uvarint(id.index);
    w.uvarint(id.leader_id.term);
    write_voter(&mut w, &id.leader_id.node_id);
}

pub fn read_log_id(r: &mut WireReader<'_>) -> Result<LogId, DecodeError> {
    let (index, term) = (r.uvarint()?, r.uvarint()?);
    Ok(entry_id(term, read_voter(r)?, index))
}

pub fn write_voter(w: &mut WireWriter<'_>, voter: &VoterKey) {
    w.i64(i64::from(voter.id));
    w.uuid(voter.dir);
}

pub fn read_voter(r: &mut WireReader<'_>) -> Result<VoterKey, DecodeError> {
    Ok(VoterKey {
        id: r.i32()?,
        dir: r.uuid()?,
    })
}

pub fn write_held(w: &mut WireWriter<'_>, held: &Held) {
    let all: Vec<_> = held.0.iter().collect();
    w.list(&all, |w, (voter, end)| {
        write_voter(w, voter);
        w.uvarint(**end);
    });
}

pub fn read_held(r: &mut WireReader<'_>) -> Result<Held, DecodeError> {
    let held = r.list(VOTER_SIZE + 1, |r| Ok((read_voter(r)?, r.uvarint()?)))?;
    Ok(Held(held))
}

/// A voter has at least an id and a directory id.
const VOTER_SIZE: usize = 1 + size_of::<Uuid>();

fn write_membership(out: &mut Vec<u8>, membership: &Membership) {
    let mut w = WireWriter::new(out);
    let configs: Vec<Vec<VoterKey>> = membership
        .get_joint_config()
        .iter()
        .map(|c| c.iter().copied().collect())
        .collect();
    w.list(&configs, |w, config| w.list(config, write_voter));
    let nodes: Vec<(&VoterKey, &VoterNode)> = membership.nodes().collect();
    w.list(&nodes, |w, (key, node)| {
        write_voter(w, key);
        w.list(&node.endpoints, |w, e| {
            w.str(&e.name);
            w.str(&e.host);
            w.uvarint(u64::from(e.port));
            w.i64(i64::from(e.security_protocol));
        });
    });
    w.tagged(&[]);
}

fn read_membership(r: &mut WireReader<'_>) -> Result<Membership, DecodeError> {
    let configs: Vec<BTreeSet<VoterKey>> = r.list(1, |r| r.list(VOTER_SIZE, read_voter))?;
    let nodes: BTreeMap<VoterKey, VoterNode> = r.list(VOTER_SIZE + 1, |r| {
        let key = read_voter(r)?;
        let endpoints = r.list(4, |r| {
            Ok(Endpoint {
                name: r.text()?,
                host: r.text()?,
                port: u16::try_from(r.uvarint()?).map_err(|_| DecodeError::OutOfRange)?,
                security_protocol: r.i16()?,
            })
        })?;
        Ok((key, VoterNode { endpoints }))
    })?;
    r.tagged(|_, _| Ok(()))?;
    Membership::new(configs, nodes).map_err(|_| DecodeError::OutOfRange)
}

/// Writes a membership with the id of the entry that set it, as stored in a snapshot.
pub fn write_stored_membership(out: &mut Vec<u8>, stored: &StoredMembership) {
    let id = stored.log_id();
    WireWriter::new(out).bool(id.is_some());
    if let Some(id) = id {
        write_log_id(out, id);
    }
    write_membership(out, stored.membership());
}

pub fn read_stored_membership(r: &mut WireReader<'_>) -> Result<StoredMembership, DecodeError> {
    let id = r.option(read_log_id)?;
    Ok(StoredMembership::new(id, read_membership(r)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_kinds_of_entries_round_trip() {
        let voters = [1, 2, 3].map(|id| VoterKey {
            id,
            dir: Uuid::from_u128(1000 + id as u128),
        });
        let node = VoterNode {
            endpoints: vec![Endpoint {
                name: "C".into(),
                host: "h".into(),
                port: 9093,
                security_protocol: 1,
            }],
        };
        let joint = vec![BTreeSet::from([voters[0]]), BTreeSet::from(voters)];
        let membership =
            Membership::new(joint, BTreeMap::from(voters.map(|v| (v, node.clone())))).unwrap();
        let log_id = entry_id(7, voters[1], 300);
        let batch = RecordBatch {
            claim_epoch: 3,
            seq: 9,
            records: vec![],
        };
        for payload in [
            EntryPayload::Blank,
            EntryPayload::Normal(Arc::new(batch)),
            EntryPayload::Membership(membership.clone()),
        ] {
            let mut bytes = Vec::new();
            encode(
                &Entry {
                    log_id,
                    payload: payload.clone(),
                },
                &mut bytes,
            );
            let is_membership = matches!(payload, EntryPayload::Membership(_));
            assert_eq!(peek(&bytes), Ok((log_id, is_membership)));
            assert_eq!(decode(&bytes), Ok(Entry { log_id, payload }));
        }
        for id in [None, Some(log_id)] {
            let stored = StoredMembership::new(id, membership.clone());
            let mut bytes = Vec::new();
            write_stored_membership(&mut bytes, &stored);
            assert_eq!(
                read_stored_membership(&mut WireReader::new(&bytes)),
                Ok(stored)
            );
        }
    }
}
