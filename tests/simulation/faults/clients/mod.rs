//! The clients of a run. Each repeats a round of work, and adds what it sends and gets to the history.
//! They can be cancelled at any await.

pub mod admin;
pub mod application;
pub mod client;
pub mod groups;
pub mod jobs;
pub mod links;
pub mod records;
pub mod status;
pub mod transactions;
mod uploads;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use self::application::{Application, DELETER};
use self::client::{Client, Near, Recorder};
use self::groups::{GroupMember, SHARE_GROUP, ShareMember};
use self::records::IdempotentProducer;
use self::transactions::TransactionalProducer;
use self::uploads::Retrier;
use super::history::{Round, Rounds, Time};
use super::plan::{Partition, Plan, Topic, Workload};
use super::wire::{Attempt, View};

const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const LONGEST_BACKOFF: Duration = Duration::from_millis(300);

#[derive(Default)]
struct Progress {
    /// When the last complete round began.
    served: Option<Time>,
    last_failure: String,
}

/// Dropping it stops the clients.
pub struct Clients {
    view: Rc<View>,
    recorder: Rc<Recorder>,
    seed: u64,
    progress: Rc<RefCell<BTreeMap<String, Progress>>>,
    tasks: JoinSet<()>,
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.view.trusted.set(None);
    }
}

impl Clients {
    fn new(plan: &Plan, view: &Rc<View>, recorder: &Rc<Recorder>) -> Self {
        Self {
            view: view.clone(),
            recorder: recorder.clone(),
            seed: plan.seed,
            progress: Rc::default(),
            tasks: JoinSet::new(),
        }
    }

    /// The producer of [`Workload::ForwardedWrites`], if the plan has it.
    pub fn forward(plan: &Plan, mirrors: &Rc<View>, recorder: &Rc<Recorder>) -> Self {
        let mut clients = Self::new(plan, mirrors, recorder);
        if plan.has(Workload::ForwardedWrites) {
            let partition = Partition(Topic::Forwarded, 0);
            let mut producer = IdempotentProducer::new(partition);
            let round = async move |client: &mut Client| producer.round(client).await;
            // It depends on two clusters, so the status of one cannot be judged by its progress.
            clients.add(format!("producer of {partition}"), 150, round);
        }
        clients
    }

    /// Asks for the status of the link, so that the history also has stops that end again.
    pub fn watch_link(plan: &Plan, mirrors: &Rc<View>, recorder: &Rc<Recorder>) -> Self {
        let (mut clients, plan) = (Self::new(plan, mirrors, recorder), plan.clone());
        let round = async move |client: &mut Client| links::describe(client, &plan).await.map(drop);
        clients.add("status of the link".into(), 500, round);
        clients
    }

    pub fn start(plan: &Plan, view: &Rc<View>, recorder: &Rc<Recorder>) -> Self {
        let mut clients = Self::new(plan, view, recorder);
        for partition in plan.topics().into_iter().flat_map(Topic::partitions) {
            if !matches!(
                partition.0,
                Topic::Ledger | Topic::Output | Topic::Forwarded | Topic::Quick
            ) {
                clients.add_producer(plan, partition);
            }
            if matches!(partition, Partition(Topic::Plain | Topic::Ledger, 0)) {
                clients.add_consumer(plan, partition, false);
            }
        }
        let has_ledger = plan.has(Workload::Transactions);
        let reread = if has_ledger {
            Topic::Ledger
        } else {
            Topic::Plain
        };
        clients.add_consumer(plan, Partition(reread, 0), true);
        for workload in &plan.workloads {
            clients.add_workload(plan, *workload);
        }
        let watcher = status::watch(view.clone(), recorder.clone());
        clients.tasks.spawn_local(watcher);
        clients
    }

