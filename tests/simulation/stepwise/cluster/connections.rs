//! The connections between simulated nodes. They behave like TCP: messages arrive late but in order.
//! If a connection ends, what was sent before may still arrive. A link can hold all messages of one
//! direction for a while.

use std::collections::VecDeque;

use kafka_protocol::messages::BrokerRegistrationRequest;

use super::{Cluster, Connection, ConnectionId, Event, MS, Node, REQUEST_TIMEOUT, Time};
use crate::stepwise::broker::CallId;
use crate::stepwise::history::Violation;
use crate::stepwise::messages::{Request, Response};
use klamm_base::ids::BrokerId;
use klamm_controller::testing::Origin;
use klamm_protocol::peer::Purpose;
use klamm_protocol::replication::ToFollower;

impl Cluster {
    pub(super) fn arrival(&mut self, from: BrokerId, to: BrokerId, after: Time) -> Time {
        let held = self.held_until.get(&(from, to)).copied().unwrap_or(0);
        let delay = match self.random.below(20) {
            0 => self.random.below(50 * MS),
            _ => 50 + self.random.below(MS),
        };
        let distance = u64::from(self.plan.has_slow_links && from != to) * 20 * MS;
        (self.now + distance + delay).max(held).max(after + 1)
    }

    pub(super) fn send(
        &mut self,
        from: BrokerId,
        to: BrokerId,
        purpose: Purpose,
        request: Request,
    ) {
        let key = (from, to, purpose);
        let incarnation = |node: &Node| node.broker.as_ref().map(|broker| broker.incarnation);
        let Some(caller) = incarnation(&self.nodes[from as usize - 1]) else {
            return;
        };
        let called = incarnation(&self.nodes[to as usize - 1]);
        let connection = match self.open.get(&key) {
            Some(open) => *open,
            None => {
                self.connections.push(Connection {
                    caller: (from, caller),
                    called: (to, called.unwrap_or_default()),
                    purpose,
                    is_open: true,
                    unanswered: VecDeque::new(),
                    responses: VecDeque::new(),
                    arrivals: [0; 2],
                });
                let new = self.connections.len() - 1;
                self.open.insert(key, new);
                new
            }
        };
        self.next_id += 1;
        let (call, now) = (self.next_id, self.now);
        if let Request::AlterPartition(_) = request {
            self.node(from).isr_call = call;
        }
        self.note(|| format!("{from} → {to} {purpose:?} call {call}: {}", request.brief()));
        if !matches!(request, Request::Confirm(_)) {
            let unanswered = &mut self.connections[connection].unanswered;
            unanswered.push_back((call, now));
        }
        if called.is_none() {
            // The connection is refused.
            self.close(connection);
        }
        if !self.connections[connection].is_open {
            return;
        }
        let at = self.arrival(from, to, self.connections[connection].arrivals[0]);
        self.connections[connection].arrivals[0] = at;
        self.at(at, Event::Call(connection, call, request));
    }

    pub(super) fn call(
        &mut self,
        connection: ConnectionId,
        call: CallId,
        request: Request,
    ) -> Result<(), Violation> {
        let Connection {
            caller,
            called,
            purpose,
            ..
        } = self.connections[connection];
        if !self.is_current(called) {
            self.close(connection);
            return Ok(());
        }
        if purpose != Purpose::Stream {
            let responses = &mut self.connections[connection].responses;
            responses.push_back((call, None));
            self.calls.insert(call, connection);
        }
        let (from, to) = (caller.0, called.0);
        match request {
            Request::Open(open) => self.with_broker(to, |broker, _, _| {
                broker.open_stream(connection, from, open);
            }),
            Request::Confirm(messages) => self.with_broker(to, |broker, _, _| {
                broker.confirmed(connection, messages);
            }),
            request => {
                if let Request::Register(request) = &request {
                    self.count_unclean(from, request);
                }
                let origin = match from == to {
                    true => Origin::SameProcess,
                    false => Origin::Network,
                };
                match &mut self.node(to).active {
                    Some(active) => active.ask(call, request, origin),
                    None => self.respond(call, Response::NotController),
                }
                self.with_broker(to, |_, _, _| ())
            }
        }
    }

