//! Copies from a replication stream (decision 0052).

use std::future::{pending, poll_fn};
use std::io;
use std::task::ready;

use super::large_frames::FramePermit;
use super::task::Task;
use crate::Broker;
use klamm_base::memory::Share;
use klamm_base::tasks::workers::processors;
use klamm_network::connection::Duplex;
use klamm_network::peer::Route;
use klamm_protocol::replication::ToFollower;

/// A frame has at least one batch, whose size the settings of its topic limit.
const MAX_FRAME: usize = i32::MAX as usize;

/// A stream has one window each for replicas in sync, for the others, and for slow writes.
const WINDOWS: u64 = 3;
const SMALLEST_WINDOW: u64 = 1 << 20;

impl Task {
    /// Returns when the task is over, or the connection has failed.
    pub(super) async fn stream(&mut self) {
        while !self.fetcher.lock().may_connect(self.broker.clock.mono()) {
            self.wait(None, pending::<()>()).await;
            if self.is_over {
                return;
            }
        }
        let peers = self.broker.peers.clone();
        match self.while_writing(peers.stream(self.key.leader)).await {
            None => self.is_over = true,
            Some(Err(error)) => self.disconnected(&error),
            Some(Ok((duplex, route))) => {
                if let Err(error) = self.follow_stream(duplex, route).await {
                    self.disconnected(&error);
                }
            }
        }
    }

    async fn follow_stream(&mut self, mut duplex: Duplex, route: Route) -> io::Result<()> {
        self.options.max_bytes = window(&self.broker);
        let open = self.fetcher.lock().open_stream(&self.options, self.key);
        open.write(&mut duplex.outbox);
        // A leader sends heartbeats, so a dead connection is replaced before the partitions count as stalled.
        let silence = self.options.max_wait + self.broker.peers.silence_limit();
        let timeout = self.timeout().min(silence);
        let mut expires = self.broker.clock.mono() + timeout;
        let (broker, mut permit) = (self.broker.clone(), FramePermit::default());
        while !self.is_over {
            if route.is_outdated() {
                // This is no failure of the leader, which may already answer at its new address.
                self.fetcher.lock().disconnected(self.broker.clock.mono());
                break;
            }
            self.apply_and_confirm(&mut duplex);
            let exchange = poll_fn(|cx| {
                let _ = duplex.poll_send(cx)?;
                if let Some(size) = duplex.large_frame() {
                    ready!(permit.poll(&broker.replication.following.large_frames, size, cx));
                }
                duplex.poll_receive(cx)
            });
            let received = self.wait(Some(expires), exchange).await.transpose()?;
            let now = self.broker.clock.mono();
            if received.is_some() {
                expires = now + timeout;
                self.connected();
                let mut fetcher = self.fetcher.lock();
                while let Some(frame) = duplex.next_frame(MAX_FRAME)? {
                    let message =
                        ToFollower::read(permit.complete(frame)).map_err(io::Error::other)?;
                    if message == ToFollower::Heartbeat {
                        duplex.release_memory();
                    }
                    fetcher.received(message);
                }
            } else if permit.is_waiting() {
                expires = now + timeout;
            } else if expires <= now {
                let reason = format!("the leader has sent nothing for {timeout:?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }
        }
        Ok(())
    }

    /// Does all work that needs no wait. Everything that is done shares one write to the leader.
    fn apply_and_confirm(&self, duplex: &mut Duplex) {
        let now = self.broker.clock.mono();
        loop {
            let mut fetcher = self.fetcher.lock();
            self.fetcher.flushes.take(|id| fetcher.flushed(id));
            let position = |id: &_, epoch| self.position(id, epoch);
            for message in fetcher.next_messages(&self.options, now, position) {
                message.write(&mut duplex.outbox);
            }
            let work = fetcher.take_work(now);
            drop(fetcher);
            if work.is_empty() {
                return;
            }
            self.apply(work);
        }
    }
}

/// `replica.fetch.response.max.bytes`, as far as the streams of all leaders fit into the memory.
fn window(broker: &Broker) -> i32 {
    let config = &broker.config().replication;
    let leaders = broker
        .metadata
        .image()
        .brokers()
        .len()
        .saturating_sub(1)
        .max(1) as u64;
    let windows = leaders
        * broker.replicas.logs.directories().count() as u64
        * u64::from(fetchers_per_disk(broker))
        * WINDOWS;
    let fitting = (Share::Replication.bytes() / windows).max(SMALLEST_WINDOW);
    config
        .replica_fetch_response_max_bytes
        .min(i32::try_from(fitting).unwrap_or(i32::MAX))
}

/// The log directories divide `num.replica.fetchers`, and each gets at least one.
pub(super) fn fetchers_per_disk(broker: &Broker) -> u8 {
    let all = usize::from(broker.config().replication.fetchers(processors()));
    all.div_ceil(broker.replicas.logs.directories().count()) as u8
}
