//! The metadata log of the simulated cluster, and its active controller.
//!
//! The log is a model of the quorum: entries are committed in order, proposals of a deposed leader
//! are committed before the claim of the next one or not at all. The decisions are those of the real
//! controller.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use super::broker::CallId;
use super::messages::{Request, Response};
use klamm_base::config::Settings;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{Applied, MetadataDelta, MetadataImage, RecordBatch};
use klamm_base::time::Mono;
use klamm_controller::testing::{Decided, Origin, Reply, Round};
use klamm_controller::{Controller, Decision};

/// The replicated log of metadata.
#[derive(Default)]
pub struct MetadataLog {
    pub entries: Vec<RecordBatch>,
    /// The metadata after all entries.
    pub image: MetadataImage,
    /// Number of elections so far.
    pub term: u64,
    pub leader: Option<BrokerId>,
    /// Entries that the leader has proposed.
    pub proposals: VecDeque<RecordBatch>,
}

impl MetadataLog {
    /// Commits the oldest proposal.
    pub fn commit(&mut self) -> Option<Applied> {
        let batch = self.proposals.pop_front()?;
        let offset = self.entries.len() as i64;
        let applied = self
            .image
            .apply(offset, &batch, &mut MetadataDelta::default())
            .expect("a controller proposes records that can be applied");
        self.entries.push(batch);
        Some(applied)
    }

    /// Elects another leader. Only the first `committed` proposals of the previous one survive.
    pub fn elect(&mut self, leader: Option<BrokerId>, committed: usize) {
        for _ in 0..committed {
            self.commit();
        }
        self.proposals.clear();
        self.term += 1;
        self.leader = leader;
    }
}

type Submission = Box<dyn FnOnce(&mut Controller, &MetadataImage, Mono) -> Decided>;

/// The controller of one term.
pub struct ActiveController {
    pub term: u64,
    pub controller: Controller,
    mailbox: VecDeque<Submission>,
    /// Requests without a response.
    calls: BTreeSet<CallId>,
    /// Responses whose records are committed.
    answers: Arc<Mutex<Vec<(CallId, Response)>>>,
    round: Option<Proposed>,
}

/// A round of decisions whose records are not committed yet.
struct Proposed {
    batches: VecDeque<RecordBatch>,
    /// Each with the number of batches that must be committed first.
    replies: VecDeque<(usize, Reply)>,
    committed: usize,
}

impl ActiveController {
    /// The controller that has just claimed its role. `image` contains the claim.
    pub fn new(
        term: u64,
        settings: Arc<Settings>,
        seed: u128,
        image: &MetadataImage,
        now: Mono,
    ) -> Self {
        Self {
            term,
            controller: Controller::new(settings, seed, image, now),
            mailbox: VecDeque::new(),
            calls: BTreeSet::new(),
            answers: Arc::default(),
            round: None,
        }
    }

    /// Takes a request of a broker.
    pub fn ask(&mut self, call: CallId, request: Request, origin: Origin) {
        self.calls.insert(call);
        let answers = self.answers.clone();
        self.mailbox
            .push_back(Box::new(move |controller, draft, now| {
                let (records, atomic, response) = match request {
                    Request::Register(request) => split(
                        controller.register_broker(draft, now, &request, origin),
                        Response::Register,
                    ),
                    Request::Heartbeat(request) => split(
                        controller.broker_heartbeat(draft, now, &request),
                        Response::Heartbeat,
                    ),
                    Request::AlterPartition(request) => split(
                        controller.alter_partition(draft, &request, 3),
                        Response::AlterPartition,
                    ),
                    Request::Report(request) => split(
                        controller.report_replicas(draft, now, &request),
                        Response::Report,
                    ),
                    Request::Open(_) | Request::Confirm(_) => {
                        unreachable!("controllers do not replicate partitions")
                    }
                };
                let reply: Reply = Box::new(move |outcome| {
                    let response = outcome.map_or(Response::NotController, |()| response);
                    answers.lock().push((call, response));
                });
                Decided {
                    records,
                    atomic,
                    reply,
                }
            }));
    }

    /// Takes a decision that no broker has asked for.
    pub fn decide(
        &mut self,
        decide: impl FnOnce(&mut Controller, &MetadataImage) -> Decision<()> + 'static,
    ) {
        self.mailbox
            .push_back(Box::new(move |controller, draft, _| {
                Decided::internal(decide(controller, draft))
            }));
    }

    /// Starts a round if there is something to decide. Returns the first batch to propose.
    /// `still_leads`: a majority confirms the lead, so responses without records may be sent.
    pub fn start_round(
        &mut self,
        image: &MetadataImage,
        now: Mono,
        still_leads: bool,
    ) -> Option<RecordBatch> {
        if self.round.is_some() || (self.mailbox.is_empty() && !self.controller.is_due(now)) {
            return None;
        }
        let (claim_epoch, seq) = (image.claim_epoch(), image.last_seq() + 1);
        let mut round = Round::new(image.clone());
        while let Some(decide) = self.mailbox.pop_front() {
            let decided = decide(&mut self.controller, round.draft(), now);
            round.take(&mut self.controller, now, decided);
        }
        if self.controller.is_due(now) {
            let due = self.controller.on_time(round.draft(), now);
            round.take(&mut self.controller, now, Decided::internal(due));
        }
        let (batches, replies) = round.finish();
        let batches = (seq..).zip(batches).map(|(seq, records)| RecordBatch {
            claim_epoch,
            seq,
            records,
        });
        self.round = Some(Proposed {
            batches: batches.collect(),
            replies: replies.into(),
            committed: 0,
        });
        if still_leads {
            self.release();
        }
        self.next_batch()
    }

    /// A batch of the round is committed and applied. Returns the next one to propose.
    pub fn committed(&mut self) -> Option<RecordBatch> {
        self.round.as_mut()?.committed += 1;
        self.release();
        self.next_batch()
    }

    fn next_batch(&mut self) -> Option<RecordBatch> {
        let round = self.round.as_mut()?;
        let next = round.batches.pop_front();
        if next.is_none() && round.replies.is_empty() {
            self.round = None;
        }
        next
    }

    fn release(&mut self) {
        let Some(round) = &mut self.round else { return };
        while let Some((_, reply)) = round
            .replies
            .pop_front_if(|(batches, _)| *batches <= round.committed)
        {
            reply(Ok(()));
        }
    }

    /// Responses to send now.
    pub fn take_answers(&mut self) -> Vec<(CallId, Response)> {
        let answers = std::mem::take(&mut *self.answers.lock());
        for (call, _) in &answers {
            self.calls.remove(call);
        }
        answers
    }

    /// Rejects everything that has no response yet.
    pub fn depose(mut self) -> Vec<(CallId, Response)> {
        let mut answers = self.take_answers();
        answers.extend(
            self.calls
                .iter()
                .map(|call| (*call, Response::NotController)),
        );
        answers
    }
}

fn split<T>(
    decision: Decision<T>,
    response: impl FnOnce(T) -> Response,
) -> (Vec<klamm_base::metadata::MetadataRecord>, bool, Response) {
    (
        decision.records,
        decision.atomic,
        response(decision.response),
    )
}
