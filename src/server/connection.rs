//! A connection with its task: reads frames, handles them in order, and writes the responses in the
//! same order.
//!
//! Each wake-up repeats these steps until nothing changes: collect finished responses → write
//! everything queued with one `writev` → handle all complete frames in the buffer → read. All
//! requests of one read thus share one write.
//!
//! Invariants: responses leave in the order of the requests. At most [`MAX_IN_FLIGHT`] responses
//! are pending. As back-pressure, no further frame is handled while more than [`MAX_UNSENT`] bytes
//! of responses are unsent, or while a request must be handled alone
//! ([`Reply::Alone`](klamm_broker::api::reply::Reply)); the connection soon stops reading then. An idle
//! connection holds no buffer.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io::ErrorKind::UnexpectedEof;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::{Either, select};
use smallvec::SmallVec;
use tokio::time::Sleep;
use tokio_util::sync::WaitForCancellationFutureOwned;

use crate::closed::{Closed, invalid_frame, unreadable};
use crate::fencing::Fences;
use crate::input::Input;
use crate::limits::Admission;
use crate::measured::{Measured, Stopwatch};
use crate::node_watch::NodeWatch;
use crate::protocol_detection::{HttpConnection, begins_http};
use crate::sending;
use crate::shared::Shared;
use crate::stream::Stream;
use crate::write_budget::WriteBudget;
use klamm_base::disk;
use klamm_base::metrics::Exchange;
use klamm_base::tasks::{ThreadHandle, step_aside};
use klamm_broker::api::audit::NO_MECHANISM;
use klamm_broker::api::dispatch::{Dispatched, dispatch};
use klamm_broker::api::reply::Pending;
use klamm_broker::api::session::Session;
use klamm_broker::api::{Answered, Handled};
use klamm_broker::response_memory::Held;
use klamm_network::connection::Duplex;
use klamm_protocol::outbox::Outbox;

/// Maximum pending responses of a connection. Further requests wait.
const MAX_IN_FLIGHT: usize = 128;
/// Maximum unsent bytes of responses before further requests wait. This allows sending one large
/// fetch response while preparing the next.
const MAX_UNSENT: usize = 1 << 20;
/// Maximum buffers of one `writev`.
const WRITE_PARTS: usize = 64;

/// The records of a response that has waited this long may have left the page cache.
const MAY_BE_EVICTED: Duration = Duration::from_millis(100);
/// Bytes of such a response that are verified again in one step.
const VERIFIED_AT_ONCE: usize = 1 << 20;

/// A client that takes no byte of a response for this long has stopped reading.
const STOPPED_AFTER: Duration = Duration::from_secs(5);

/// How long a revoked connection may wait for its pending responses. A user that deletes itself needs the last one.
const REVOKED_GRACE: Duration = Duration::from_secs(1);

enum QueuedResponse {
    Ready(Outbox),
    Waiting {
        future: Pending<Result<(Outbox, Answered), String>>,
        alone: bool,
    },
}

struct Queued {
    answer: QueuedResponse,
    measured: Measured,
}

/// The end of a pause that begins now, or of the current one if that is later.
fn later(until: Option<Instant>, mute: Duration) -> Option<Instant> {
    match mute {
        Duration::ZERO => until,
        mute => until.max(Some(Instant::now() + mute)),
    }
}

/// A second request is rarely the last one, so the list grows only once for all that a producer has under way.
#[inline]
fn push_unsent(unsent: &mut SmallVec<Measured, 1>, measured: Measured) {
    if unsent.len() == 1 {
        unsent.reserve(7);
    }
    unsent.push(measured);
}

