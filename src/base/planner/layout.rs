//! The replicas while a plan is made, with the counts that the steps compare. Hosts, racks, topics
//! and partitions are indexes.

use std::collections::BTreeMap;

use smallvec::SmallVec;

use super::input::{Goal, Node, Partition};
use crate::ids::BrokerId;
use crate::metadata::Replicas;

type Hosts = SmallVec<usize, 4>;

#[derive(Default)]
pub struct Host {
    pub id: BrokerId,
    pub rack: usize,
    pub holds_partitions: bool,
    /// Whether the goal lets it get replicas and leads from any other host.
    is_receiver: bool,
    /// `None` if it gets no replica, not even an empty one.
    room: Option<u64>,
    /// The room in one of its log directories.
    largest_replica: u64,
    pub replicas: usize,
    pub leads: usize,
    pub bytes: u64,
}

pub struct Placed {
    pub topic: usize,
    /// The first one is the preferred leader.
    pub hosts: Hosts,
    pub original: Hosts,
    pub bytes: u64,
    pub is_movable: bool,
    pub least_replicas: usize,
}

/// What one host has of one topic.
#[derive(Clone, Copy, Default)]
pub struct Tally {
    host: usize,
    pub replicas: usize,
    pub leads: usize,
}

pub struct Layout {
    pub hosts: Vec<Host>,
    pub partitions: Vec<Placed>,
    /// For each topic, sorted by host. Most topics use few of the hosts.
    tallies: Vec<Vec<Tally>>,
    /// A receiver gets no more than these. Otherwise a new node would take half of each topic that an
    /// operator has put on few nodes.
    most_replicas: usize,
    most_leads: usize,
}

impl Layout {
    pub fn new(nodes: &[Node], partitions: &[Partition], goal: Goal<'_>) -> Self {
        let topics = partitions.iter().map(|p| p.topic + 1).max().unwrap_or(0);
        let mut layout = Self {
            hosts: hosts(nodes, goal),
            partitions: Vec::with_capacity(partitions.len()),
            tallies: vec![Vec::new(); topics],
            most_replicas: usize::MAX,
            most_leads: usize::MAX,
        };
        let mut by_id: BTreeMap<BrokerId, usize> = nodes.iter().map(|n| n.id).zip(0..).collect();
        for partition in partitions {
            let mut host = |&id: &BrokerId| {
                *by_id.entry(id).or_insert_with(|| {
                    // No longer registered, and so without a rack.
                    let rack = usize::MAX;
                    let gone = Host::default();
                    layout.hosts.push(Host { id, rack, ..gone });
                    layout.hosts.len() - 1
                })
            };
            let hosts: Hosts = partition.replicas.iter().map(&mut host).collect();
            layout.partitions.push(Placed {
                topic: partition.topic,
                is_movable: partition.is_movable && !hosts.is_empty(),
                original: hosts.clone(),
                hosts,
                bytes: partition.bytes,
                least_replicas: partition.least_replicas,
            });
            layout.count(layout.partitions.len() - 1, 1);
        }
        if matches!(goal, Goal::Share(_)) {
            let replicas: usize = layout.hosts.iter().map(|host| host.replicas).sum();
            layout.most_replicas = replicas.div_ceil(layout.holders());
            layout.most_leads = partitions.len().div_ceil(layout.holders());
        }
        layout
    }

    /// The number of hosts that hold partitions; at least 1.
    pub fn holders(&self) -> usize {
        let holders = self.hosts.iter().filter(|host| host.holds_partitions);
        holders.count().max(1)
    }

    pub fn tally(&self, topic: usize, host: usize) -> Tally {
        let tallies = &self.tallies[topic];
        let found = tallies.binary_search_by(|tally| tally.host.cmp(&host));
        found.map_or_else(|_| Tally::default(), |at| tallies[at])
    }

    /// Whether a host may get one more replica.
    pub fn is_open(&self, host: usize) -> bool {
        let host = &self.hosts[host];
        host.room.is_some() && host.replicas < self.most_replicas
    }

    /// Whether a host may get a replica of this partition, apart from racks.
    pub fn fits(&self, p: usize, to: usize) -> bool {
        let (partition, host) = (&self.partitions[p], &self.hosts[to]);
        let has_room = host
            .room
            .is_some_and(|room| partition.bytes <= room.min(host.largest_replica));
        partition.is_movable
            && !partition.hosts.contains(&to)
            && (has_room || (host.holds_partitions && partition.original.contains(&to)))
    }

    /// The replicas of a partition in a rack, without the one on host `except`.
    pub fn in_rack(&self, p: usize, rack: usize, except: Option<usize>) -> usize {
        let hosts = self.partitions[p].hosts.iter();
        hosts
            .filter(|host| self.hosts[**host].rack == rack && Some(**host) != except)
            .count()
    }

    /// Whether a replica may move without harm to the spread over racks.
    pub fn may_move(&self, p: usize, from: usize, to: usize) -> bool {
        let (old, new) = (self.hosts[from].rack, self.hosts[to].rack);
        (old == new || self.in_rack(p, new, None) < self.in_rack(p, old, None))
            && self.fits(p, to)
            && self.partitions[p].hosts.contains(&from)
    }

