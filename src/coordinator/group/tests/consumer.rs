//! Consumer groups (KIP-848) with members that behave like real clients: they revoke partitions in
//! their own time, lose responses, and join again when they are fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use proptest::prelude::*;
use proptest::sample::select;
use uuid::Uuid;

use super::config_with;
use super::text;
use super::world::World;
use crate::group::client::Client;
use crate::group::config::GroupConfig;
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::classic_data::{read_assignment, write_assignment};
use crate::group::consumer::heartbeat::Heartbeat;
use crate::group::consumer::subscriptions::Visible;
use crate::group::pace::SMALL_GROUP;
use crate::group::record::Record;
use crate::group::record::consumer::{ConsumerRecord, Fact, ResolvedRegex};
use crate::group::record::member::LEAVE;
use crate::group::record::member::{AWAY, Partition, by_topic};
use crate::group::request::GroupRequest;
use crate::group::shard::group::Group;
use klamm_base::ErrorCode;
use klamm_base::config::def::group::MigrationPolicy;
use klamm_base::config::{ConsumerGroupConfig, Overrides, Settings};

/// A client with the partitions that it works on.
#[derive(Clone, Debug, Default)]
struct Consumer {
    id: StrBytes,
    epoch: i32,
    owned: BTreeSet<Partition>,
    /// The last assignment it received.
    assigned: Option<BTreeSet<Partition>>,
    /// What it reported in its last heartbeat. `None` after a lost response: then it sends
    /// everything again.
    reported: Option<BTreeSet<Partition>>,
    topics: Vec<&'static str>,
    regex: Option<&'static str>,
    assignor: Option<&'static str>,
}

/// A group of clients. Names in capital letters are static members.
struct Fleet {
    world: World,
    consumers: BTreeMap<&'static str, Consumer>,
    next_id: u128,
}

