//! Two clusters with a link, and what their operator does as docs/links.md says.
//!
//! Invariant: all producers use the recorder of `home`. A promotion passes it to the other cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{swap, take};

use super::clients::application;
use super::clients::client::{Client, EARLIEST, Isolation, LATEST};
use super::clients::groups::{MOVING_GROUP, commit, remove_members};
use super::clients::{Clients, admin, links, records, transactions};
use super::cluster::Cluster;
use super::commands::klamm;
use super::history::{Ending, History, LinkHistory, Register, Span, Time};
use super::inspection::{Topics, end_transactions};
use super::network::foreign::{AFTER_GAP, REMOVED_TOMBSTONE};
use super::network::{LinkAccess, Scope};
use super::plan::{LinkStep, Partition, Plan, Side, Step, Topic, Workload};
use super::site::Site;
use super::timeouts::Timeout;
use super::wire::{Attempt, Failure};
use klamm_base::ids::Offset;
use klamm_protocol::links::{Action, AlterLinksRequest, PartitionProgress};

/// The advice for a partition whose source ends with a gap.
const GAP_ADVICE: &str = "write one more record to this partition at the source";

pub struct Pair {
    /// The cluster that stores new records first.
    pub home: Site,
    /// The cluster of the mirrors, or the former source.
    other: Site,
    pub ended: Vec<LinkHistory>,
    plan: Plan,
    time_limit: Timeout,
    visited: Side,
    /// Runs while `other` has mirrors.
    watcher: Option<Clients>,
    forwarder: Option<Clients>,
    caught_up: Time,
    promoting_since: Option<Time>,
    forced: BTreeSet<Topic>,
    /// The last offset that the moving group has committed.
    moved: Offset,
    /// The first offset of the trimmed mirror, once it has records.
    first_start: Offset,
}

impl Pair {
    pub fn new(source: Site, target: Site) -> Self {
        Self {
            plan: source.cluster.plan.clone(),
            time_limit: source.cluster.time_limit.clone(),
            home: source,
            other: target,
            ended: Vec::new(),
            visited: Side::Source,
            watcher: None,
            forwarder: None,
            caught_up: Time::ZERO,
            promoting_since: None,
            forced: BTreeSet::new(),
            moved: 0,
            first_start: 0,
        }
    }

    pub async fn create(&mut self) -> Result<(), String> {
        tokio::try_join!(self.home.create(), self.other.cluster.start_all())?;
        let request = AlterLinksRequest {
            forwards_writes: Some(self.plan.has(Workload::ForwardedWrites)),
            ..self.prepare_creation()
        };
        self.alter("the link is created", &request).await?;
        self.await_mirrors().await?;
        let client = self.link_client();
        self.forwarder = Some(Clients::forward(
            &self.plan,
            &client.wire.view,
            &client.recorder,
        ));
        self.catch_up().await?;
        self.first_start = self.start_of_input().await?;
        Ok(())
    }

    /// Of the mirror. 0 unless the application deletes its input.
    async fn start_of_input(&mut self) -> Result<Offset, String> {
        if application::group_of(&self.plan) != application::DELETER {
            return Ok(0);
        }
        let list = async |it: &mut Client| {
            it.list_offset(
                Partition(Topic::Trimmed, 0),
                Isolation::Uncommitted,
                EARLIEST,
            )
            .await
        };
        ask(&mut self.other, "the mirror answers", list).await
    }

    pub async fn take(&mut self, step: Step) -> Result<(), String> {
        let Step::Link(step) = step else {
            return match self.home.cluster.network.side == self.visited {
                true => self.home.take(step).await,
                false => self.other.take(step).await,
            };
        };
        match step {
            LinkStep::Visit(side) => self.visited = side,
            LinkStep::CutLink => self.set_access(LinkAccess::Nothing),
            LinkStep::HoldFetches => self.set_access(LinkAccess::NoFetches),
            LinkStep::MendLink => self.set_access(LinkAccess::All),
            LinkStep::SilenceLink => self.home.cluster.network.silence(Scope::Link),
            LinkStep::CatchUp => self.catch_up().await?,
            LinkStep::MoveGroup => self.move_group().await?,
            LinkStep::RecreateTopic => self.recreate_topic().await?,
            LinkStep::BeginPromotion => self.begin_promotion().await?,
            LinkStep::Promote => self.promote().await?,
            LinkStep::ForcePromotion => self.force_promotion().await?,
            LinkStep::Adopt => self.adopt().await?,
        }
        Ok(())
    }

