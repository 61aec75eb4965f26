//! Sends raft's messages to the other members.
//!
//! Every failure is reported as an unreachable member, because raft repeats other failures at once
//! and without end.

use std::future::Future;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use tokio::time::Instant;

use super::disk_watch::DiskWatch;
use super::error::QuorumError;
use super::links::{Links, Undelivered};
use super::message::{Appended, Envelope, Request, Response, SnapshotPart};
use super::raft::{LogId, Meta, Snapshot, SnapshotFile, Vote, VoterKey, VoterNode};
use super::timeouts::Timeouts;
use klamm_base::disk::{Disk, OpenMode};
use klamm_protocol::peer::Purpose;

/// Size of the parts in which a snapshot travels.
pub const SNAPSHOT_PART: usize = 256 << 10;
/// Pauses between attempts to reach a member: doubled each time, up to the longest one.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// Longest time for a response to an append, on the slowest link.
const MAX_TIMEOUT: Duration = Duration::from_secs(50);

/// Sends messages as one member.
#[derive(Clone)]
pub struct Sender {
    pub own: VoterKey,
    pub links: Links,
    pub timeouts: Timeouts,
}

impl Sender {
    /// Time for a response on a fast link. Votes and snapshots wait for several syncs of the receiver.
    fn timeout(&self, request: &Request) -> Duration {
        let least = match request {
            Request::Vote { .. } => Duration::from_secs(5),
            Request::Snapshot(_) => Duration::from_secs(30),
            _ => Duration::ZERO,
        };
        self.timeouts.request.max(least)
    }

    pub async fn send(&self, to: VoterKey, message: Request) -> Result<Response, Undelivered> {
        let timeout = self.timeout(&message);
        self.send_within(to, message, timeout).await
    }

    async fn send_within(
        &self,
        to: VoterKey,
        message: Request,
        timeout: Duration,
    ) -> Result<Response, Undelivered> {
        // An append may wait for the disk of the receiver. Heartbeats must not wait behind it.
        let purpose = match message {
            Request::Heartbeat(_) | Request::PreVote(_) | Request::Report(_) => {
                Purpose::QuorumHeartbeat
            }
            Request::Callback => Purpose::Callback,
            _ => Purpose::Quorum,
        };
        let from = self.own;
        let bytes = Envelope { from, to, message }.encode();
        let answer = self.links.send(to.id, purpose, bytes, timeout).await?;
        let answer = Envelope::<Response>::decode(&answer).map_err(|e| {
            Undelivered::Failed(format!("the response of {to} cannot be read: {e}"))
        })?;
        if (answer.from, answer.to) == (to, from) {
            Ok(answer.message)
        } else {
            Err(Undelivered::Failed(format!(
                "{} answered instead of {to}",
                answer.from
            )))
        }
    }
}

/// Creates the connections that raft asks for.
pub struct Network {
    pub sender: Sender,
    pub disk: Arc<dyn Disk>,
    pub disks: Arc<DiskWatch>,
    /// The term in which this node leads at the request of the last leader.
    pub transferred: Arc<AtomicU64>,
}

/// The way to one member.
pub struct Member {
    to: VoterKey,
    sender: Sender,
    disk: Arc<dyn Disk>,
    disks: Arc<DiskWatch>,
    transferred: Arc<AtomicU64>,
    /// The timeout that the link and the disk of this member have needed lately.
    needed: Duration,
}

type Unreachable = openraft::errors::Unreachable<Meta>;

fn unexpected(to: VoterKey) -> Unreachable {
    Unreachable::new(&Undelivered::Failed(format!(
        "{to} gave the response of another message"
    )))
}

impl RaftNetworkFactory<Meta> for Network {
    type Network = Member;

    async fn new_client(&mut self, target: VoterKey, node: &VoterNode) -> Member {
        if let Some(address) = node.address() {
            self.sender.links.introduce(target.id, address);
        }
        Member {
            to: target,
            sender: self.sender.clone(),
            disk: self.disk.clone(),
            disks: self.disks.clone(),
            transferred: self.transferred.clone(),
            needed: Duration::ZERO,
        }
    }
}

impl Member {
    /// A limit that stayed the same would repeat a large message on a slow link for ever. A limit that
    /// was always long would keep a broken connection for too long.
    async fn ask(&mut self, message: Request) -> Result<Response, Unreachable> {
        // The disk of the receiver is probably as slow as this one. A vote needs two syncs.
        let least = self.sender.timeout(&message) + self.disks.sync_time() * 3;
        let timeout = least.max(self.needed).min(MAX_TIMEOUT);
        let sent = Instant::now();
        let answer = self.sender.send_within(self.to, message, timeout).await;
        match &answer {
            Ok(_) => self.needed = sent.elapsed() * 2,
            Err(Undelivered::Late(_)) => self.needed = timeout * 2,
            Err(Undelivered::Failed(_)) => {}
        }
        answer.map_err(|e| Unreachable::new(&e))
    }

    async fn send_snapshot(
        &mut self,
        vote: Vote,
        last: LogId,
        path: &Path,
    ) -> Result<Vote, Unreachable> {
        // A newer snapshot may replace the file. The open file stays readable.
        let failed = |e: std::io::Error| Unreachable::new(&QuorumError::io("read", path)(e));
        let file = self.disk.open(path, OpenMode::Read).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        let mut offset = 0;
        loop {
            let mut bytes = vec![0; SNAPSHOT_PART.min((len - offset) as usize)];
            file.read_exact_at(&mut bytes, offset).map_err(failed)?;
            let next = offset + bytes.len() as u64;
            let part = SnapshotPart {
                vote,
                last,
                offset,
                bytes,
                is_last: next == len,
            };
            match self.ask(Request::Snapshot(part)).await? {
                Response::SnapshotStored { vote: theirs } if next == len || theirs > vote => {
                    return Ok(theirs);
                }
                Response::SnapshotStored { .. } => offset = next,
                _ => return Err(unexpected(self.to)),
            }
        }
    }
}

impl RaftNetworkV2<Meta> for Member {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Meta>,
        _option: RPCOption,
    ) -> Result<AppendResult<Meta>, RPCError<Meta>> {
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        match (self.ask(Request::Append(rpc)).await?, previous) {
            (Response::Appended(Appended::Success), _) => Ok(Ok(last)),
            (Response::Appended(Appended::Conflict), Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (Response::Appended(Appended::HigherVote(vote)), _) => {
                Ok(Err(AppendError::HigherVote(vote)))
            }
            _ => Err(unexpected(self.to).into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Meta>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Meta>, RPCError<Meta>> {
        let transferred = self.transferred.load(Ordering::Relaxed);
        let message = Request::Vote {
            is_transfer: request.vote.leader_id.term == transferred,
            request,
        };
        match self.ask(message).await? {
            Response::Voted(response) => Ok(response),
            _ => Err(unexpected(self.to).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Meta>, StreamingError<Meta>> {
        let last = snapshot
            .meta
            .last_log_id
            .expect("raft sends a snapshot only in place of purged entries");
        let sending = pin!(self.send_snapshot(vote, last, &snapshot.snapshot.path));
        match select(sending, pin!(cancel)).await {
            Either::Left((sent, _)) => Ok(SnapshotResponse::new(sent?)),
            Either::Right((closed, _)) => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let pauses = std::iter::successors(Some(FIRST_PAUSE), |pause| {
            Some((*pause * 2).min(LONGEST_PAUSE))
        });
        Some(Backoff::new(pauses))
    }
}