impl Fleet {
    fn new(config: GroupConfig, topics: &[(&'static str, i32)]) -> Self {
        let mut fleet = Self {
            world: World::new(config),
            consumers: BTreeMap::new(),
            next_id: 0,
        };
        for (name, partitions) in topics {
            fleet.world.grow(name, *partitions);
        }
        fleet
    }

    fn join(&mut self, name: &'static str, topics: &[&'static str]) {
        self.next_id += 1;
        let consumer = Consumer {
            id: StrBytes::from_string(format!("{name}-{}", self.next_id)),
            topics: topics.to_vec(),
            ..Consumer::default()
        };
        self.consumers.insert(name, consumer);
        self.beat(name, true);
    }

    fn ask(&mut self, name: &'static str, request: ConsumerGroupHeartbeatRequest) {
        let heartbeat = Heartbeat {
            request,
            client: Client {
                id: text(name),
                host: text("/127.0.0.1"),
            },
            member_uuid: Uuid::from_u128(0),
            metadata: self.world.metadata.clone(),
            visible: Visible::all(),
            classic: None,
            config: ConsumerGroupConfig::resolve(&Settings::default(), &Overrides::new()),
        };
        self.world
            .ask(name, GroupRequest::ConsumerHeartbeat(Box::new(heartbeat)));
    }

    /// Sends a heartbeat. Returns the error code; 0 also if the response is lost.
    fn beat(&mut self, name: &'static str, is_answered: bool) -> i16 {
        let Some(consumer) = self.consumers.get(name).cloned() else {
            return 0;
        };
        let is_full = consumer.epoch == 0 || consumer.reported.is_none();
        let is_news = is_full || consumer.reported.as_ref() != Some(&consumer.owned);
        let owned = by_topic(&consumer.owned)
            .into_iter()
            .map(|(topic, partitions)| {
                TopicPartitions::default()
                    .with_topic_id(topic)
                    .with_partitions(partitions)
            });
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(consumer.id.clone())
            .with_member_epoch(consumer.epoch)
            .with_instance_id(instance(name))
            .with_rebalance_timeout_ms(if is_full { 60_000 } else { -1 })
            .with_server_assignor(consumer.assignor.map(text))
            .with_subscribed_topic_names(is_full.then(|| {
                consumer
                    .topics
                    .iter()
                    .map(|topic| text(topic).into())
                    .collect()
            }))
            .with_subscribed_topic_regex(consumer.regex.map(text))
            .with_topic_partitions(is_news.then(|| owned.collect()));
        self.ask(name, request);
        let response: ConsumerGroupHeartbeatResponse = self.world.last_response();
        let consumer = self.consumers.get_mut(name).expect("it exists");
        if !is_answered {
            consumer.reported = None;
            return 0;
        }
        consumer.reported = Some(consumer.owned.clone());
        match response.error_code {
            0 => {
                consumer.epoch = response.member_epoch;
                if let Some(assignment) = response.assignment {
                    let topics = assignment.topic_partitions.into_iter();
                    let partitions = topics.flat_map(|topic| {
                        topic
                            .partitions
                            .into_iter()
                            .map(move |partition| (topic.topic_id, partition))
                    });
                    consumer.assigned = Some(partitions.collect());
                }
            }
            _ => {
                consumer.owned.clear();
                consumer.assigned = None;
                consumer.epoch = 0;
            }
        }
        response.error_code
    }

    /// The client applies its assignment. It takes new partitions only after it has told the
    /// coordinator that it has revoked the others.
    fn reconcile(&mut self, name: &'static str) {
        let Some(consumer) = self.consumers.get_mut(name) else {
            return;
        };
        let Some(assigned) = &consumer.assigned else {
            return;
        };
        match consumer.owned.is_subset(assigned) {
            true => consumer.owned.clone_from(assigned),
            false => consumer
                .owned
                .retain(|partition| assigned.contains(partition)),
        }
    }

    fn leave(&mut self, name: &'static str, epoch: i32) {
        if let Some(consumer) = self.consumers.remove(name) {
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(text("g").into())
                .with_member_id(consumer.id)
                .with_instance_id(instance(name))
                .with_member_epoch(epoch);
            self.ask(name, request);
        }
    }

    /// All clients work until nothing changes any more.
    fn settle(&mut self) {
        for _ in 0..20 {
            for name in self.names() {
                self.beat(name, true);
                self.reconcile(name);
            }
        }
    }

    fn names(&self) -> Vec<&'static str> {
        self.consumers.keys().copied().collect()
    }

    fn group(&self) -> Option<&ConsumerGroup> {
        match self.world.shard.group(&text("g"))? {
            Group::Consumer(group) => Some(group),
            _ => None,
        }
    }

    /// `a: t0 t1, b: t2`
    fn owned(&self) -> String {
        let name = |(topic, partition): &Partition| {
            let topic = self.world.metadata.topic_by_id(*topic);
            format!(" {}{partition}", topic.map_or("?", |topic| &*topic.name))
        };
        let consumers = self.consumers.iter().map(|(who, consumer)| {
            format!(
                "{who}:{}",
                consumer.owned.iter().map(name).collect::<String>()
            )
        });
        consumers.collect::<Vec<_>>().join(", ")
    }

    /// No partition is worked on by two members of the group.
    fn assert_exclusive(&self) {
        let mut owners = BTreeMap::new();
        for (name, consumer) in &self.consumers {
            // The group has removed this client, which will notice it soon.
            if self
                .group()
                .and_then(|group| group.member(&consumer.id))
                .is_none()
            {
                continue;
            }
            for partition in &consumer.owned {
                let other = owners.insert(*partition, name);
                assert_eq!(
                    other,
                    None,
                    "{partition:?} has two consumers: {}",
                    self.owned()
                );
            }
        }
    }
}

fn instance(name: &str) -> Option<StrBytes> {
    name.chars().all(char::is_uppercase).then(|| text(name))
}