    /// The controller assumes lost records if a broker reports no previous epoch.
    pub(super) fn count_unclean(&mut self, id: BrokerId, request: &BrokerRegistrationRequest) {
        let known = self.log.image.broker(id);
        let is_unclean = known.is_some_and(|known| {
            known.incarnation_id != request.incarnation_id && request.previous_broker_epoch < 0
        });
        let Some(broker) = &self.nodes[id as usize - 1].broker else {
            return;
        };
        if is_unclean {
            let end = |number: i32| {
                let partition = broker.partition(number);
                partition.and_then(|p| p.with_log(|log| log.log_end_offset()))
            };
            let kept = |number| end(number).unwrap_or(0);
            self.history.power_lost(id, &self.log.image, kept);
        }
    }

    /// Sends a response after those to earlier requests of the connection.
    pub(super) fn respond(&mut self, call: CallId, response: Response) {
        let Some(connection) = self.calls.remove(&call) else {
            return;
        };
        let responses = &mut self.connections[connection].responses;
        if let Some(own) = responses.iter_mut().find(|(waiting, _)| *waiting == call) {
            own.1 = Some(response);
        }
        while let Some((call, Some(response))) = self.connections[connection]
            .responses
            .pop_front_if(|(_, response)| response.is_some())
        {
            let Connection { caller, called, .. } = self.connections[connection];
            let mut after = self.connections[connection].arrivals[1];
            if self.plan.has_races && matches!(response, Response::AlterPartition(_)) {
                after = after.max(self.now + 650 * MS);
            }
            let at = self.arrival(called.0, caller.0, after);
            self.connections[connection].arrivals[1] = at;
            self.at(at, Event::Return(connection, call, response));
        }
    }

    /// Sends messages of a leader in a stream.
    pub(super) fn stream(&mut self, connection: ConnectionId, messages: Vec<ToFollower>) {
        let of = &self.connections[connection];
        let at = self.arrival(of.called.0, of.caller.0, of.arrivals[1]);
        self.connections[connection].arrivals[1] = at;
        self.next_id += 1;
        let response = Response::Stream(messages);
        self.at(at, Event::Return(connection, self.next_id, response));
    }

    pub(super) fn returned(
        &mut self,
        connection: ConnectionId,
        call: CallId,
        response: Response,
    ) -> Result<(), Violation> {
        let of = &mut self.connections[connection];
        if !of.is_open {
            return Ok(());
        }
        let (caller, called, purpose) = (of.caller, of.called, of.purpose);
        let first = of.unanswered.pop_front();
        if purpose == Purpose::Stream {
            of.unanswered.push_back((call, self.now));
        } else {
            assert_eq!(first.map(|it| it.0), Some(call), "responses in order");
        }
        self.note(|| {
            format!(
                "{} ← {} {purpose:?} call {call}: {}",
                caller.0,
                called.0,
                response.brief()
            )
        });
        let is_given_up =
            matches!(response, Response::AlterPartition(_)) && self.node(caller.0).isr_call != call;
        self.with_broker(caller.0, |broker, now, _| {
            if !is_given_up {
                broker.answered(called.0, response, now);
            }
        })
    }

    /// Ends a connection at the side of the caller, which notices it a little later. Requests on
    /// their way may still arrive.
    pub(super) fn close(&mut self, connection: ConnectionId) {
        let of = &mut self.connections[connection];
        if !std::mem::take(&mut of.is_open) {
            return;
        }
        let delay = self.random.below(5 * MS);
        self.after(delay, Event::Disconnected(connection));
    }

    /// Closes connections on which a response is overdue.
    pub(super) fn give_up_silent(&mut self, id: BrokerId) {
        let silent: Vec<ConnectionId> = self
            .open
            .range((id, 0, Purpose::Quorum)..(id + 1, 0, Purpose::Quorum))
            .map(|(_, connection)| *connection)
            .filter(|connection| {
                let oldest = self.connections[*connection].unanswered.front();
                oldest.is_some_and(|(_, sent)| self.now - sent > REQUEST_TIMEOUT)
            })
            .collect();
        for connection in silent {
            self.note(|| format!("broker {id} gives up connection {connection}"));
            self.close(connection);
        }
    }
}