    fn add_producer(&mut self, plan: &Plan, partition: Partition) {
        let mut producer = IdempotentProducer::new(partition);
        producer.has_large_batches = partition.0 == Topic::Plain && plan.has_large_batches();
        producer.has_large_requests = plan.has(Workload::LargeRequests);
        let writes_jobs = partition.0 == Topic::Queue && plan.has(Workload::Jobs);
        let round = async move |client: &mut Client| {
            client.writes_jobs = writes_jobs;
            producer.round(client).await
        };
        self.add_watched(format!("producer of {partition}"), 150, round);
    }

    /// One that `rereads` often goes back. It notices wrong answers about old records that a repair would
    /// correct before the end of the run.
    fn add_consumer(&mut self, plan: &Plan, partition: Partition, rereads: bool) {
        let (mut position, reads_near) = (0, plan.has(Workload::FollowerReads));
        let racks = plan.nodes as u64;
        let round = async move |client: &mut Client| {
            if reads_near && (client.near.is_none() || client.random.chance(20)) {
                let rack = 1 + client.random.below(racks);
                client.near = Some(Near {
                    rack,
                    replica: None,
                });
            }
            if rereads && client.random.chance(2) {
                let earlier = client.random.below(position as u64 + 1) as i64;
                position = client.random.pick(&[0, earlier]);
            }
            records::consume(client, partition, &mut position).await
        };
        let kind = if rereads { "rereader" } else { "consumer" };
        self.add(format!("{kind} of {partition}"), 250, round);
    }

    fn add_workload(&mut self, plan: &Plan, workload: Workload) {
        let name = format!("{workload:?}");
        match workload {
            Workload::Transactions => {
                let mut topics = plan.topics();
                topics.retain(|topic| matches!(topic, Topic::Ledger | Topic::Compacted));
                let partitions: Vec<_> = topics.into_iter().flat_map(Topic::partitions).collect();
                for version in transactions::VERSIONS {
                    let is_long = version == 1 && plan.has(Workload::LongTransactions);
                    let mut producer =
                        TransactionalProducer::new(version, partitions.clone(), is_long);
                    let round = async move |client: &mut Client| producer.round(client).await;
                    let bursts = version == 2 && plan.has(Workload::Bursts);
                    let pause_ms = if bursts || is_long { 5 } else { 300 };
                    self.add_watched(format!("{name} {version}"), pause_ms, round);
                }
            }
            // This workload needs only the producer of the compacted topic.
            Workload::Compaction => {}
            // Other clients do this.
            Workload::FollowerReads
            | Workload::Audit
            | Workload::Bursts
            | Workload::LongTransactions
            | Workload::LargeRequests
            | Workload::ForeignSource
            | Workload::ForwardedWrites => {}
            Workload::QuickWrites => self.add(name, 20, records::write_quickly),
            Workload::Application => {
                let mut application = Application::new(plan);
                let round = async move |client: &mut Client| application.round(client).await;
                // Slower than its input, so that a mirror has input whose output is still to come.
                self.add(name, 250, round);
            }
            // The judge of links knows nothing of uploads.
            Workload::Backup | Workload::Tiering if plan.link.is_some() => {}
            Workload::Backup | Workload::Tiering => {
                let all: Vec<_> = plan
                    .topics()
                    .into_iter()
                    .flat_map(Topic::partitions)
                    .collect();
                let round = async move |client: &mut Client| uploads::watch(client, &all).await;
                self.add(name, 150, round);
                let mut retrier = Retrier::default();
                let round = async move |client: &mut Client| retrier.round(client).await;
                self.add("retrier".into(), 300, round);
            }
            Workload::DiskMoves => self.add(name, 300, admin::move_between_disks),
            Workload::Deletions => {
                let is_input = application::group_of(plan) == DELETER;
                let (mut epoch, has_link) = (0, plan.link.is_some());
                let round = async move |client: &mut Client| {
                    // A mirror needs the controller to skip deleted records. On a busy machine, the next
                    // ones are deleted meanwhile, so it would never catch up.
                    if has_link && client.recorder.now().as_secs() % 15 >= 10 {
                        return Ok(());
                    }
                    let limit = if is_input {
                        client.committed_offset(DELETER).await? - 1
                    } else {
                        i64::MAX
                    };
                    records::delete_records(client, &mut epoch, limit).await
                };
                self.add(name, 400, round);
            }
            Workload::Group => {
                let mut member = GroupMember::default();
                let round = async move |client: &mut Client| member.round(client).await;
                self.add(name, 250, round);
            }
            Workload::ShareGroup | Workload::Jobs => {
                let mut member = ShareMember::of(SHARE_GROUP, plan);
                let round = async move |client: &mut Client| member.round(client).await;
                self.add(name, 200, round);
                if workload == Workload::Jobs {
                    self.add("ShareGroup's operator".into(), 600, jobs::operate);
                }
            }
            Workload::Settings => {
                let mut value = admin::FIRST_SETTING;
                let round =
                    async move |client: &mut Client| admin::raise_setting(client, &mut value).await;
                self.add(name, 300, round);
            }
        }
    }