#[test]
fn members_share_partitions_and_take_over_those_of_leavers() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 4)]);
    fleet.join("a", &["t"]);
    fleet.settle();
    assert_eq!(fleet.owned(), "a: t0 t1 t2 t3");
    fleet.join("b", &["t"]);
    fleet.reconcile("b");
    assert_eq!(
        fleet.owned(),
        "a: t0 t1 t2 t3, b:",
        "b waits until a has revoked"
    );
    fleet.settle();
    assert_eq!(fleet.owned(), "a: t0 t1, b: t2 t3");
    fleet.leave("a", LEAVE);
    fleet.settle();
    assert_eq!(fleet.owned(), "b: t0 t1 t2 t3");
    fleet.world.assert_durable();
    fleet.world.restart();
    assert_eq!(
        fleet.beat("b", true),
        0,
        "a new coordinator knows the member"
    );
    assert_eq!(fleet.world.state(), "consumer Stable 3");
}

#[test]
fn a_rebalance_takes_no_partition_that_its_member_keeps() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 12)]);
    let owned = |fleet: &Fleet| -> BTreeSet<(&str, Partition)> {
        let consumers = fleet.consumers.iter();
        consumers
            .flat_map(|(name, it)| it.owned.iter().map(|partition| (*name, *partition)))
            .collect()
    };
    for name in ["a", "b", "c"] {
        fleet.join(name, &["t"]);
    }
    fleet.settle();
    // A fourth member takes its three partitions, and then the first one leaves its three.
    let changes: [fn(&mut Fleet); 2] = [|it| it.join("d", &["t"]), |it| it.leave("a", LEAVE)];
    for change in changes {
        let mut always = owned(&fleet);
        change(&mut fleet);
        for name in fleet.names().repeat(5) {
            assert_eq!(fleet.beat(name, true), 0);
            fleet.reconcile(name);
            always = &always & &owned(&fleet);
        }
        assert_eq!((always.len(), owned(&fleet).len()), (9, 12));
    }
}

#[test]
fn silent_members_lose_their_partitions() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 2)]);
    fleet.join("a", &["t"]);
    fleet.join("b", &["t"]);
    fleet.settle();
    for _ in 0..10 {
        fleet.world.wait(Duration::from_secs(5));
        fleet.beat("b", true);
        fleet.reconcile("b");
    }
    assert_eq!(fleet.group().unwrap().members().len(), 1);
    assert_eq!(fleet.beat("a", true), ErrorCode::UnknownMemberId.code());
    assert_eq!(fleet.owned(), "a:, b: t0 t1");
}

#[test]
fn members_that_do_not_revoke_in_time_are_removed() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 2)]);
    fleet.join("a", &["t"]);
    fleet.settle();
    fleet.join("b", &["t"]);
    // a sends heartbeats, but never revokes.
    for _ in 0..12 {
        fleet.beat("a", true);
        fleet.beat("b", true);
        fleet.reconcile("b");
        fleet.world.wait(Duration::from_secs(5));
    }
    fleet.beat("b", true);
    fleet.reconcile("b");
    assert_eq!(fleet.beat("a", true), ErrorCode::UnknownMemberId.code());
    assert_eq!(fleet.owned(), "a:, b: t0 t1");
}

#[test]
fn static_members_keep_their_partitions_while_they_restart() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 4)]);
    fleet.join("A", &["t"]);
    fleet.join("b", &["t"]);
    fleet.settle();
    let before = fleet.owned();
    fleet.leave("A", AWAY);
    fleet.beat("b", true);
    fleet.reconcile("b");
    fleet.join("A", &["t"]);
    fleet.settle();
    assert_eq!(fleet.owned(), before);
    let epoch = fleet.group().unwrap().epoch();
    assert_eq!(epoch, 2, "the restart was not a rebalance");
}

