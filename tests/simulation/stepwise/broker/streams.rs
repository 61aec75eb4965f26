//! Both ends of the replication streams of a simulated broker.

use super::{Broker, Moment, Outbox};
use crate::stepwise::cluster::ConnectionId;
use crate::stepwise::messages::Request;
use klamm_base::ids::BrokerId;
use klamm_protocol::peer::Purpose;
use klamm_protocol::replication::{Content, Open, ToFollower, ToLeader};
use klamm_replica::fetcher::FetcherKey;
use klamm_replica::isr_tracker::FollowerIdentity;
use klamm_replica::sender::{Read, SharedSender};

/// The stream of a follower at this leader.
pub(super) struct Served {
    follower: BrokerId,
    broker_epoch: i64,
    sender: SharedSender,
    has_received: bool,
    /// Loaded in a later step, as on the pool for blocking work.
    cold: Vec<Read>,
}

impl Broker {
    pub fn open_stream(&mut self, connection: ConnectionId, follower: BrokerId, open: Open) {
        let served = Served {
            follower,
            broker_epoch: open.broker_epoch,
            sender: self.senders.open(follower, &open),
            has_received: true,
            cold: Vec::new(),
        };
        self.served.insert(connection, served);
    }

    pub fn confirmed(&mut self, connection: ConnectionId, messages: Vec<ToLeader>) {
        if let Some(served) = self.served.get_mut(&connection) {
            let mut sender = served.sender.lock();
            messages.into_iter().for_each(|it| sender.receive(it));
            served.has_received = true;
        }
    }

    pub(super) fn serve_streams(&mut self, now: Moment, out: &mut Outbox) {
        self.served.retain(|connection, served| {
            let mut sender = served.sender.lock();
            let is_woken = sender.signal.take()
                | std::mem::take(&mut served.has_received)
                | (sender.next_deadline() <= now.mono);
            if !is_woken && served.cold.is_empty() {
                return true;
            }
            let mut messages = sender.loaded(served.cold.drain(..).map(Read::load).collect());
            let from = FollowerIdentity::of(&self.image, served.follower, served.broker_epoch);
            let read = |from| sender.read(&self.replicas, from, true, now.mono);
            let Some(round) = from.ok().and_then(read) else {
                out.closed.push(*connection);
                return false;
            };
            self.isr_changes.add(round.joinable);
            served.cold = round.cold;
            messages.extend(round.messages);
            for message in &mut messages {
                // The receiver gets a copy, as over a socket.
                if let ToFollower::Part(part) = message
                    && let Content::Records { records, .. } = &mut part.content
                {
                    *records = records.to_vec().into();
                }
            }
            if !messages.is_empty() {
                out.streamed.push((*connection, messages));
            }
            true
        });
    }

    /// The topic has one class of durability, so each leader has one fetcher.
    pub(super) fn fetcher_of(&self, leader: BrokerId) -> Option<FetcherKey> {
        let mut keys = self.fetchers.iter().map(|(key, _)| key);
        keys.find(|key| key.leader == leader)
    }

    /// Tells a leader what is new, over a new stream if necessary.
    pub(super) fn confirm(&mut self, key: FetcherKey, now: Moment, out: &mut Outbox) {
        let options = self.fetch_options();
        let shared = self.fetchers.get(key).expect("it exists");
        let mut fetcher = shared.lock();
        shared.flushes.take(|id| fetcher.flushed(id));
        let mut send = |request| out.requests.push((key.leader, Purpose::Stream, request));
        if !self.connected.contains(&key.leader) {
            if !self.may_copy() || !fetcher.may_connect(now.mono) {
                return;
            }
            self.connected.insert(key.leader);
            send(Request::Open(fetcher.open_stream(&options, key)));
        }
        let position =
            |id: &(_, i32), epoch| self.partition(id.1)?.fetch_position(epoch, &shared.flushes);
        let messages = fetcher.next_messages(&options, now.mono, position);
        if !messages.is_empty() {
            send(Request::Confirm(messages));
        }
    }
}
