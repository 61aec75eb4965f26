//! The encoding of the messages between members.

use std::time::Duration;

use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};

use crate::quorum::health::{DiskState, Trouble};
use crate::quorum::message::*;
use crate::quorum::raft::{Entry, Held, LogId, Vote, entry_id};
use crate::quorum::testing::key;
use klamm_base::metadata::DecodeError;

fn id(index: u64) -> LogId {
    entry_id(3, key(1), index)
}

fn requests() -> Vec<Request> {
    let entry = |index| Entry {
        log_id: id(index),
        payload: EntryPayload::Blank,
    };
    vec![
        Request::Append(AppendEntriesRequest {
            vote: Vote::new_committed(3, key(1)),
            prev_log_id: Some(id(6)),
            entries: vec![entry(7), entry(8)],
            leader_commit: None,
        }),
        Request::Vote {
            request: VoteRequest::new(Vote::new(4, key(2)), Some(id(8))),
            is_transfer: true,
        },
        Request::Snapshot(SnapshotPart {
            vote: Vote::new_committed(3, key(1)),
            last: id(900),
            offset: 1 << 40,
            bytes: vec![1, 2, 3],
            is_last: false,
        }),
        Request::PreVote(PreVoteRequest {
            last: Some(id(1)),
            lost: Some(key(3)),
        }),
        Request::Heartbeat(Heartbeat {
            term: 9,
            news: None,
        }),
        Request::Heartbeat(Heartbeat {
            term: 9,
            news: Some(LeaderNews {
                log_end: 12,
                held: Held([(key(1), 10), (key(2), 0)].into()),
                usual_delay: Some(Duration::from_millis(3)),
            }),
        }),
        Request::Report(Trouble::Conflict),
        Request::Report(Trouble::Unreachable),
        Request::Callback,
        Request::TakeLead,
    ]
}

fn responses() -> Vec<Response> {
    vec![
        Response::Appended(Appended::Success),
        Response::Appended(Appended::Conflict),
        Response::Appended(Appended::HigherVote(Vote::new(9, key(2)))),
        Response::Voted(VoteResponse::new(Vote::new(4, key(2)), Some(id(8)), true)),
        Response::SnapshotStored {
            vote: Vote::new(4, key(2)),
        },
        Response::PreVote {
            is_granted: true,
            witness: None,
        },
        Response::PreVote {
            is_granted: false,
            witness: Some(Witness {
                last: Some(id(4)),
                held: Held([(key(3), 5)].into()),
                is_fresh: true,
            }),
        },
        Response::Heartbeat(HeartbeatResponse {
            term: 4,
            applied_end: 77,
            news: None,
        }),
        Response::Heartbeat(HeartbeatResponse {
            term: 4,
            applied_end: 77,
            news: Some(MemberNews {
                follows: true,
                disk: DiskState {
                    delay: Duration::MAX,
                    is_full: true,
                },
            }),
        }),
        Response::Callback {
            has_connected: Some(false),
        },
        Response::Callback {
            has_connected: None,
        },
        Response::Done,
    ]
}

#[test]
fn messages_are_read_as_written_and_damage_is_an_error() {
    let (from, to) = (key(1), key(2));
    for message in requests() {
        let bytes = Envelope { from, to, message }.encode();
        let read = Envelope::<Request>::decode(&bytes).unwrap();
        assert_eq!((read.from, read.to), (from, to));
        assert_eq!(read.encode(), bytes);
        for length in 0..bytes.len() {
            assert!(Envelope::<Request>::decode(&bytes[..length]).is_err());
        }
    }
    for message in responses() {
        let bytes = Envelope { from, to, message }.encode();
        assert_eq!(
            Envelope::<Response>::decode(&bytes).unwrap().encode(),
            bytes
        );
        for length in 0..bytes.len() {
            assert!(Envelope::<Response>::decode(&bytes[..length]).is_err());
        }
    }
}

#[test]
fn entries_with_a_gap_are_rejected() {
    let Request::Append(mut append) = requests().remove(0) else {
        panic!("the first one is an append")
    };
    append.entries.remove(0);
    append.entries.push(Entry {
        log_id: id(20),
        payload: EntryPayload::Blank,
    });
    let message = Request::Append(append);
    let bytes = Envelope {
        from: key(1),
        to: key(2),
        message,
    }
    .encode();
    assert_eq!(
        Envelope::<Request>::decode(&bytes).unwrap_err(),
        DecodeError::OutOfRange
    );
}

#[test]
fn answer_of_a_higher_term_does_not_confirm_the_leader() {
    let answer = |term, follows: Option<bool>| HeartbeatResponse {
        term,
        applied_end: 0,
        news: follows.map(|follows| MemberNews {
            follows,
            disk: DiskState::default(),
        }),
    };
    assert!(answer(4, None).follows(4) && answer(3, None).follows(4));
    assert!(!answer(5, None).follows(4));
    assert!(
        !answer(4, Some(false)).follows(4),
        "another leader of the same term"
    );
}
