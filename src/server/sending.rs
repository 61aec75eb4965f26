//! Serves the replication stream of a follower (decision 0052), in the task of its connection.
//! [`Sender`](klamm_replica::sender::Sender) decides what to send; this module sends it and waits.
//!
//! Invariants: confirmations are recorded even while the socket is full, or records are loaded from the
//! disk. Nothing more is read while the socket is full. No lock is held across an await.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::task::yield_now;

use klamm_base::ids::BrokerId;
use klamm_base::tasks::blocking;
use klamm_base::time::Mono;
use klamm_broker::api::session::Session;
use klamm_broker::replication::alarm::Alarm;
use klamm_network::connection::Duplex;
use klamm_protocol::replication::{Open, ToFollower, ToLeader};
use klamm_replica::isr_tracker::FollowerIdentity;
use klamm_replica::sender::{Read, SharedSender};

/// Far more than any message of a follower has.
const MAX_FRAME: usize = 1024;

/// Runs until the connection fails, or the follower has opened another stream.
pub async fn serve(
    session: &Session,
    follower: BrokerId,
    mut duplex: Duplex,
) -> io::Result<Infallible> {
    let open = Open::read(&first_frame(&mut duplex).await?).map_err(io::Error::other)?;
    // A stream of an earlier run must not replace the current one.
    identify(session, follower, open.broker_epoch)?;
    let replication = &session.broker.replication;
    let stream = Stream {
        session,
        follower,
        broker_epoch: open.broker_epoch,
        sender: replication.senders.open(follower, &open),
        duplex,
        loads: FuturesUnordered::new(),
    };
    stream.run().await
}

async fn first_frame(duplex: &mut Duplex) -> io::Result<Bytes> {
    loop {
        if let Some(frame) = duplex.next_frame(MAX_FRAME)? {
            return Ok(frame);
        }
        poll_fn(|cx| duplex.poll_receive(cx)).await?;
    }
}

fn identify(session: &Session, id: BrokerId, broker_epoch: i64) -> io::Result<FollowerIdentity> {
    FollowerIdentity::of(&session.broker.metadata.image(), id, broker_epoch)
        .map_err(|_| io::Error::other("the follower has restarted since it opened its stream"))
}

struct Stream<'a> {
    session: &'a Session,
    follower: BrokerId,
    broker_epoch: i64,
    sender: SharedSender,
    duplex: Duplex,
    loads: FuturesUnordered<BoxFuture<'static, Vec<Read>>>,
}

impl Stream<'_> {
    async fn run(mut self) -> io::Result<Infallible> {
        let signal = self.sender.lock().signal.clone();
        let mut alarm = Alarm::new(self.session.broker.clock.clone());
        loop {
            let may_send = self.duplex.outbox.is_empty();
            let deadline = self.take_and_read(may_send)?;
            alarm.set(may_send.then_some(deadline));
            let (duplex, session) = (&mut self.duplex, self.session);
            let exchange = poll_fn(|cx| poll_exchange(duplex, session, !may_send, cx));
            tokio::select! {
                biased;
                Some(loaded) = self.loads.next(), if may_send => {
                    let messages = self.sender.lock().loaded(loaded);
                    self.send(messages);
                }
                exchanged = exchange => exchanged?,
                // The records of all connections that are ready share one write.
                () = signal.raised() => yield_now().await,
                () = alarm.rings() => {}
            }
        }
    }

    /// Takes the received messages, and queues what is new. Returns when to do so again.
    fn take_and_read(&mut self, may_send: bool) -> io::Result<Mono> {
        let broker = &self.session.broker;
        let from = identify(self.session, self.follower, self.broker_epoch)?;
        let mut sender = self.sender.lock();
        while let Some(frame) = self.duplex.next_frame(MAX_FRAME)? {
            sender.receive(ToLeader::read(&frame).map_err(io::Error::other)?);
        }
        let round = sender.read(&broker.replicas, from, may_send, broker.clock.mono());
        let round = round.ok_or_else(|| io::Error::other("the follower has a newer stream"))?;
        let deadline = sender.next_deadline();
        drop(sender);
        broker.replication.isr_changes.add(round.joinable);
        if !round.cold.is_empty() {
            let load = move || round.cold.into_iter().map(Read::load).collect();
            self.loads.push(Box::pin(blocking(load)));
        }
        self.send(round.messages);
        Ok(deadline)
    }

    fn send(&mut self, messages: Vec<ToFollower>) {
        if messages.is_empty() {
            return;
        }
        if messages == [ToFollower::Heartbeat] {
            self.duplex.release_memory();
        }
        let outbox = &mut self.duplex.outbox;
        let (before, mut record_bytes) = (outbox.len(), 0);
        for message in messages {
            message.write(outbox);
            if let ToFollower::Part(part) = message {
                record_bytes += part.content.bytes();
            }
        }
        self.session.traffic().add_sent(outbox.len() - before);
        self.session.broker.metrics.replication.sent(record_bytes);
    }
}

/// Sends what it can. Resolves when something was received, or with `awaits_room` when the outbox is empty.
fn poll_exchange(
    duplex: &mut Duplex,
    session: &Session,
    awaits_room: bool,
    cx: &mut Context<'_>,
) -> Poll<io::Result<()>> {
    let _ = duplex.poll_send(cx)?;
    if let Poll::Ready(bytes) = duplex.poll_receive(cx)? {
        session.traffic().add_received(bytes);
        return Poll::Ready(Ok(()));
    }
    if awaits_room && duplex.outbox.is_empty() {
        return Poll::Ready(Ok(()));
    }
    Poll::Pending
}
