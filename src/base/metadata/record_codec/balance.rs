//! The body of a Balance record: the number of its variant, and the fields of that variant.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ids::BrokerId;
use crate::metadata::balance::{BalanceRecord, BalanceState, MoveCause, PlannedMove};
use crate::metadata::replica_goal::ReplicaGoal;
use crate::metadata::wire::{DecodeError, Reader, Writer};

const STATE: u64 = 0;
const MOVE: u64 = 1;
const ASSIGNED_BY_HAND: u64 = 2;
/// Written only while a node is leaving.
const STATE_WITH_LEAVING: u64 = 3;
const REPLICA_GOAL: u64 = 4;

pub fn write_balance(w: &mut Writer<'_>, record: &BalanceRecord) {
    match record {
        BalanceRecord::State(state) => {
            let has_leaving = !state.leaving.is_empty();
            w.uvarint(if has_leaving {
                STATE_WITH_LEAVING
            } else {
                STATE
            });
            w.bool(state.is_automatic_by_default);
            write_ids(w, state.drained.iter());
            write_ids(w, state.newcomers.iter());
            w.option(state.rate, Writer::i64);
            if has_leaving {
                write_ids(w, state.leaving.iter());
                write_ids(w, state.retired.iter());
            }
        }
        BalanceRecord::Move {
            topic_id,
            partition,
            planned,
        } => {
            w.uvarint(MOVE);
            w.uuid(*topic_id);
            w.i64(i64::from(*partition));
            w.option(planned.as_deref(), |w, planned| {
                w.uvarint(planned.cause as u64);
                write_ids(w, planned.before.iter());
                write_ids(w, planned.replicas.iter());
                w.i64(planned.bytes);
            });
        }
        BalanceRecord::AssignedByHand {
            topic_id,
            partition,
        } => {
            w.uvarint(ASSIGNED_BY_HAND);
            w.uuid(*topic_id);
            w.i64(i64::from(*partition));
        }
        BalanceRecord::ReplicaGoal { topic_id, goal } => {
            w.uvarint(REPLICA_GOAL);
            w.uuid(*topic_id);
            w.i64(ReplicaGoal::code(*goal).into());
        }
    }
    w.tagged(&[]);
}

fn write_ids<'a>(w: &mut Writer<'_>, ids: impl ExactSizeIterator<Item = &'a BrokerId>) {
    w.uvarint(ids.len() as u64);
    ids.for_each(|id| w.i64(i64::from(*id)));
}

pub fn read_balance(r: &mut Reader<'_>) -> Result<BalanceRecord, DecodeError> {
    Ok(match r.uvarint()? {
        STATE => BalanceRecord::State(Arc::new(read_state(r)?)),
        STATE_WITH_LEAVING => {
            let mut state = read_state(r)?;
            state.leaving = r.list(1, Reader::i32)?;
            state.retired = r.list(1, Reader::i32)?;
            BalanceRecord::State(Arc::new(state))
        }
        MOVE => BalanceRecord::Move {
            topic_id: r.uuid()?,
            partition: r.i32()?,
            planned: r.option(read_move)?.map(Arc::new),
        },
        ASSIGNED_BY_HAND => BalanceRecord::AssignedByHand {
            topic_id: r.uuid()?,
            partition: r.i32()?,
        },
        REPLICA_GOAL => BalanceRecord::ReplicaGoal {
            topic_id: r.uuid()?,
            goal: ReplicaGoal::from_code(r.i16()?),
        },
        _ => return Err(DecodeError::OutOfRange),
    })
}

fn read_state(r: &mut Reader<'_>) -> Result<BalanceState, DecodeError> {
    Ok(BalanceState {
        is_automatic_by_default: r.bool()?,
        drained: r.list(1, Reader::i32)?,
        newcomers: r.list(1, Reader::i32)?,
        rate: r.option(Reader::i64)?,
        leaving: BTreeSet::new(),
        retired: BTreeSet::new(),
    })
}

fn read_move(r: &mut Reader<'_>) -> Result<PlannedMove, DecodeError> {
    let code = r.uvarint()?;
    let causes = [
        MoveCause::NewNode,
        MoveCause::Rebalance,
        MoveCause::Reassign,
        MoveCause::Remove,
        MoveCause::Replicate,
        MoveCause::Growth,
    ];
    let cause = causes.into_iter().find(|cause| *cause as u64 == code);
    Ok(PlannedMove {
        cause: cause.ok_or(DecodeError::OutOfRange)?,
        before: r.list(1, Reader::i32)?,
        replicas: r.list(1, Reader::i32)?,
        bytes: r.i64()?,
    })
}