#[test]
fn groups_follow_their_topics() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("orders", 1), ("other", 1)]);
    fleet.join("a", &[]);
    fleet.consumers.get_mut("a").unwrap().regex = Some("ord.*");
    fleet.settle();
    assert_eq!(fleet.owned(), "a: orders0");
    fleet.world.grow("orders", 1);
    fleet.settle();
    assert_eq!(fleet.owned(), "a: orders0 orders1");
    fleet.world.grow("ordinary", 1);
    fleet.world.wait(Duration::from_secs(11));
    fleet.settle();
    assert_eq!(fleet.owned(), "a: orders0 orders1 ordinary0");
    fleet.world.delete_topic("orders");
    fleet.settle();
    assert_eq!(fleet.owned(), "a: ordinary0");
}

#[test]
fn stored_pattern_beyond_the_limits_keeps_its_topics() {
    const STORED: &str = "orders|(a{1000}){1000}";
    let mut fleet = Fleet::new(GroupConfig::default(), &[("orders", 1)]);
    fleet.join("a", &[]);
    fleet.consumers.get_mut("a").unwrap().regex = Some(STORED);
    assert_eq!(
        fleet.beat("a", true),
        ErrorCode::InvalidRegularExpression.code()
    );
    let resolved = ResolvedRegex {
        topics: [text("orders")].into(),
        version: -1,
        timestamp: 0,
    };
    let record = ConsumerRecord {
        group: text("g"),
        fact: Fact::Regex(text(STORED), Some(resolved)),
    };
    fleet
        .world
        .append(None, vec![Record::Consumer(record.into())]);
    fleet.world.restart();
    fleet.settle();
    assert_eq!(fleet.owned(), "a: orders0");
}

#[test]
fn wrong_heartbeats_have_kafkas_errors() {
    let mut fleet = Fleet::new(
        config_with(|it| it.group_consumer_max_size = 1),
        &[("t", 1)],
    );
    fleet.join("a", &["t"]);
    fleet.settle();
    fleet.join("b", &["t"]);
    assert_eq!(
        fleet.world.answers.last().unwrap(),
        "b: GroupMaxSizeReached"
    );
    fleet.consumers.get_mut("a").unwrap().epoch = 7;
    assert_eq!(fleet.beat("a", true), ErrorCode::FencedMemberEpoch.code());
    fleet.consumers.get_mut("a").unwrap().regex = Some("(");
    assert_eq!(
        fleet.beat("a", true),
        ErrorCode::InvalidRegularExpression.code()
    );
    fleet.world.tell("join c v9 type connect");
    assert_eq!(
        fleet.world.answers.last().unwrap(),
        "c: InconsistentGroupProtocol"
    );
    fleet.world.tell("heartbeat c");
    assert_eq!(fleet.world.answers.last().unwrap(), "c: UnknownMemberId");
}

#[test]
fn empty_groups_change_their_protocol_and_keep_their_offsets() {
    let config = config_with(|it| it.group_consumer_migration_policy = MigrationPolicy::Downgrade);
    let mut fleet = Fleet::new(config, &[("t", 1)]);
    fleet.world.tell("join c v3");
    fleet.world.wait(Duration::from_secs(3));
    fleet.join("a", &["t"]);
    assert_eq!(
        fleet.world.answers.last().unwrap(),
        "a: GroupIdNotFound",
        "c is still there"
    );
    fleet.world.tell("sync c c=1");
    fleet.world.tell("commit c t0=5");
    fleet.world.tell("leave c");
    fleet.settle();
    assert_eq!(fleet.world.state(), "consumer Stable 1");
    fleet.world.tell("fetch t0");
    assert_eq!(fleet.world.answers.last().unwrap(), "fetch: t0=5");
    fleet.leave("a", LEAVE);
    // With its old member id, which is rejected.
    fleet.world.tell("join c v3");
    assert!(fleet.group().is_some());
    fleet.world.assert_durable();
    fleet.world.tell("join c v3 anew");
    fleet.world.wait(Duration::from_secs(3));
    assert_eq!(fleet.world.state(), "CompletingRebalance 1 leader c of c");
    fleet.world.tell("fetch t0");
    assert_eq!(fleet.world.answers.last().unwrap(), "fetch: t0=5");
    fleet.world.assert_durable();
}

