//! The messages between members of the quorum, and their encoding. Pure.
//!
//! Each message names its sender and its receiver with their directory ids. A node that returns
//! with an empty directory is another member, and must not answer for the one it was.

use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};

use super::entry::{
    self, read_held, read_log_id, read_voter, write_held, write_log_id, write_voter,
};
use super::health::{DiskState, Trouble};
use super::log::format::next_index;
use super::raft::{Entry, Held, LogId, Meta, Vote, VoterKey};
use klamm_base::metadata::{DecodeError, WireReader, WireWriter};

#[derive(Debug)]
pub struct Envelope<M> {
    pub from: VoterKey,
    pub to: VoterKey,
    pub message: M,
}

#[derive(Debug)]
pub enum Request {
    /// New entries, or only the newest committed one.
    Append(AppendEntriesRequest<Meta>),
    Vote {
        request: VoteRequest<Meta>,
        /// The leader has asked the sender to take the lead.
        is_transfer: bool,
    },
    /// A part of a snapshot file.
    Snapshot(SnapshotPart),
    /// Asks whether the receiver would vote for the sender.
    PreVote(PreVoteRequest),
    /// The sender leads and is alive.
    Heartbeat(Heartbeat),
    /// The sender leads and asks the receiver to take the lead.
    TakeLead,
    /// The sender cannot do its work.
    Report(Trouble),
    /// Asks the receiver to connect to the sender.
    Callback,
}