pub struct Connection {
    stream: Stream,
    session: Arc<Session>,
    admission: Option<Arc<Admission>>,
    frame_limit: usize,
    input: Input,
    answers: VecDeque<Queued>,
    /// Bytes of finished responses that wait for an earlier one.
    held_up: usize,
    outbox: Outbox,
    /// For the outbox, once it had to wait.
    outbox_memory: Held,
    /// For the socket, while it is full.
    socket_memory: Option<Held>,
    /// Requests that have no response, or whose response is in the outbox.
    unsent: SmallVec<Measured, 1>,
    peer_done: bool,
    timer: Pin<Box<Sleep>>,
    /// Deadline of the timer.
    timer_at: Instant,
    /// No further request is handled until then, because the client has exceeded a quota.
    muted_until: Option<Instant>,

    idle_after: Duration,
    last_active: Instant,
    stopwatch: Stopwatch,
    /// Time of the last received bytes, by the stopwatch.
    last_read: u64,
    /// The next bytes of the outbox that [`Self::verify_again`] has verified, and when, by the stopwatch.
    verified_len: usize,
    verified_at: u64,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    stopping: bool,
    write_budget: WriteBudget,
    fences: Arc<Fences>,
    watch: Option<Box<NodeWatch>>,
}

impl Connection {
    pub fn new(
        stream: Stream,
        session: Arc<Session>,
        admission: Option<Arc<Admission>>,
        shared: &Shared,
    ) -> Self {
        let (now, idle_after) = (Instant::now(), shared.idle_after);
        Self {
            stop: Box::pin(session.ending(&shared.stop).cancelled_owned()),
            stream,
            session,
            admission,
            frame_limit: shared.frame_limit,
            input: Input::new(shared.broker.request_memory.clone(), idle_after),
            answers: VecDeque::new(),
            held_up: 0,
            outbox: Outbox::default(),
            outbox_memory: Held::default(),
            socket_memory: None,
            unsent: SmallVec::new(),
            peer_done: false,
            timer: Box::pin(tokio::time::sleep(idle_after)),
            timer_at: now + idle_after,
            muted_until: None,

            idle_after,
            last_active: now,
            stopwatch: Stopwatch(now),
            last_read: 0,
            verified_len: 0,
            verified_at: 0,
            stopping: false,
            write_budget: WriteBudget::default(),
            fences: shared.fences.clone(),
            watch: None,
        }
    }

    /// Serves the connection until it ends, or returns it if its client speaks HTTP. `received` was read
    /// from the stream before.
    ///
    /// The future of an `async fn` would have room for the connection twice.
    pub fn serve(
        mut self,
        received: BytesMut,
    ) -> impl Future<Output = Result<Closed, HttpConnection>> {
        self.input.begin_with(received);
        async move {
            let stage = poll_fn(|cx| {
                if let Poll::Ready(closed) = self.poll_turn(cx) {
                    return Poll::Ready(Either::Left(closed));
                }
                let thread = self
                    .session
                    .node()
                    .and_then(|it| self.session.broker.peers.thread_for(it.purpose));
                thread.map_or(Poll::Pending, |it| Poll::Ready(Either::Right(it.clone())))
            });
            let closed = match stage.await {
                Either::Left(closed) => closed,
                Either::Right(thread) => return Ok(self.continue_on(thread).await),
            };
            if let Closed::Http = closed {
                return Err(HttpConnection {
                    received: Bytes::copy_from_slice(self.input.unread()),
                    io: self.stream.into_io(),
                    session: self.session,
                    only: None,
                });
            }
            if let (Closed::Stream, Some(follower)) = (&closed, self.session.follower()) {
                let (read, write) = tokio::io::split(self.stream.into_io());
                let received = BytesMut::from(self.input.unread());
                let duplex = Duplex::new(Box::new(read), Box::new(write), received);
                // The box keeps the future of all other connections small.
                let serving = Box::pin(sending::serve(&self.session, follower, duplex));
                return Ok(match select(self.stop, serving).await {
                    Either::Left(_) => Closed::Stopping,
                    Either::Right((Err(error), _)) if error.kind() == UnexpectedEof => {
                        Closed::ByPeer
                    }
                    Either::Right((Err(error), _)) => Closed::Io(error),
                });
            }
            if matches!(closed, Closed::Unread | Closed::Idle) && !self.outbox.is_empty() {
                self.stream.discard_unsent();
            }
            self.end().await;
            Ok(closed)
        }
    }