#[test]
fn groups_change_their_protocol_while_members_work() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 2)]);
    let ask = |fleet: &mut Fleet, line: &str| {
        fleet.world.tell(line);
        fleet.world.assert_durable();
        fleet.world.answers.pop().unwrap()
    };
    fleet.world.tell("join c v3");
    fleet.world.wait(Duration::from_secs(3));
    let id = fleet.world.metadata.topics().id_of("t").unwrap();
    let both = write_assignment([(id, vec![0, 1])], &fleet.world.metadata);
    let member = fleet.world.id("c");
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(both);
    let sync = SyncGroupRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(member)
        .with_generation_id(1)
        .with_assignments(vec![assignment]);
    fleet.world.ask("c", GroupRequest::Sync(sync));

    fleet.join("a", &["t"]);
    fleet.settle();
    assert_eq!(fleet.owned(), "a:", "c still has both partitions");
    fleet.world.restart();
    assert_eq!(ask(&mut fleet, "commit c t0=5"), "c: ok");
    assert_eq!(ask(&mut fleet, "heartbeat c"), "c: RebalanceInProgress");
    assert_eq!(ask(&mut fleet, "join c v3"), "c: joined 2 leader nobody");
    fleet.world.tell("sync c");
    let synced: SyncGroupResponse = fleet.world.last_response();
    assert_eq!(
        read_assignment(&synced.assignment, &fleet.world.metadata),
        Some([(id, 0)].into())
    );
    fleet.settle();
    assert_eq!(fleet.owned(), "a: t1");
    assert_eq!(ask(&mut fleet, "heartbeat c"), "c: ok");

    fleet.leave("a", LEAVE);
    assert_eq!(ask(&mut fleet, "heartbeat c"), "c: RebalanceInProgress");
    assert_eq!(ask(&mut fleet, "join c v3"), "c: joined 3 leader c of c");
    assert_eq!(ask(&mut fleet, "fetch t0"), "fetch: t0=5");
}

