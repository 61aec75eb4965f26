//! Restores a topic into the running cluster, from the [trash] or the bucket (decisions 0082 and 0064).
//!
//! The node that gets the [request](requests) finds the topic in the bucket, and has the controller create it.
//! Each leader then [copies](copy) its partitions, and that of partition 0 also the offsets of groups. The
//! metadata and the logs have all the state, so a new leader continues by itself.

mod batches;
mod copy;
mod requests;
mod room;
mod rules;
mod trash;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, warn};

use self::copy::Job;
use crate::troubles::Failing;
use crate::{CONTROLLER_TIMEOUT, Tier};
use klamm_base::concerns::Concern;
use klamm_base::ids::{LeaderEpoch, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::Subtasks;
use klamm_client::Client;
use klamm_protocol::node_state::RESTORING_TOPIC;
use klamm_protocol::restores::{ReportRestoreRequest, RestoredPartition};

/// Each one holds some parts of an upload in memory.
const PARALLEL_JOBS: usize = 4;
const ROUND: Duration = Duration::from_millis(200);
const FAILING: &str = "topic-restore-fails";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Step {
    Offsets,
    Partition(i32),
}

type Work = (TopicId, Step);

#[derive(Default)]
pub(crate) struct TopicRestores {
    /// A client of this cluster, with the rights of the node.
    client: OnceLock<Client>,
    failures: Mutex<BTreeMap<Work, Option<Failing>>>,
    /// The paths of the objects that were left out, by the restored topics.
    skipped: Mutex<HashMap<TopicId, HashSet<String>>>,
}

impl Tier {
    /// Lets the node commit the offsets of groups for restored topics.
    pub fn use_client(&self, client: Client) {
        let _ = self.topic_restores.client.set(client);
    }

    /// Never returns.
    pub(crate) async fn restore_topics(self: Arc<Self>) {
        let mut plans = HashMap::<TopicId, Arc<OnceCell<_>>>::new();
        let (mut jobs, mut busy) = (Subtasks::default(), HashSet::new());
        loop {
            let image = Arc::<MetadataImage>::clone(&self.broker.metadata.image());
            let next_round = Instant::now() + ROUND;
            let own = self.own_steps(&image);
            plans.retain(|id, _| own.iter().any(|(topic_id, _)| topic_id == id));
            self.name_running_restores(&image);
            let mut queue = self.review_failures(&image, own);
            if busy.is_empty() && image.running_restores().next().is_none() {
                let has_work = |it: &MetadataImage| it.running_restores().next().is_some();
                self.broker.metadata.wait_until(has_work).await;
                continue;
            }
            queue.retain(|work| !busy.contains(work));
            let (mut queue, mut done) = (queue.into_iter(), Vec::new());
            loop {
                while jobs.count() < PARALLEL_JOBS
                    && let Some(work @ (topic_id, step)) = queue.next()
                {
                    let job = Job {
                        tier: self.clone(),
                        topic_id,
                        restore: image.restore_of(topic_id).expect("it has steps").clone(),
                        plan: plans.entry(topic_id).or_default().clone(),
                    };
                    busy.insert(work);
                    jobs.start(async move { (work, job.run(step).await) });
                }
                let (work, result) = tokio::select! {
                    Some(ended) = jobs.join_next() => ended,
                    () = sleep_until(next_round) => break,
                };
                busy.remove(&work);
                let failures = &mut *self.topic_restores.failures.lock();
                match result {
                    Ok(leader_epoch) => {
                        failures.remove(&work);
                        done.push((work, leader_epoch));
                    }
                    Err(why) => {
                        let known = failures.entry(work).or_default();
                        if Failing::note(known, why.clone(), self.broker.clock.mono()) {
                            warn!(topic_id = %work.0, step = ?work.1, why, "cannot restore a topic; retrying");
                        }
                    }
                }
            }
            self.report_steps(done).await;
        }
    }

    /// The controller's node speaks for all.
    fn name_running_restores(&self, image: &MetadataImage) {
        let running = image.running_restores().filter(|_| self.is_controller());
        let concerns = running.filter_map(|(id, restore)| {
            let name = &image.topic_by_id(id)?.name;
            let concern = Concern {
                problem: format!("Topic {name} is being restored, and its clients wait."),
                advice: format!(
                    "`klamm topic restore {} --as {name}` shows the progress.",
                    restore.source
                ),
            };
            Some((name.to_string(), concern))
        });
        self.broker.concerns().replace(RESTORING_TOPIC, concerns);
    }

    /// The steps that this node has yet to do.
    fn own_steps(&self, image: &MetadataImage) -> Vec<Work> {
        let mut own = Vec::new();
        for (id, restore) in image.running_restores() {
            let leads = |number: &i32| {
                let partition = image.topic_by_id(id).and_then(|it| it.partition(*number));
                partition.is_some_and(|it| it.leader == self.broker.id)
            };
            own.extend((!restore.has_offsets && leads(&0)).then_some((id, Step::Offsets)));
            let pending = restore.pending.iter().copied().filter(leads);
            own.extend(pending.map(|number| (id, Step::Partition(number))));
        }
        own
    }

    /// Forgets the failures of other steps, and raises the concerns. Returns the steps that do not pause.
    fn review_failures(&self, image: &MetadataImage, mut own: Vec<Work>) -> Vec<Work> {
        own.sort();
        let now = self.broker.clock.mono();
        {
            let mut failures = self.topic_restores.failures.lock();
            failures.retain(|work, _| own.binary_search(work).is_ok());
            let failing = |work: &Work| failures.get(work).and_then(Option::as_ref);
            own.retain(|work| !failing(work).is_some_and(|it| it.is_pausing(now)));
        }
        let concerns = image.running_restores().filter_map(|(id, _)| {
            let name = &image.topic_by_id(id)?.name;
            let concern = Concern {
                problem: self.restore_problem(id, name)?,
                advice: format!("The node keeps trying. Meanwhile, clients of the topic wait{}. To cancel the restore, run `klamm topic delete {name}`.{}",
                    if self.has_bucket(image) { ", and no restore point expires" } else { "" },
                    if image.is_appended_to(id) { " Then restore both topics from the trash, each with --at and --as." } else { "" },
                ),
            };
            Some((name.to_string(), concern))
        });
        self.broker
            .concerns()
            .replace(FAILING, concerns.collect::<Vec<_>>());
        own
    }

    /// The first lasting failure on this node, as a sentence.
    fn restore_problem(&self, topic_id: TopicId, name: &str) -> Option<String> {
        let (now, failures) = (
            self.broker.clock.mono(),
            self.topic_restores.failures.lock(),
        );
        let own = failures.iter().filter(|((id, _), _)| *id == topic_id);
        let (step, why) = own.into_iter().find_map(|((_, step), failing)| {
            Some((step, &failing.as_ref().filter(|it| it.is_lasting(now))?.why))
        })?;
        let what = match step {
            Step::Offsets => format!("the offsets of groups for {name}"),
            Step::Partition(number) => format!("{name}-{number}"),
        };
        Some(format!(
            "Node {} cannot restore {what}: {why}.",
            self.broker.id
        ))
    }

    /// A step that the controller does not accept is done again, which copies nothing twice.
    async fn report_steps(&self, mut done: Vec<(Work, LeaderEpoch)>) {
        done.sort();
        for steps in done.chunk_by(|(a, _), (b, _)| a.0 == b.0) {
            let mut request = ReportRestoreRequest {
                broker_id: self.broker.id,
                broker_epoch: self.broker.registered_epoch(),
                ..ReportRestoreRequest::default()
            };
            for &((topic_id, step), leader_epoch) in steps {
                request.topic_id = topic_id;
                match step {
                    Step::Offsets => request.has_offsets = true,
                    Step::Partition(partition) => request.partitions.push(RestoredPartition {
                        partition,
                        leader_epoch,
                    }),
                }
            }
            let reporting = async {
                if let Err(error) = self.broker.controller.report_restore(request).await {
                    debug!(
                        ?error,
                        "the controller has not accepted the progress of a restore"
                    );
                }
                self.broker.catch_up().await;
            };
            let _ = timeout(CONTROLLER_TIMEOUT, reporting).await;
        }
    }
}