    /// Adds a producer whose stalls the status must report.
    fn add_watched(
        &mut self,
        name: String,
        pause_ms: u64,
        mut round: impl AsyncFnMut(&mut Client) -> Attempt<()> + 'static,
    ) {
        let position = self.recorder.history().rounds.len();
        let rounds = Rounds::new(&name, self.recorder.counted_time());
        self.recorder.history().rounds.push(rounds);
        let recorded = async move |client: &mut Client| {
            let begun = client.recorder.counted_time();
            let result = round(client).await;
            client.recorder.history().rounds[position].all.push(Round {
                begun,
                ended: client.recorder.counted_time(),
                has_succeeded: result.is_ok(),
            });
            result
        };
        self.add(name, pause_ms, recorded);
    }

    /// `pause_ms` is the average time between two rounds.
    fn add(
        &mut self,
        name: String,
        pause_ms: u64,
        mut round: impl AsyncFnMut(&mut Client) -> Attempt<()> + 'static,
    ) {
        let seed = self.seed ^ ((self.tasks.len() as u64 + 1) << 32);
        let mut client = Client::new(&self.view, &self.recorder, seed);
        let progress = self.progress.clone();
        progress.borrow_mut().entry(name.clone()).or_default();
        self.tasks.spawn_local(async move {
            let mut backoff = FIRST_BACKOFF;
            loop {
                let begun = client.recorder.now();
                let result = round(&mut client).await;
                let result = client.refreshing(result).await;
                let pause = {
                    let mut all = progress.borrow_mut();
                    let own = all.get_mut(&name).expect("added above");
                    match result {
                        Ok(()) => {
                            (own.served, backoff) = (Some(begun), FIRST_BACKOFF);
                            Duration::from_millis(client.random.below(2 * pause_ms))
                        }
                        Err(failure) => {
                            tracing::debug!("{name}: {failure}");
                            own.last_failure = failure.to_string();
                            backoff = (backoff * 2).min(LONGEST_BACKOFF);
                            backoff
                        }
                    }
                };
                sleep(client.wire.view.stretch(pause)).await;
            }
        });
    }

    pub fn needs_no_store(plan: &Plan, name: &str) -> bool {
        let readers = ["consumer", "rereader", "ShareGroup"];
        !plan.has(Workload::Tiering) || !readers.iter().any(|reader| name.starts_with(reader))
    }

    /// Fails with the chosen clients that have not completed a round that began after `time`.
    pub fn check_served_since(
        &self,
        time: Time,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let progress = self.progress.borrow();
        let waiting: Vec<String> = progress
            .iter()
            .filter(|(name, progress)| progress.served < Some(time) && is_chosen(name))
            .map(|(name, progress)| format!("{name} ({})", progress.last_failure))
            .collect();
        match waiting.is_empty() {
            true => Ok(()),
            false => Err(waiting.join(", ")),
        }
    }
}