    /// Stops all clients, and reads every replica that no promotion has read.
    pub async fn inspect(&mut self) -> Result<(), String> {
        self.forwarder = None;
        self.set_access(LinkAccess::All);
        self.home.inspect(Topics::Ordinary).await?;
        if self.watcher.is_none() {
            return Ok(());
        }
        let since = self.home.now();
        self.catch_up().await?;
        let link = self.transfer_leadership(Ending::Mirroring, since);
        let stopped: Vec<Partition> = link.source.stops.keys().copied().collect();
        self.home
            .inspect(Topics::Mirrors { stopped: &stopped })
            .await
    }

    pub async fn status(&self) -> String {
        let mirrors = if self.watcher.is_some() {
            &self.other
        } else {
            &self.home
        };
        let options = mirrors.cluster.options();
        klamm(format!("klamm link status {} {options}", links::LINK)).await
    }

    fn set_access(&self, access: LinkAccess) {
        self.home.cluster.network.set_link_access(access);
    }

    /// A client of the mirrors, which adds their stops to the history of the source.
    fn link_client(&self) -> Client {
        let view = &self.other.cluster.operator.wire.view;
        Client::new(view, &self.home.cluster.operator.recorder, self.plan.seed)
    }

    fn prepare_creation(&self) -> AlterLinksRequest {
        AlterLinksRequest {
            servers: Some(self.home.cluster.advertised()),
            topics: Some(vec![".*".into()]),
            ..links::request(Action::Create)
        }
    }

    async fn alter(&self, expected: &str, request: &AlterLinksRequest) -> Result<(), String> {
        let client = self.link_client();
        let alter = async || links::alter(&client, request).await;
        self.time_limit.until(expected, alter).await
    }

    /// Waits until a new link has created its topics, and completes their settings.
    async fn await_mirrors(&mut self) -> Result<(), String> {
        let mut client = self.link_client();
        let Cluster { plan, operator, .. } = &mut self.other.cluster;
        let prepare = async || {
            links::describe(&mut client, plan).await?;
            // This creates the topic of the offsets while all nodes run.
            let offset = operator.committed_offset(MOVING_GROUP).await;
            operator.refreshing(offset).await?;
            admin::set_flush(operator, plan).await
        };
        self.time_limit.until("the mirrors exist", prepare).await?;
        self.watcher = Some(Clients::watch_link(
            plan,
            &client.wire.view,
            &client.recorder,
        ));
        self.other.heal().await
    }

    /// Takes an offset at the source that no fetch of the link returns.
    async fn leave_gap(&mut self) -> Result<(), String> {
        if !self.plan.has_gaps() {
            return Ok(());
        }
        let write = async |it: &mut Client| records::write_key(it, REMOVED_TOMBSTONE).await;
        ask(&mut self.home, "the source takes a tombstone", write).await
    }

    async fn catch_up(&mut self) -> Result<(), String> {
        if self.home.clients.is_some() {
            self.leave_gap().await?;
        }
        let (since, mut client) = (self.home.now(), self.link_client());
        let mut ends = BTreeMap::new();
        for partition in self.plan.topics().into_iter().flat_map(Topic::partitions) {
            let list = async |source: &mut Client| {
                source
                    .list_offset(partition, Isolation::Uncommitted, LATEST)
                    .await
            };
            ends.insert(
                partition,
                ask(&mut self.home, "the source answers", list).await?,
            );
        }
        let is_recreated = client.recorder.history().recreated.is_some();
        let check = async || {
            for (topic, mirror) in links::describe(&mut client, &self.plan).await? {
                let must_stop = is_recreated && topic == Topic::Recreated;
                for partition in topic.partitions() {
                    let progress = mirror
                        .partitions
                        .iter()
                        .find(|it| it.partition == partition.1);
                    let is_complete =
                        |it: &PartitionProgress| it.is_compared && it.end >= ends[&partition];
                    if !progress.is_some_and(|it| it.is_stopped || (!must_stop && is_complete(it)))
                    {
                        let end = ends[&partition];
                        let what = format!("{partition} has {progress:?}, and the source {end}");
                        return Err(Failure::Other(what));
                    }
                }
            }
            let forwarded = Partition(Topic::Forwarded, 0);
            match client.recorder.history().stops.contains_key(&forwarded) {
                true => Ok(()),
                false => self.check_forwarder(since).map_err(Failure::Other),
            }
        };
        self.time_limit.until("the mirrors catch up", check).await?;
        self.caught_up = since;
        Ok(())
    }