#[derive(Clone, Debug)]
enum Act {
    Join(&'static str, Vec<&'static str>, Option<&'static str>),
    Beat(&'static str, bool),
    Reconcile(&'static str),
    Leave(&'static str, bool),
    Crash(&'static str),
    Grow(&'static str),
    Delete(&'static str),
    Wait(u64),
    Restart,
}

fn act() -> impl Strategy<Value = Act> {
    let name = || select(vec!["a", "b", "c", "D", "E"]);
    let topics = prop::collection::vec(select(vec!["t", "u", "v"]), 0..4);
    let assignor = select(vec![None, None, Some("range"), Some("uniform")]);
    prop_oneof![
        4 => (name(), topics, assignor).prop_map(|(name, topics, assignor)| Act::Join(name, topics, assignor)),
        12 => (name(), prop::bool::weighted(0.8)).prop_map(|(name, answered)| Act::Beat(name, answered)),
        10 => name().prop_map(Act::Reconcile),
        1 => (name(), any::<bool>()).prop_map(|(name, returns)| Act::Leave(name, returns)),
        1 => name().prop_map(Act::Crash),
        1 => select(vec!["t", "u", "v"]).prop_map(Act::Grow),
        1 => select(vec!["t", "u", "v"]).prop_map(Act::Delete),
        3 => select(vec![1, 5, 20, 50]).prop_map(Act::Wait),
        1 => Just(Act::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Two members never have the same partition, the durable state matches the log, and clients
    /// that continue to work get all partitions in the end.
    #[test]
    fn partitions_have_one_consumer_whatever_happens(acts in prop::collection::vec(act(), 1..80)) {
        let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 3), ("u", 2)]);
        for act in acts {
            match act {
                Act::Join(name, topics, assignor) if !fleet.consumers.contains_key(name) => {
                    fleet.join(name, &topics);
                    fleet.consumers.get_mut(name).unwrap().assignor = assignor;
                }
                Act::Join(..) => {}
                Act::Beat(name, is_answered) => drop(fleet.beat(name, is_answered)),
                Act::Reconcile(name) => fleet.reconcile(name),
                Act::Leave(name, returns) => {
                    let is_static = instance(name).is_some();
                    fleet.leave(name, if returns && is_static { AWAY } else { LEAVE });
                }
                Act::Crash(name) => drop(fleet.consumers.remove(name)),
                Act::Grow(topic) => fleet.world.grow(topic, 1),
                Act::Delete(topic) => fleet.world.delete_topic(topic),
                Act::Wait(seconds) => fleet.world.wait(Duration::from_secs(seconds)),
                Act::Restart => fleet.world.restart(),
            }
            fleet.assert_exclusive();
            fleet.world.assert_durable();
        }
        // Sessions of crashed members end.
        for _ in 0..10 {
            fleet.world.wait(Duration::from_secs(10));
            fleet.settle();
        }
        fleet.assert_exclusive();
        let mut expected = BTreeSet::new();
        for consumer in fleet.consumers.values() {
            for name in &consumer.topics {
                if let Some(topic) = fleet.world.metadata.topic(name) {
                    expected.extend((0..topic.partitions.len() as i32).map(|n| (topic.id, n)));
                }
            }
        }
        let owned: BTreeSet<Partition> = fleet.consumers.values().flat_map(|it| it.owned.clone()).collect();
        prop_assert_eq!(owned, expected, "{}", fleet.owned());
        for name in fleet.names() {
            fleet.leave(name, LEAVE);
        }
        fleet.world.wait(Duration::from_secs(24 * 3600));
        prop_assert!(fleet.world.shard.group(&text("g")).is_none(), "the empty group stays");
        fleet.world.compact();
        prop_assert!(fleet.world.log.is_empty(), "nothing is left of it: {:?}", fleet.world.log);
    }
}

#[test]
fn rebalances_name_their_cause() {
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", 2)]);
    fleet.join("a", &["t"]);
    fleet.beat("a", true);
    fleet.world.grow("t", 4);
    fleet.beat("a", true);
    fleet.world.wait(Duration::from_secs(100));
    let events = fleet.world.events();
    let causes = [
        "joined.",
        "its configs have changed.",
        "was removed: its session expired.",
    ];
    assert_eq!(events.len(), 3, "{events:?}");
    for (event, cause) in events.iter().zip(causes) {
        assert!(event.ends_with(cause), "{events:?}");
    }
    assert!(events[2].contains("member a-1 (client id"), "{events:?}");
}

#[test]
fn large_group_is_assigned_at_most_once_a_second() {
    let count = SMALL_GROUP + 10;
    let mut fleet = Fleet::new(GroupConfig::default(), &[("t", count as i32)]);
    for n in 0..count {
        fleet.join(format!("m{n}").leak(), &["t"]);
    }
    let without_partition = |fleet: &mut Fleet| {
        fleet.settle();
        fleet.assert_exclusive();
        fleet.world.assert_durable();
        let consumers = fleet.consumers.values();
        assert!(consumers.clone().all(|it| it.epoch > 0));
        consumers.filter(|it| it.owned.is_empty()).count()
    };
    assert_eq!(without_partition(&mut fleet), 9);
    assert_eq!(fleet.world.state(), format!("consumer Assigning {count}"));
    // The next assignment also covers partitions that were added while it was postponed.
    fleet.world.grow("t", 1);
    assert_eq!(without_partition(&mut fleet), 9);
    fleet.world.wait(Duration::from_secs(1));
    assert_eq!(without_partition(&mut fleet), 0);
    let owned = fleet.consumers.values().map(|it| it.owned.len());
    assert_eq!(owned.sum::<usize>(), count + 1);
    assert_eq!(fleet.world.state(), format!("consumer Stable {count}"));
}