    /// Serves the rest of another node's connection on the thread for heartbeats.
    fn continue_on(mut self, thread: ThreadHandle) -> Pending<Closed> {
        let serving = async move {
            // Without a free descriptor, the workers keep watching the socket.
            let _ = self.stream.move_here();
            self.timer = Box::pin(tokio::time::sleep_until(self.timer_at.into()));
            self.watch.iter_mut().for_each(|it| it.move_here());
            let closed = poll_fn(|cx| self.poll_turn(cx)).await;
            self.end().await;
            closed
        };
        Box::pin(async move { thread.run(serving).await.unwrap_or(Closed::Stopping) })
    }

    async fn end(&mut self) {
        // The goodbye may wait for a dead socket, and a newer connection must not.
        self.answers.clear();
        self.input.release_frame();
        self.watch = None;
        self.stream.say_goodbye().await;
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<Closed> {
        self.write_budget.begin();
        let polled = self.poll(cx);
        self.write_budget.end();
        polled
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Closed> {
        if !self.stopping && self.stop.as_mut().poll(cx).is_ready() {
            self.stopping = true;
            if self.session.is_revoked() {
                self.set_timer(Instant::now() + REVOKED_GRACE);
            }
        }
        if let Poll::Ready(closed) = self.poll_timer(cx) {
            return Poll::Ready(closed);
        }
        loop {
            if let Err(closed) = self.collect_answers(cx) {
                return Poll::Ready(closed);
            }
            if let Err(closed) = ready!(self.poll_watch(cx)) {
                return Poll::Ready(closed);
            }
            let is_sent = match self.poll_write(cx) {
                Poll::Ready(Err(e)) => return Poll::Ready(Closed::Io(e)),
                sent => sent.is_ready(),
            };
            if let Err(closed) = self.count_outbox() {
                return Poll::Ready(closed);
            }
            if is_sent && let Some(closed) = self.finished() {
                return Poll::Ready(closed);
            }
            match self.handle_frames() {
                Ok(true) => continue,
                Ok(false) => {}
                Err(closed) => return Poll::Ready(closed),
            }
            if self.is_full() || self.peer_done || self.is_ending() {
                // Only a finished response, a completed write, the end of a pause or the stop can
                // help now. Each of them wakes this task.
                self.input.pause();
                self.input.leave_queue();
                self.outbox.release_memory();
                if let Some(end) = self.muted_until.filter(|end| *end < self.timer_at) {
                    self.set_timer(end);
                }
                return self.poll_pace();
            }
            if self.write_budget.poll(cx).is_pending() {
                self.input.pause();
                return Poll::Pending;
            }
            let is_node = self.session.node().is_some();
            let Poll::Ready(read) = self.input.poll_read(&mut self.stream, is_node, cx) else {
                self.rest();
                return self.poll_pace();
            };
            match read {
                Ok(0) => self.peer_done = true,
                Ok(bytes) => {
                    self.session.traffic().add_received(bytes);
                    self.write_budget.used(bytes);
                    self.last_active = Instant::now();
                    self.last_read = self.stopwatch.at(self.last_active);
                    if let Some(watch) = &mut self.watch
                        && let Err(closed) = watch.received(self.input.unread())
                    {
                        return Poll::Ready(closed);
                    }
                }
                Err(e) => return Poll::Ready(Closed::Io(e)),
            }
        }
    }

    /// Ends the connection if its incomplete request keeps memory from others.
    fn poll_pace(&mut self) -> Poll<Closed> {
        match self.input.check_pace() {
            Err(stalled) => return Poll::Ready(Closed::Stalled(stalled)),
            Ok(Some(next)) if next < self.timer_at => self.set_timer(next),
            Ok(_) => {}
        }
        Poll::Pending
    }

    /// For the connection of another node: waits until its predecessor has ended, and queues keep-alives.
    fn poll_watch(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        if self.watch.is_none() {
            self.watch = NodeWatch::of(&self.session, &self.fences);
        }
        let Some(watch) = &mut self.watch else {
            return Poll::Ready(Ok(()));
        };
        ready!(watch.poll_turn(cx))?;
        let is_receiving = !self.input.unread().is_empty()
            && self.stopwatch.since(self.last_read) < 2 * watch.keep_alive_interval();
        let is_working = is_receiving || !self.answers.is_empty() || self.muted_until.is_some();
        if watch.poll_keep_alive(cx, is_working) && self.outbox.is_empty() {
            let Ok(()) = self.outbox.frame(|_| Ok::<(), Infallible>(()));
        }
        Poll::Ready(Ok(()))
    }

    /// Moves finished responses to the outbox, in order.
    fn collect_answers(&mut self, cx: &mut Context<'_>) -> Result<(), Closed> {
        while let Some(front) = self.answers.front_mut() {
            let outbox = match &mut front.answer {
                QueuedResponse::Ready(outbox) => {
                    self.held_up -= outbox.len();
                    std::mem::take(outbox)
                }
                QueuedResponse::Waiting { future, .. } => match future.as_mut().poll(cx) {
                    Poll::Ready(answer) => {
                        let (outbox, Answered { error_code, mute }) =
                            answer.map_err(Closed::Refused)?;
                        front.measured.exchange.remote_ns =
                            front.measured.lap(self.stopwatch.now());
                        front.measured.exchange.response_bytes = outbox.len();
                        front.measured.exchange.error_code = error_code;
                        self.muted_until = later(self.muted_until, mute);
                        outbox
                    }
                    Poll::Pending => return Ok(()),
                },
            };
            self.outbox.append(outbox);
            if let Some(answered) = self.answers.pop_front() {
                push_unsent(&mut self.unsent, answered.measured);
            }
        }
        Ok(())
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outbox.is_empty() {
            ready!(self.write_budget.poll(cx));
            let verified = self.verify_again()?;
            let mut parts = [IoSlice::new(&[]); WRITE_PARTS];
            let filled = self.outbox.fill(&mut parts);
            let parts = &parts[..filled];
            if parts.iter().any(|part| disk::is_lost(part)) {
                return Poll::Ready(Err(unreadable()));
            }
            let limit = self
                .write_budget
                .write_limit(self.outbox.len())
                .min(verified);
            match ready!(self.stream.poll_write(cx, parts, limit)) {
                Ok(written) => {
                    self.session.traffic().add_sent(written);
                    self.write_budget.used(written);
                    self.outbox.written(written);
                    self.verified_len = self.verified_len.saturating_sub(written);
                    self.last_active = Instant::now();
                }
                Err(e) if e.raw_os_error() == Some(libc::EFAULT) => {
                    // Marks the map with the unreadable page, so that the next read checks the disk
                    // and reports the error.
                    parts.iter().for_each(|part| disk::touch(part));
                    return Poll::Ready(Err(unreadable()));
                }
                Err(e) => return Poll::Ready(Err(e)),
            }
        }
        ready!(self.stream.poll_flush(cx))?;
        self.record_sent();
        Poll::Ready(Ok(()))
    }

    /// Verifies the next records of a response that has waited, because they may come from the disk
    /// again. Returns how many bytes may be written. After an error, the client's next fetch meets the damage.
    fn verify_again(&mut self) -> io::Result<usize> {
        let is_old = |since| self.stopwatch.since(since) >= MAY_BE_EVICTED;
        if !self.outbox.has_slices() || !self.unsent.first().is_some_and(|it| is_old(it.since)) {
            return Ok(usize::MAX);
        }
        if self.verified_len == 0 || is_old(self.verified_at) {
            let mut parts = [IoSlice::new(&[]); WRITE_PARTS];
            let filled = self.outbox.fill(&mut parts);
            disk::reload_evicted(&parts[..filled]);
            // The written part of a batch may have been evicted, too.
            let verified = step_aside(|| self.outbox.verify_next(VERIFIED_AT_ONCE));
            self.verified_len = verified.ok_or_else(unreadable)?;
            self.verified_at = self.stopwatch.now();
        }
        Ok(self.verified_len)
    }

    /// Counts the memory of responses that a client's socket has not taken.
    fn count_outbox(&mut self) -> Result<(), Closed> {
        if self.outbox.is_empty() || self.session.node().is_some() {
            (self.outbox_memory, self.socket_memory) = (Held::default(), None);
            return Ok(());
        }
        let memory = &self.session.broker.response_memory;
        if !memory.keep_unsent(&mut self.outbox_memory, self.outbox.memory()) {
            return Err(Closed::Unread);
        }
        self.socket_memory
            .get_or_insert_with(|| memory.for_full_socket());
        let now = Instant::now();
        if memory.is_short() && now >= self.last_active + STOPPED_AFTER {
            return Err(Closed::Unread);
        }
        if now + STOPPED_AFTER < self.timer_at {
            self.set_timer(now + STOPPED_AFTER);
        }
        Ok(())
    }

    /// The outbox is empty, so its requests are finished.
    fn record_sent(&mut self) {
        if self.unsent.is_empty() {
            return;
        }
        let now = self.stopwatch.now();
        let apis = &self.session.broker.metrics.apis;
        for measured in &mut self.unsent {
            measured.exchange.send_ns = measured.lap(now);
            apis[measured.row].record(&measured.exchange);
        }
        self.unsent.clear();
    }

    /// Whether no further request is handled: the broker stops, the client could not authenticate
    /// itself, or a replication stream begins.
    fn is_ending(&self) -> bool {
        self.stopping || self.session.is_refused() || self.session.follower().is_some()
    }

    /// The end of a connection from which nothing more will be read, after all finished responses
    /// were sent. If the client closed the connection, pending responses are discarded.
    fn finished(&self) -> Option<Closed> {
        if self.peer_done {
            return Some(Closed::ByPeer);
        }
        let is_done = self.is_ending() && self.answers.is_empty();
        is_done.then(|| match self.session.follower() {
            _ if self.session.is_revoked() => Closed::Revoked,
            _ if self.stopping => Closed::Stopping,
            Some(_) => Closed::Stream,
            None => Closed::NotAuthenticated,
        })
    }

    fn is_full(&self) -> bool {
        let alone = self
            .answers
            .back()
            .is_some_and(|q| matches!(q.answer, QueuedResponse::Waiting { alone: true, .. }));
        alone
            || self.muted_until.is_some()
            || self.answers.len() >= MAX_IN_FLIGHT
            || self.outbox.len() + self.held_up >= MAX_UNSENT
    }

    /// Handles the complete frames in the buffer. Returns whether there is anything to send.
    fn handle_frames(&mut self) -> Result<bool, Closed> {
        if self.session.traffic().requests() == 0 && begins_http(self.input.unread()) {
            return Err(Closed::Http);
        }
        let is_full = self.is_full();
        if let Some(watch) = &mut self.watch {
            watch.set_paused(is_full);
        }
        let mut handled = false;
        let mut started = None;
        while !self.is_full() && !self.is_ending() {
            let taken = self
                .input
                .take(self.session.frame_limit(self.frame_limit))
                .map_err(|invalid| invalid_frame(&self.session, invalid))?;
            let Some((frame, memory)) = taken else { break };
            if let Some(watch) = &mut self.watch {
                watch.admit(&frame)?;
            }
            handled = true;
            self.session.traffic().add_request();
            // A response that is not in turn waits in an outbox of its own.
            let is_in_turn = self.answers.is_empty();
            let mut aside = (!is_in_turn).then(Outbox::default);
            let request_bytes = frame.len();
            // A request starts when the previous one has been handled.
            let begin = *started.get_or_insert_with(|| self.stopwatch.now());
            let outbox = aside.as_mut().unwrap_or(&mut self.outbox);
            let before = outbox.len();
            let Dispatched {
                row,
                version,
                handled: outcome,
            } = dispatch(&self.session, frame, memory, is_in_turn, outbox)
                .map_err(Closed::Refused)?;
            let response_bytes = outbox.len() - before;
            if let Some(successor) = self.session.successor().cloned() {
                self.session = successor;
                // The client's own connection counts for its address, at the other node.
                self.admission.iter().for_each(|it| it.leave_address());
            }
            let exchange = Exchange {
                version,
                request_bytes,
                response_bytes,
                ..Exchange::default()
            };
            let mut measured = Measured {
                row,
                exchange,
                since: self.last_read,
            };
            let end = self.stopwatch.now();
            started = Some(end);
            measured.exchange.queue_ns = measured.lap(begin);
            measured.exchange.local_ns = measured.lap(end);
            match outcome {
                Handled::Done(Answered { error_code, mute }) => {
                    measured.exchange.error_code = error_code;
                    self.muted_until = later(self.muted_until, mute);
                    match aside {
                        None => push_unsent(&mut self.unsent, measured),
                        Some(aside) => {
                            self.held_up += aside.len();
                            self.answers.push_back(Queued {
                                answer: QueuedResponse::Ready(aside),
                                measured,
                            });
                        }
                    }
                }
                Handled::Waiting { future, alone } => {
                    self.answers.push_back(Queued {
                        answer: QueuedResponse::Waiting { future, alone },
                        measured,
                    });
                }
                Handled::Close(reason) => return Err(Closed::Refused(reason)),
            }
        }
        Ok(handled)
    }

    /// Called when there is nothing to read. Frees memory and sets the timer for the next deadline.
    fn rest(&mut self) {
        self.outbox.release_memory();
        self.unsent.shrink_to_fit();
        self.input.rest();
        let due = self
            .input
            .keeps_buffer_until()
            .into_iter()
            .chain(self.input.stalls_at())
            .chain(self.session.login_deadline())
            .min();
        if let Some(due) = due.filter(|due| *due < self.timer_at) {
            self.set_timer(due);
        }
    }

    fn set_timer(&mut self, at: Instant) {
        self.timer_at = at;
        self.timer.as_mut().reset(at.into());
    }

    fn poll_timer(&mut self, cx: &mut Context<'_>) -> Poll<Closed> {
        while self.timer.as_mut().poll(cx).is_ready() {
            if self.session.is_revoked() {
                return Poll::Ready(Closed::Revoked);
            }
            let now = Instant::now();
            self.muted_until.take_if(|end| *end <= now);
            if let Some(stalled) = self.input.stalled(now) {
                return Poll::Ready(Closed::Stalled(stalled));
            }
            let login_deadline = self.session.login_deadline();
            if login_deadline.is_some_and(|end| now >= end) {
                let reason = "the client did not authenticate itself in time";
                // Health checks of load balancers send nothing.
                if self.session.traffic().requests() > 0 {
                    self.session.audit_failed_login(NO_MECHANISM, None, reason);
                }
                return Poll::Ready(Closed::Refused(reason.into()));
            }
            let silent = now.saturating_duration_since(self.last_active);
            if silent >= self.idle_after {
                // Keep clients that wait for a pending response. Close those that do not read a
                // finished one.
                if self.answers.is_empty() || !self.outbox.is_empty() {
                    return Poll::Ready(Closed::Idle);
                }
                self.last_active = now;
            }
            let mut due = self.last_active + self.idle_after;
            due = self.muted_until.map_or(due, |end| due.min(end));
            self.input.release_unused(now);
            due = self
                .input
                .keeps_buffer_until()
                .map_or(due, |end| due.min(end));
            let others = self.input.stalls_at().into_iter().chain(login_deadline);
            self.set_timer(others.fold(due, Instant::min));
        }
        Poll::Pending
    }
}
