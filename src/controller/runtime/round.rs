//! One round of decisions: the waiting requests are decided one after the other on one draft, and
//! their records are collected into batches.
//!
//! Invariants:
//! - a decision sees all earlier decisions of its round
//! - the records of an atomic decision are in one batch
//! - a reply waits for the last batch whose records the decision could have seen: its own batch, or
//!   the last one before it

use crate::Controller;
use crate::MetadataImage;
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP};
use crate::events::Report;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::events::Event;
use klamm_base::metadata::{MetadataDelta, MetadataRecord};
use klamm_base::time::Mono;

/// Sends the response, or the error if the records were not committed.
pub type Reply = Box<dyn FnOnce(Result<(), ApiError>) + Send>;

/// A decision with its response in a callback.
pub struct Decided {
    pub records: Vec<MetadataRecord>,
    pub atomic: bool,
    pub reply: Reply,
}

impl Decided {
    /// A decision of the controller itself: there is no client to respond to.
    pub fn internal(decision: Decision<()>) -> Self {
        Self {
            records: decision.records,
            atomic: decision.atomic,
            reply: Box::new(|_| ()),
        }
    }

    /// The same request with an error instead of a change.
    pub fn refused(self, error: ApiError) -> Self {
        let reply = self.reply;
        Self {
            records: Vec::new(),
            reply: Box::new(move |_| reply(Err(error))),
            ..self
        }
    }
}

pub struct Round {
    draft: MetadataImage,
    batches: Vec<Vec<MetadataRecord>>,
    /// Each with the number of batches that must be applied before it is sent.
    replies: Vec<(usize, Reply)>,
}

impl Round {
    pub fn new(image: MetadataImage) -> Self {
        let mut draft = image;
        draft.skip_to(draft.offset() + 1);
        Self {
            draft,
            batches: Vec::new(),
            replies: Vec::new(),
        }
    }

    pub fn draft(&self) -> &MetadataImage {
        &self.draft
    }

    /// Whether the round has reached its maximum number of records.
    pub fn is_full(&self) -> bool {
        self.batches.iter().map(Vec::len).sum::<usize>() >= MAX_RECORDS_PER_USER_OP
    }

    /// Adds a decision that was made on [`draft`](Self::draft).
    pub fn take(&mut self, controller: &mut Controller, now: Mono, decided: Decided) {
        let Decided {
            mut records,
            atomic,
            reply,
        } = decided;
        let mut report = Report::new(std::mem::take(&mut controller.circumstances));
        let mut next = self.draft.clone();
        for record in &records {
            controller.count(record, &next);
            report.add(record, &next);
            if let Err(error) = next.replay(record, &mut MetadataDelta::default()) {
                tracing::error!(%error, ?record, "discarded a decision: its records cannot be applied to the metadata");
                debug_assert!(false, "{error}: {record:?}");
                return reply(Err(ApiError::from(ErrorCode::UnknownServerError)));
            }
        }
        let min_isr = controller.topic_defaults.min_insync_replicas;
        for record in &records {
            controller.observe(record, &next, now);
        }
        let mut consequences = controller.note_retention(&self.draft, &next, &records);
        for record in &consequences {
            let replayed = next.replay(record, &mut MetadataDelta::default());
            replayed.expect("the record is about a topic of this image");
        }
        consequences.extend(controller.clear_outdated_elrs(&mut next, min_isr));
        let atomic = atomic || !consequences.is_empty();
        records.extend(consequences);
        self.draft = next;
        self.add(records, atomic);
        let reply = recording(controller, report.finish(), reply);
        self.replies.push((self.batches.len(), reply));
    }

    fn add(&mut self, records: Vec<MetadataRecord>, atomic: bool) {
        if records.is_empty() {
            return;
        }
        let room = self.batches.last().map_or(0, |batch| {
            MAX_RECORDS_PER_USER_OP.saturating_sub(batch.len())
        });
        if atomic && records.len() > room {
            self.batches.push(records);
            return;
        }
        let mut records = records.into_iter().peekable();
        if let Some(batch) = self.batches.last_mut() {
            batch.extend(records.by_ref().take(room));
        }
        while records.peek().is_some() {
            self.batches
                .push(records.by_ref().take(MAX_RECORDS_PER_USER_OP).collect());
        }
    }

    /// The batches to propose, in order, and the replies in the order of decisions, each with the
    /// number of batches to wait for.
    pub fn finish(self) -> (Vec<Vec<MetadataRecord>>, Vec<(usize, Reply)>) {
        (self.batches, self.replies)
    }
}

