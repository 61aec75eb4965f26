//! The metadata log of the simulated cluster, its leader, and the controller.

use kafka_protocol::messages::CreateTopicsRequest;
use uuid::Uuid;

use super::{Cluster, Event, MS};
use crate::stepwise::broker::{CLUSTER_ID, TOPIC};
use crate::stepwise::controller::ActiveController;
use crate::stepwise::history::Violation;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{ELIGIBLE_LEADER_REPLICAS_VERSION, MetadataRecord, uuid64};
use klamm_controller::Decision;
use klamm_controller::testing::{Suspect, activation, assignment, topic};
use klamm_network::peer::Probe;

impl Cluster {
    /// Lets the active controller of a node decide, and proposes its records.
    pub(super) fn run_controller(&mut self, id: BrokerId) {
        let now = self.moment(id).mono;
        let (term, leader) = (self.log.term, self.log.leader);
        let node = &mut self.nodes[id as usize - 1];
        let (Some(active), Some(broker)) = (&mut node.active, &node.broker) else {
            return;
        };
        let still_leads = leader == Some(id) && active.term == term;
        let batch = active.start_round(&broker.image, now, still_leads);
        let answers = active.take_answers();
        if let Some(batch) = batch.filter(|_| still_leads) {
            self.propose(batch);
        }
        for (call, response) in answers {
            self.respond(call, response);
        }
    }

    pub(super) fn propose(&mut self, batch: klamm_base::metadata::RecordBatch) {
        self.note(|| format!("proposes {batch:?}"));
        self.log.proposals.push_back(batch);
        let (term, delay) = (self.log.term, 200 + self.random.below(3 * MS));
        self.after(delay, Event::Commit(term));
    }

    pub(super) fn commit(&mut self, term: u64) -> Result<(), Violation> {
        let Some(leader) = self.log.leader.filter(|_| self.log.term == term) else {
            return Ok(());
        };
        let paused_until = self.node(leader).paused_until;
        if self.now < paused_until {
            self.at(paused_until, Event::Commit(term));
            return Ok(());
        }
        if self.log.commit().is_none() {
            return Ok(());
        }
        self.committed_entries();
        self.deliver(leader)?;
        let now = self.moment(leader).mono;
        let (settings, seed) = (self.plan.settings.clone(), u128::from(self.random.number()));
        let node = &mut self.nodes[leader as usize - 1];
        let Some(broker) = &node.broker else {
            return Ok(());
        };
        let next = match &mut node.active {
            Some(active) => active.committed(),
            None if broker.image.controller_id() == leader => {
                let active = ActiveController::new(term, settings, seed, &broker.image, now);
                let suspects = active.controller.suspects(&broker.image);
                node.active = Some(active);
                self.became_active(leader, suspects);
                None
            }
            None => None,
        };
        if let Some(batch) = next {
            self.propose(batch);
        }
        self.with_broker(leader, |_, _, _| ())
    }