    fn check_forwarder(&self, since: Time) -> Result<(), String> {
        (self.forwarder.iter()).try_for_each(|it| it.check_served_since(since, |_| true))
    }

    async fn move_group(&mut self) -> Result<(), String> {
        let (last, next) = (self.moved + 1, self.moved + 2);
        self.moved = next;
        let at_source = async |it: &mut Client| commit(it, MOVING_GROUP, last).await;
        ask(&mut self.home, "the group commits at the source", at_source).await?;
        let mover = async |it: &mut Client| {
            links::check_can_move(it, MOVING_GROUP).await?;
            it.committed_offset(MOVING_GROUP).await
        };
        let copied = ask(&mut self.other, "the group can move", mover).await?;
        if copied != last {
            return Err(format!(
                "the group has moved to offset {copied} instead of {last}"
            ));
        }
        let update = (self.other.cluster.operator).begin_update(Register::MovedOffset, next, None);
        let at_target = async |it: &mut Client| commit(it, MOVING_GROUP, next).await;
        ask(&mut self.other, "the moved group commits", at_target).await?;
        self.other.cluster.operator.end_update(update);
        Ok(())
    }

    async fn recreate_topic(&mut self) -> Result<(), String> {
        delete_topic(&mut self.home, Topic::Recreated).await?;
        self.home.cluster.operator.recorder.history().recreated = Some(self.home.now());
        let plan = self.home.cluster.plan.clone();
        let create = async |it: &mut Client| admin::create_topics(it, &plan).await;
        ask(&mut self.home, "the topic is created again", create).await?;
        self.home.heal().await
    }

    async fn begin_promotion(&mut self) -> Result<(), String> {
        self.home.clients = None;
        // Also the second time, because a source that has lost records may have an open one again.
        end_transactions(
            &self.plan,
            &mut self.home.cluster.operator,
            &self.time_limit,
        )
        .await?;
        if self.promoting_since.is_none() {
            self.leave_gap().await?;
            self.promoting_since = Some(self.home.now());
            let request = links::request(Action::BeginPromotion);
            self.alter("the promotion begins", &request).await?;
        }
        Ok(())
    }

    async fn promote(&mut self) -> Result<(), String> {
        self.begin_promotion().await?;
        self.set_access(LinkAccess::All);
        let mut client = self.link_client();
        let complete = async || {
            let mut mirrors = links::describe(&mut client, &self.plan).await?;
            mirrors.retain(|(_, mirror)| !mirror.is_promoted());
            for (topic, _) in mirrors.iter().filter(|(_, mirror)| mirror.stopped() > 0) {
                self.forced.insert(*topic);
                let request = AlterLinksRequest {
                    topics: Some(vec![topic.name().into()]),
                    ..links::request(Action::ForcePromotion)
                };
                links::alter(&client, &request).await?;
            }
            let partitions = mirrors.iter().flat_map(|(_, mirror)| &mirror.partitions);
            let mut problems = partitions.filter_map(|it| it.problem.as_ref());
            if problems.any(|it| it.contains(GAP_ADVICE)) {
                tracing::info!("following the advice for a gap");
                records::write_key(&mut self.home.cluster.operator, AFTER_GAP).await?;
            }
            match mirrors.is_empty() {
                true => Ok(()),
                false => Err(Failure::Other(format!("{mirrors:?}"))),
            }
        };
        self.time_limit
            .until("the promotion ends", complete)
            .await?;
        self.home.inspect(Topics::Ordinary).await?;
        self.transfer_leadership(
            Ending::Promoted,
            self.promoting_since.expect("it has begun"),
        );
        self.start_clients().await
    }