/// A reply that first records the events of its decision, if that was committed.
fn recording(controller: &Controller, events: Vec<Event>, reply: Reply) -> Reply {
    if events.is_empty() {
        return reply;
    }
    let record = controller.events.clone();
    Box::new(move |committed| {
        if committed.is_ok() {
            events.into_iter().for_each(|event| record.record(event));
        }
        reply(committed);
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::testing::{World, settings};
    use klamm_network::peer::Probe;

    fn features(n: usize) -> Vec<MetadataRecord> {
        (0..n)
            .map(|i| MetadataRecord::FeatureLevel {
                name: i.to_string().into(),
                level: 1,
            })
            .collect()
    }

    /// Returns the sizes of the batches, and for each decision the number of batches it waits for.
    fn round(decisions: &[(usize, bool)]) -> (Vec<usize>, Vec<usize>) {
        let image = MetadataImage::default();
        let mut controller = Controller::new(settings(""), 1, &image, Mono::ZERO);
        let mut round = Round::new(image);
        for (records, atomic) in decisions {
            let decided = Decided {
                records: features(*records),
                atomic: *atomic,
                reply: Box::new(|_| ()),
            };
            round.take(&mut controller, Mono::ZERO, decided);
        }
        let (batches, replies) = round.finish();
        (
            batches.iter().map(Vec::len).collect(),
            replies.into_iter().map(|(n, _)| n).collect(),
        )
    }

    #[test]
    fn small_decisions_share_a_batch_and_reads_wait_for_earlier_batches() {
        assert_eq!(
            round(&[(0, true), (2, true), (0, true), (3, false)]),
            (vec![5], vec![0, 1, 1, 1])
        );
    }

    #[test]
    fn atomic_decisions_are_never_split_and_others_fill_batches() {
        assert_eq!(
            round(&[(6_000, true), (6_000, true), (1, true)]),
            (vec![6_000, 6_001], vec![1, 2, 2])
        );
        assert_eq!(
            round(&[(1, true), (25_000, false), (1, true)]),
            (vec![10_000, 10_000, 5_002], vec![1, 3, 3])
        );
        assert_eq!(
            round(&[(10_000, true), (1, false)]),
            (vec![10_000, 1], vec![1, 2])
        );
    }

    #[test]
    fn elections_and_fenced_brokers_are_counted() {
        let mut world = World::new(&[1, 2]);
        world.create_on("t", &[&[2, 1], &[2, 1], &[1, 2]]);
        let mut round = Round::new(world.image.clone());
        let suspect = world.controller.suspect(round.draft(), 2, Mono::ZERO);
        let decision = world
            .controller
            .on_probed(round.draft(), suspect.unwrap(), Probe::Gone);
        round.take(
            &mut world.controller,
            Mono::ZERO,
            Decided::internal(decision),
        );
        assert_eq!(
            format!("{:?}", world.controller.metrics),
            "ControllerMetrics { elections: 2, unclean_elections: 0, fencings: [1, 0, 0] }"
        );
    }

    #[test]
    fn decisions_see_earlier_decisions_of_the_round() {
        let image = MetadataImage::default();
        let mut controller = Controller::new(settings(""), 1, &image, Mono::ZERO);
        let mut round = Round::new(image);
        let seen = Arc::new(Mutex::new(Vec::new()));
        for _ in 0..2 {
            let level = round.draft().feature_level("f") + 1;
            let seen = seen.clone();
            let records = vec![MetadataRecord::FeatureLevel {
                name: "f".into(),
                level,
            }];
            let reply: Reply =
                Box::new(move |outcome| seen.lock().unwrap().push((level, outcome.is_ok())));
            round.take(
                &mut controller,
                Mono::ZERO,
                Decided {
                    records,
                    atomic: true,
                    reply,
                },
            );
        }
        let (_, replies) = round.finish();
        replies.into_iter().for_each(|(_, reply)| reply(Ok(())));
        assert_eq!(*seen.lock().unwrap(), [(1, true), (2, true)]);
    }

    #[test]
    fn unclean_election_is_counted() {
        let mut world = World::new(&[1, 2]);
        world.create_on("t", &[&[2, 1]]);
        for (id, is_fenced) in [(1, true), (2, true), (1, false)] {
            world.beat(id, is_fenced, false);
        }
        let request = kafka_protocol::messages::ElectLeadersRequest::default()
            .with_election_type(1)
            .with_topic_partitions(None);
        let mut round = Round::new(world.image.clone());
        let decision = world
            .controller
            .elect_leaders(round.draft(), Mono::ZERO, &request);
        let decided = Decided::internal(Decision::divisible(decision.unwrap().records, ()));
        round.take(&mut world.controller, Mono::ZERO, decided);
        let counted = format!("{:?}", world.controller.metrics);
        assert!(counted.contains("unclean_elections: 1,"), "{counted}");
    }
}