impl Request {
    /// The term in which the sender leads or campaigns.
    pub fn term(&self) -> Option<u64> {
        match self {
            Self::Append(append) => Some(append.vote.leader_id.term),
            Self::Vote { request, .. } => Some(request.vote.leader_id.term),
            Self::Snapshot(part) => Some(part.vote.leader_id.term),
            Self::Heartbeat(heartbeat) => Some(heartbeat.term),
            Self::PreVote(_) | Self::TakeLead | Self::Report(_) | Self::Callback => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub term: u64,
    /// A tagged field.
    pub news: Option<LeaderNews>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderNews {
    pub log_end: u64,
    pub held: Held,
    /// The delay that the disks of most voters do not exceed.
    pub usual_delay: Option<Duration>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct SnapshotPart {
    pub vote: Vote,
    /// The last entry of the snapshot.
    pub last: LogId,
    /// Where `bytes` belong in the file.
    pub offset: u64,
    pub bytes: Vec<u8>,
    pub is_last: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreVoteRequest {
    /// The last entry of the sender.
    pub last: Option<LogId>,
    /// The leader that the sender has lost.
    pub lost: Option<VoterKey>,
}

#[derive(Debug)]
pub enum Response {
    Appended(Appended),
    Voted(VoteResponse<Meta>),
    /// The part is stored. After the last one, the snapshot is installed.
    SnapshotStored {
        vote: Vote,
    },
    PreVote {
        is_granted: bool,
        /// A tagged field.
        witness: Option<Witness>,
    },
    Heartbeat(HeartbeatResponse),
    Callback {
        /// `None` if the attempt says nothing about the port.
        has_connected: Option<bool>,
    },
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    /// The member has all entries of the request on its disk.
    Success,
    /// The member lacks the entry before them.
    Conflict,
    HigherVote(Vote),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    pub term: u64,
    /// First offset that the member has not applied.
    pub applied_end: u64,
    /// A tagged field.
    pub news: Option<MemberNews>,
}

impl HeartbeatResponse {
    /// Whether the member follows the sender of a heartbeat of this term.
    pub fn follows(&self, term: u64) -> bool {
        self.news.map_or(self.term <= term, |news| news.follows)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberNews {
    /// The member takes the sender of the heartbeat for the leader.
    pub follows: bool,
    pub disk: DiskState,
}

/// What a voter says about itself and the others before an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Witness {
    /// The last entry of its log.
    pub last: Option<LogId>,
    pub held: Held,
    /// It has known no leader since its start.
    pub is_fresh: bool,
}

mod kind {
    pub const APPEND: u8 = 0;
    pub const VOTE: u8 = 1;
    pub const SNAPSHOT: u8 = 2;
    pub const PRE_VOTE: u8 = 3;
    pub const HEARTBEAT: u8 = 4;
    pub const TAKE_LEAD: u8 = 5;
    pub const REPORT: u8 = 6;
    pub const CALLBACK: u8 = 7;
}

/// The tag of the optional part of a message.
const NEWS: u64 = 0;

mod appended {
    pub const SUCCESS: u8 = 0;
    pub const CONFLICT: u8 = 2;
    pub const HIGHER_VOTE: u8 = 3;
}

impl<M> Envelope<M> {
    fn begin(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        let mut w = WireWriter::new(&mut out);
        write_voter(&mut w, &self.from);
        write_voter(&mut w, &self.to);
        out
    }

    fn decode_with(
        bytes: &[u8],
        message: impl FnOnce(&mut WireReader<'_>) -> Result<M, DecodeError>,
        news: impl Fn(&mut M, &mut WireReader<'_>) -> Result<(), DecodeError>,
    ) -> Result<Self, DecodeError> {
        let mut r = WireReader::new(bytes);
        let mut envelope = Self {
            from: read_voter(&mut r)?,
            to: read_voter(&mut r)?,
            message: message(&mut r)?,
        };
        r.tagged(|tag, r| match tag {
            NEWS => news(&mut envelope.message, r),
            _ => Ok(()),
        })?;
        match r.remaining() {
            0 => Ok(envelope),
            rest => Err(DecodeError::TrailingBytes(rest)),
        }
    }
}

impl Envelope<Request> {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.begin();
        match &self.message {
            Request::Append(append) => {
                out.push(kind::APPEND);
                write_vote(&mut out, &append.vote);
                write_optional_id(&mut out, append.prev_log_id.as_ref());
                write_optional_id(&mut out, append.leader_commit.as_ref());
                WireWriter::new(&mut out).uvarint(append.entries.len() as u64);
                let mut encoded = Vec::new();
                for entry in &append.entries {
                    encoded.clear();
                    entry::encode(entry, &mut encoded);
                    let mut w = WireWriter::new(&mut out);
                    w.uvarint(encoded.len() as u64);
                    w.bytes(&encoded);
                }
            }
            Request::Vote {
                request,
                is_transfer,
            } => {
                out.push(kind::VOTE);
                write_vote(&mut out, &request.vote);
                write_optional_id(&mut out, request.last_log_id.as_ref());
                WireWriter::new(&mut out).bool(*is_transfer);
            }
            Request::Snapshot(part) => {
                out.push(kind::SNAPSHOT);
                write_vote(&mut out, &part.vote);
                write_log_id(&mut out, &part.last);
                let mut w = WireWriter::new(&mut out);
                w.uvarint(part.offset);
                w.bool(part.is_last);
                w.uvarint(part.bytes.len() as u64);
                w.bytes(&part.bytes);
            }
            Request::PreVote(pre_vote) => {
                out.push(kind::PRE_VOTE);
                write_optional_id(&mut out, pre_vote.last.as_ref());
                WireWriter::new(&mut out)
                    .option(pre_vote.lost.as_ref(), |w, leader| write_voter(w, leader));
            }
            Request::Heartbeat(heartbeat) => {
                out.push(kind::HEARTBEAT);
                WireWriter::new(&mut out).uvarint(heartbeat.term);
                if let Some(news) = &heartbeat.news {
                    return with_news(out, &|w| {
                        w.uvarint(news.log_end);
                        write_held(w, &news.held);
                        w.option(news.usual_delay, write_delay);
                    });
                }
            }
            Request::TakeLead => out.push(kind::TAKE_LEAD),
            Request::Report(trouble) => out.extend([kind::REPORT, *trouble as u8]),
            Request::Callback => out.push(kind::CALLBACK),
        }
        WireWriter::new(&mut out).tagged(&[]);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let message = |r: &mut WireReader<'_>| {
            Ok(match r.u8()? {
                kind::APPEND => {
                    let vote = read_vote(r)?;
                    let prev_log_id = r.option(read_log_id)?;
                    Request::Append(AppendEntriesRequest {
                        vote,
                        prev_log_id,
                        leader_commit: r.option(read_log_id)?,
                        entries: read_entries(r, prev_log_id)?,
                    })
                }
                kind::VOTE => Request::Vote {
                    request: VoteRequest::new(read_vote(r)?, r.option(read_log_id)?),
                    is_transfer: r.bool()?,
                },
                kind::SNAPSHOT => Request::Snapshot(SnapshotPart {
                    vote: read_vote(r)?,
                    last: read_log_id(r)?,
                    offset: r.uvarint()?,
                    is_last: r.bool()?,
                    bytes: {
                        let len = r.len(1)?;
                        r.bytes(len)?.to_vec()
                    },
                }),
                kind::PRE_VOTE => Request::PreVote(PreVoteRequest {
                    last: r.option(read_log_id)?,
                    lost: r.option(read_voter)?,
                }),
                kind::HEARTBEAT => Request::Heartbeat(Heartbeat {
                    term: r.uvarint()?,
                    news: None,
                }),
                kind::TAKE_LEAD => Request::TakeLead,
                kind::CALLBACK => Request::Callback,
                kind::REPORT => {
                    let code = r.u8()?;
                    let trouble = Trouble::ALL.into_iter().find(|it| *it as u8 == code);
                    Request::Report(trouble.ok_or(DecodeError::OutOfRange)?)
                }
                other => return Err(DecodeError::UnknownType(u64::from(other))),
            })
        };
        Self::decode_with(bytes, message, |message, r| {
            if let Request::Heartbeat(heartbeat) = message {
                heartbeat.news = Some(LeaderNews {
                    log_end: r.uvarint()?,
                    held: read_held(r)?,
                    usual_delay: r.option(read_delay)?,
                });
            }
            Ok(())
        })
    }
}

impl Envelope<Response> {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.begin();
        match &self.message {
            Response::Appended(response) => {
                out.push(kind::APPEND);
                match response {
                    Appended::Success => out.push(appended::SUCCESS),
                    Appended::Conflict => out.push(appended::CONFLICT),
                    Appended::HigherVote(vote) => {
                        out.push(appended::HIGHER_VOTE);
                        write_vote(&mut out, vote);
                    }
                }
            }
            Response::Voted(response) => {
                out.push(kind::VOTE);
                write_vote(&mut out, &response.vote);
                WireWriter::new(&mut out).bool(response.vote_granted);
                write_optional_id(&mut out, response.last_log_id.as_ref());
            }
            Response::SnapshotStored { vote } => {
                out.push(kind::SNAPSHOT);
                write_vote(&mut out, vote);
            }
            Response::PreVote {
                is_granted,
                witness,
            } => {
                out.push(kind::PRE_VOTE);
                WireWriter::new(&mut out).bool(*is_granted);
                if let Some(witness) = witness {
                    let mut last = Vec::new();
                    write_optional_id(&mut last, witness.last.as_ref());
                    return with_news(out, &|w| {
                        w.bytes(&last);
                        write_held(w, &witness.held);
                        w.bool(witness.is_fresh);
                    });
                }
            }
            Response::Heartbeat(heartbeat) => {
                out.push(kind::HEARTBEAT);
                let mut w = WireWriter::new(&mut out);
                w.uvarint(heartbeat.term);
                w.uvarint(heartbeat.applied_end);
                if let Some(news) = heartbeat.news {
                    return with_news(out, &|w| {
                        w.bool(news.follows);
                        write_delay(w, news.disk.delay);
                        w.bool(news.disk.is_full);
                    });
                }
            }
            Response::Callback { has_connected } => {
                out.push(kind::CALLBACK);
                WireWriter::new(&mut out).option(*has_connected, |w, it| w.bool(it));
            }
            Response::Done => out.push(kind::TAKE_LEAD),
        }
        WireWriter::new(&mut out).tagged(&[]);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let message = |r: &mut WireReader<'_>| {
            Ok(match r.u8()? {
                kind::APPEND => Response::Appended(match r.u8()? {
                    appended::SUCCESS => Appended::Success,
                    appended::CONFLICT => Appended::Conflict,
                    appended::HIGHER_VOTE => Appended::HigherVote(read_vote(r)?),
                    other => return Err(DecodeError::UnknownType(u64::from(other))),
                }),
                kind::VOTE => Response::Voted(VoteResponse {
                    vote: read_vote(r)?,
                    vote_granted: r.bool()?,
                    last_log_id: r.option(read_log_id)?,
                }),
                kind::SNAPSHOT => Response::SnapshotStored {
                    vote: read_vote(r)?,
                },
                kind::PRE_VOTE => Response::PreVote {
                    is_granted: r.bool()?,
                    witness: None,
                },
                kind::HEARTBEAT => Response::Heartbeat(HeartbeatResponse {
                    term: r.uvarint()?,
                    applied_end: r.uvarint()?,
                    news: None,
                }),
                kind::CALLBACK => Response::Callback {
                    has_connected: r.option(|r| r.bool())?,
                },
                kind::TAKE_LEAD => Response::Done,
                other => return Err(DecodeError::UnknownType(u64::from(other))),
            })
        };
        Self::decode_with(bytes, message, |message, r| {
            match message {
                Response::PreVote { witness, .. } => {
                    *witness = Some(Witness {
                        last: r.option(read_log_id)?,
                        held: read_held(r)?,
                        is_fresh: r.bool()?,
                    });
                }
                Response::Heartbeat(heartbeat) => {
                    heartbeat.news = Some(MemberNews {
                        follows: r.bool()?,
                        disk: DiskState {
                            delay: read_delay(r)?,
                            is_full: r.bool()?,
                        },
                    });
                }
                _ => {}
            }
            Ok(())
        })
    }
}

/// Ends a message with a tagged field.
fn with_news(mut out: Vec<u8>, news: &dyn Fn(&mut WireWriter<'_>)) -> Vec<u8> {
    WireWriter::new(&mut out).tagged(&[(NEWS, true, news)]);
    out
}

fn write_delay(w: &mut WireWriter<'_>, delay: Duration) {
    w.uvarint(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
}

fn read_delay(r: &mut WireReader<'_>) -> Result<Duration, DecodeError> {
    Ok(match r.uvarint()? {
        u64::MAX => Duration::MAX,
        ms => Duration::from_millis(ms),
    })
}

fn write_vote(out: &mut Vec<u8>, vote: &Vote) {
    let mut w = WireWriter::new(out);
    w.uvarint(vote.leader_id.term);
    write_voter(&mut w, &vote.leader_id.node_id);
    w.bool(vote.committed);
}

fn read_vote(r: &mut WireReader<'_>) -> Result<Vote, DecodeError> {
    let (term, node, committed) = (r.uvarint()?, read_voter(r)?, r.bool()?);
    Ok(if committed {
        Vote::new_committed(term, node)
    } else {
        Vote::new(term, node)
    })
}

fn write_optional_id(out: &mut Vec<u8>, id: Option<&LogId>) {
    WireWriter::new(out).bool(id.is_some());
    if let Some(id) = id {
        write_log_id(out, id);
    }
}

/// Reads entries that follow `previous` without gaps. Raft relies on that.
fn read_entries(
    r: &mut WireReader<'_>,
    previous: Option<LogId>,
) -> Result<Vec<Entry>, DecodeError> {
    let entries: Vec<Entry> = r.list(entry::LEAST_SIZE, |r| {
        let len = r.len(1)?;
        entry::decode(r.bytes(len)?)
    })?;
    let mut last = previous;
    for entry in &entries {
        if entry.log_id.index != next_index(&last) || Some(entry.log_id) < last {
            return Err(DecodeError::OutOfRange);
        }
        last = Some(entry.log_id);
    }
    Ok(entries)
}