    /// A new active controller probes the other brokers. The first one also creates the topic.
    pub(super) fn became_active(&mut self, id: BrokerId, suspects: Vec<Suspect>) {
        self.note(|| format!("broker {id} is the active controller"));
        for suspect in suspects {
            let is_gone = self.node(suspect.id).broker.is_none();
            let found = if is_gone { Probe::Gone } else { Probe::Alive };
            let delay = self.random.below(20 * MS);
            self.after(delay, Event::Probed(id, suspect, found));
        }
        let has_elr = self.plan.has_elr;
        let level = self
            .log
            .image
            .feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION);
        if let Some(active) = &mut self.node(id).active
            && !has_elr
            && level > 0
        {
            active.decide(|_, _| {
                let off = MetadataRecord::FeatureLevel {
                    name: ELIGIBLE_LEADER_REPLICAS_VERSION.into(),
                    level: 0,
                };
                Decision::atomic(vec![off], ())
            });
        }
    }

    /// Creates the topic once all brokers are there.
    pub(super) fn create_topic(&mut self) {
        let image = &self.log.image;
        let unfenced = image.brokers().values().filter(|b| !b.fenced).count();
        if image.topic(TOPIC).is_some() || unfenced < self.plan.nodes {
            return;
        }
        let Some(leader) = self.log.leader else {
            return;
        };
        let plan = self.plan.clone();
        let Some(active) = &mut self.node(leader).active else {
            return;
        };
        active.decide(move |controller, draft| {
            if draft.topic(TOPIC).is_some() {
                return Decision::reply(());
            }
            let ids: Vec<BrokerId> = (1..=plan.nodes as BrokerId).collect();
            let assignments = (0..plan.partitions).map(|number| {
                let mut replicas = ids.clone();
                replicas.rotate_left(number as usize % ids.len());
                assignment(number, &replicas[..plan.replicas])
            });
            let min_isr = plan
                .topic
                .min_insync_replicas
                .value(plan.replicas)
                .to_string();
            let wanted = topic(TOPIC)
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_assignments(assignments.collect())
                .with_configs(vec![klamm_controller::testing::config(
                    "min.insync.replicas",
                    Some(&min_isr),
                )]);
            let request = CreateTopicsRequest::default().with_topics(vec![wanted]);
            let created = controller.create_topics(draft, &request);
            let created = created.expect("the topic can be created");
            assert_eq!(created.response.topics[0].error_code, 0, "{created:?}");
            Decision::atomic(created.records, ())
        });
    }

    /// Tells every broker about new entries, each at its own time.
    pub(super) fn committed_entries(&mut self) {
        self.history.metadata_changed(&self.log.image);
        let brokers: Vec<(BrokerId, Uuid)> = self
            .nodes
            .iter()
            .filter_map(|node| Some((node.id, node.broker.as_ref()?.incarnation)))
            .collect();
        for (id, incarnation) in brokers {
            let delay = match self.random.below(10) {
                0 => self.random.below(300 * MS),
                _ => self.random.below(5 * MS),
            };
            self.after(delay, Event::Deliver(id, incarnation));
        }
    }

    /// Gives a broker all entries that it does not have. After a start, it first has only those on
    /// its disk.
    pub(super) fn deliver(&mut self, id: BrokerId) -> Result<(), Violation> {
        let node = &mut self.nodes[id as usize - 1];
        let from = node.delivered;
        let to = match node.stored {
            stored if from < stored => stored,
            _ => self.log.entries.len(),
        };
        node.delivered = to;
        if to < self.log.entries.len() {
            let incarnation = node.broker.as_ref().map(|b| b.incarnation);
            self.after(MS, Event::Deliver(id, incarnation.unwrap_or_default()));
        }
        for offset in from..to {
            let batch = self.log.entries[offset].clone();
            self.with_broker(id, |broker, now, _| {
                broker.apply_metadata(offset as i64, &batch, now);
            })?;
        }
        Ok(())
    }

    pub(super) fn elect(&mut self) -> Result<(), Violation> {
        let now = self.now;
        let alive: Vec<BrokerId> = self
            .nodes
            .iter()
            .filter(|node| node.broker.is_some() && node.paused_until <= now)
            .map(|node| node.id)
            .collect();
        if alive.len() * 2 <= self.plan.nodes {
            self.after(100 * MS, Event::Elect);
            return Ok(());
        }
        let leader = self.random.pick(&alive);
        let survivors = self.random.below(1 + self.log.proposals.len() as u64);
        self.log.elect(Some(leader), survivors as usize);
        self.committed_entries();
        let term = self.log.term;
        self.note(|| format!("broker {leader} leads the quorum in term {term}"));
        for id in 1..=self.plan.nodes as BrokerId {
            let delay = match id == leader {
                true => 0,
                false => self.random.below(50 * MS),
            };
            self.after(delay, Event::Learn(id, term, Some(leader)));
        }
        Ok(())
    }

    pub(super) fn learn(
        &mut self,
        id: BrokerId,
        term: u64,
        leader: Option<BrokerId>,
    ) -> Result<(), Violation> {
        let is_newest = term == self.log.term;
        let node = self.node(id);
        if node
            .active
            .as_ref()
            .is_some_and(|active| active.term < term)
            && let Some(active) = node.active.take()
        {
            for (call, response) in active.depose() {
                self.respond(call, response);
            }
        }
        if let Some(broker) = &mut self.node(id).broker
            && broker.term <= term
        {
            (broker.controller, broker.term) = (leader, term);
        }
        if leader == Some(id) && is_newest && self.node(id).broker.is_some() {
            self.node(id).stored = 0;
            self.deliver(id)?;
            let wall = self.moment(id).wall_ms;
            let cluster_id = uuid64::parse(CLUSTER_ID).expect("the cluster id is valid");
            let claim = activation(&self.log.image, id, cluster_id, wall);
            self.propose(claim);
        }
        Ok(())
    }
}