    /// How many more replicas of this partition's topic `from` has than `to`. With 1, a move leaves the
    /// topic as even as it is. With more, it improves it.
    pub fn topic_gap(&self, p: usize, from: usize, to: usize) -> usize {
        let replicas = |host| self.tally(self.partitions[p].topic, host).replicas;
        replicas(from).saturating_sub(replicas(to))
    }

    /// How much a move helps a new node to get its share of the leads, and no more. Always 0 for other
    /// goals, which can pass on any lead afterwards.
    pub fn gain_for_leads(&self, p: usize, from: usize, to: usize) -> usize {
        let leader = self.partitions[p].hosts[0];
        if self.hosts[to].leads < self.most_leads {
            self.hosts[leader].leads.saturating_sub(self.most_leads)
        } else {
            usize::from(leader != from)
        }
    }

    /// Whether the goal allows another replica of a partition to become its preferred leader.
    pub fn may_lead(&self, p: usize, to: usize) -> bool {
        let (partition, host) = (&self.partitions[p], &self.hosts[to]);
        partition.is_movable
            && host.holds_partitions
            && (self.hosts[partition.hosts[0]].is_receiver
                || (host.is_receiver && host.leads < self.most_leads))
    }

    /// Gives host `to` the place of `from` in the list, or a new place at the end.
    pub fn put(&mut self, p: usize, from: Option<usize>, to: usize) {
        debug_assert!(self.fits(p, to));
        let partition = &self.partitions[p];
        let is_copy = |host: &usize| !partition.original.contains(host);
        if let Some(room) = self.hosts[to].room.as_mut().filter(|_| is_copy(&to)) {
            *room -= partition.bytes;
        }
        if let Some(room) = from
            .filter(is_copy)
            .and_then(|it| self.hosts[it].room.as_mut())
        {
            *room += partition.bytes;
        }
        self.change(p, |hosts| {
            match hosts.iter_mut().find(|host| Some(**host) == from) {
                Some(place) => *place = to,
                None => hosts.push(to),
            }
        });
    }

    /// Drops the replica on a host.
    pub fn remove(&mut self, p: usize, from: usize) {
        self.change(p, |hosts| hosts.retain(|host| *host != from));
    }

    /// Makes a replica the first one. The others keep their order.
    pub fn lead(&mut self, p: usize, to: usize) {
        self.change(p, |hosts| hosts.sort_by_key(|host| *host != to));
    }

    /// Restores the order of partitions whose replicas have all returned to their hosts.
    pub fn restore_orders(&mut self) {
        for p in 0..self.partitions.len() {
            let Placed {
                hosts, original, ..
            } = &self.partitions[p];
            if hosts != original && hosts.iter().all(|host| original.contains(host)) {
                let original = original.clone();
                self.change(p, |hosts| *hosts = original);
            }
        }
    }

    fn change(&mut self, p: usize, change: impl FnOnce(&mut Hosts)) {
        self.count(p, -1);
        change(&mut self.partitions[p].hosts);
        self.count(p, 1);
    }

    /// Adds a partition to all counts (`sign` 1), or removes it (−1).
    fn count(&mut self, p: usize, sign: isize) {
        let partition = &self.partitions[p];
        let tallies = &mut self.tallies[partition.topic];
        let add = |count: &mut usize, by: isize| *count = count.wrapping_add_signed(by);
        for (place, &index) in partition.hosts.iter().enumerate() {
            let found = tallies.binary_search_by(|tally| tally.host.cmp(&index));
            let at = found.unwrap_or_else(|at| {
                let empty = Tally::default();
                tallies.insert(
                    at,
                    Tally {
                        host: index,
                        ..empty
                    },
                );
                at
            });
            let (host, leads) = (&mut self.hosts[index], if place == 0 { sign } else { 0 });
            add(&mut tallies[at].replicas, sign);
            add(&mut tallies[at].leads, leads);
            add(&mut host.replicas, sign);
            add(&mut host.leads, leads);
            match sign {
                1 => host.bytes += partition.bytes,
                _ => host.bytes -= partition.bytes,
            }
        }
    }

    pub fn changes(&self) -> Vec<(usize, Replicas)> {
        let all = self.partitions.iter().enumerate();
        let changed = all.filter(|(_, p)| p.hosts != p.original);
        let ids = |p: &Placed| p.hosts.iter().map(|host| self.hosts[*host].id).collect();
        changed.map(|(index, p)| (index, ids(p))).collect()
    }
}

/// Nodes without a rack share one.
fn hosts(nodes: &[Node], goal: Goal<'_>) -> Vec<Host> {
    let mut racks = BTreeMap::new();
    let mut hosts = Vec::new();
    for node in nodes {
        let is_receiver = match goal {
            Goal::Share(newcomers) => newcomers.contains(&node.id),
            Goal::Even | Goal::Required | Goal::Leaders => true,
        };
        let next = racks.len();
        hosts.push(Host {
            id: node.id,
            rack: *racks.entry(&node.rack).or_insert(next),
            holds_partitions: node.holds_partitions,
            is_receiver,
            room: Some(node.room).filter(|room| *room > 0 && is_receiver && node.holds_partitions),
            largest_replica: node.room / node.directories.max(1) as u64,
            ..Host::default()
        });
    }
    hosts
}