    /// The target cannot tell a lasting cut from a loss, and the judge still gets to read the source.
    async fn force_promotion(&mut self) -> Result<(), String> {
        self.set_access(LinkAccess::Nothing);
        self.home.clients = None;
        let (since, request) = (self.home.now(), links::request(Action::ForcePromotion));
        self.forced = self.plan.topics().into_iter().collect();
        self.alter("the promotion is forced", &request).await?;
        self.home.inspect(Topics::Ordinary).await?;
        (self.home.cluster.machines.iter_mut()).for_each(|machine| machine.kill());
        self.set_access(LinkAccess::All);
        let transactional = transactions::VERSIONS.map(|version| {
            (
                Register::TransactionalOffset(version),
                transactions::id_of(version),
            )
        });
        let mut offsets = Vec::new();
        for (register, group) in [(Register::ProcessedOffset, application::group_of(&self.plan))]
            .into_iter()
            .chain(transactional)
        {
            let read = async |it: &mut Client| it.committed_offset(group).await;
            offsets.push((
                register,
                ask(&mut self.other, "offsets are read", read).await?,
            ));
        }
        let deleted = self.first_start..self.start_of_input().await?;
        let link = self.transfer_leadership(Ending::SourceLost, since);
        link.offsets = offsets;
        link.deleted = deleted;
        self.start_clients().await
    }

    /// Ends the history of the source. The cluster of the mirrors becomes `home`.
    fn transfer_leadership(&mut self, ending: Ending, since: Time) -> &mut LinkHistory {
        self.watcher = None;
        let [home, other] =
            [&mut self.home, &mut self.other].map(|it| &mut it.cluster.operator.recorder);
        let (source, target) = (take(&mut *home.history()), take(&mut *other.history()));
        *home.history() = History {
            writes: source.writes.clone(),
            transactions: source.transactions.clone(),
            ..target
        };
        other.history().events = source.events.clone();
        swap(home, other);
        swap(&mut self.home, &mut self.other);
        self.ended.push(LinkHistory {
            source_plan: self.other.cluster.plan.clone(),
            source,
            ending,
            span: Span {
                from: since,
                until: Some(self.home.now()),
            },
            caught_up: self.caught_up,
            forced: take(&mut self.forced),
            offsets: Vec::new(),
            deleted: 0..0,
            not_adopted: BTreeMap::new(),
        });
        self.ended.last_mut().expect("added above")
    }

    async fn start_clients(&mut self) -> Result<(), String> {
        let since = self.home.now();
        self.home.start_clients().await?;
        let served = async || self.check_forwarder(since);
        self.time_limit
            .until("the producer that has moved is served", served)
            .await
    }

    async fn adopt(&mut self) -> Result<(), String> {
        let request = links::request(Action::Delete);
        let delete = async |it: &mut Client| links::alter(it, &request).await;
        ask(&mut self.home, "the first link is deleted", delete).await?;
        self.other.heal().await?;
        ask(&mut self.other, "the consumers stop", remove_members).await?;
        let (client, request) = (self.link_client(), self.prepare_creation());
        let request = AlterLinksRequest {
            adopts: true,
            recopies: true,
            ..request
        };
        let promoted = self.ended.last_mut().ok_or("nothing was promoted")?;
        let adopt = async || {
            let response = links::send(&client, &request).await?;
            // A node of the source refuses until it has learnt that the first link is deleted.
            links::check_altered(&request, &response)?;
            for topic in self.plan.topics() {
                let mut notes = response.notes.iter().filter(|it| it.group.is_none());
                if let Some(note) = notes.find(|it| it.topic.as_deref() == Some(topic.name())) {
                    tracing::info!("not adopted: {}", note.text);
                    promoted.not_adopted.insert(topic, note.text.clone());
                }
            }
            Ok::<_, Failure>(())
        };
        self.time_limit
            .until("the topics are adopted", adopt)
            .await?;
        self.await_mirrors().await?;
        self.catch_up().await
    }
}

/// Repeats a request of a cluster's operator until it succeeds.
async fn ask<T>(
    site: &mut Site,
    expected: &str,
    mut request: impl AsyncFnMut(&mut Client) -> Attempt<T>,
) -> Result<T, String> {
    let Cluster {
        operator,
        time_limit,
        ..
    } = &mut site.cluster;
    let attempt = async || {
        let result = request(operator).await;
        operator.refreshing(result).await
    };
    time_limit.until(expected, attempt).await
}

async fn delete_topic(site: &mut Site, topic: Topic) -> Result<(), String> {
    let nodes = site.cluster.nodes();
    let delete = async |it: &mut Client| admin::delete_topic(it, topic, &nodes).await;
    ask(site, "the topic is deleted", delete).await
}
