//! The scheduler: processes, their threads, what these wait for, and the time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_base::random::Random;

use super::descriptors::Object;

/// The monotonic clock at the start. Code may subtract from it.
const UPTIME: Duration = Duration::from_secs(1_000_000);
/// The wall clock at the start: 2027-01-15, 08:00 UTC.
const WALL_START: Duration = Duration::from_secs(1_800_000_000);
/// A seed chooses one. With slower calls, more events overlap.
const CALL_MICROS: [u64; 3] = [1, 4, 12];
const PREEMPT_ONE_IN: u64 = 6;
const STALL_ONE_IN: u64 = 500;
const LONGEST_STALL_MICROS: u64 = 20_000;

pub(crate) type ThreadId = usize;

/// A group of threads and sockets. All processes share the memory, and so the statics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(pub(crate) usize);

#[derive(Default)]
pub(crate) struct ProcessState {
    pub name: String,
    pub wall_clock_error_ms: i64,
    pub output: Option<Vec<u8>>,
    is_paused: bool,
    /// The threads that run as soon as the pause ends.
    suspended: Vec<ThreadId>,
}

/// What a thread waits for. An address only names a queue: its threads wake in the order of their arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Queue {
    Futex(usize),
    /// A futex of parking_lot, which decides by a lock's address whether it passes straight to a waiter. The
    /// woken thread runs at once, so it gets the lock either way.
    Parked(usize),
    Epoll(Object),
    Exit(ThreadId),
    /// Until no other thread can run.
    Idle,
    Sleep,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WakeUp {
    Event,
    Timeout,
}

struct Wait {
    place: (Queue, u64),
    deadline: Option<Duration>,
}

struct Thread {
    process: Process,
    /// Its `pthread_t`, until it has ended.
    handle: Option<usize>,
    wait: Option<Wait>,
    wake_up: WakeUp,
    /// Its random bytes, which do not change the schedule.
    random: Random,
}

pub(crate) struct Threads {
    now: Duration,
    call_time: Duration,
    random: Random,
    processes: Vec<ProcessState>,
    threads: Vec<Thread>,
    current: ThreadId,
    runnable: Vec<ThreadId>,
    /// It has the next turn.
    unparked: Option<ThreadId>,
    queues: BTreeMap<(Queue, u64), ThreadId>,
    arrivals: u64,
    deadlines: BTreeSet<(Duration, ThreadId)>,
    process_of_next_thread: Option<Process>,
}

impl Threads {
    pub fn new(seed: u64) -> Self {
        // A test makes its own choices with the same seed.
        let mut random = Random(Random(seed).number());
        let mut threads = Self {
            now: Duration::ZERO,
            call_time: Duration::from_micros(random.pick(&CALL_MICROS)),
            random,
            processes: vec![ProcessState::default()],
            threads: Vec::new(),
            current: 0,
            runnable: Vec::new(),
            unparked: None,
            queues: BTreeMap::new(),
            arrivals: 0,
            deadlines: BTreeSet::new(),
            process_of_next_thread: Some(Process(0)),
        };
        threads.add(0);
        threads.choose();
        threads
    }

    pub fn now(&self) -> Duration {
        self.now
    }

    pub fn advance(&mut self, time: Duration) {
        self.now += time;
    }

    /// Reading a clock takes no time, so that logging does not change a run.
    pub fn monotonic_clock(&self) -> Duration {
        UPTIME + self.now
    }

    pub fn wall_clock(&mut self) -> Duration {
        let error_ms = self.own_process().wall_clock_error_ms;
        let start_ms = (WALL_START.as_millis() as u64).saturating_add_signed(error_ms);
        Duration::from_millis(start_ms) + self.now
    }

    pub fn fill_randomly(&mut self, bytes: &mut [u8]) {
        let random = &mut self.threads[self.current].random;
        bytes.fill_with(|| random.number() as u8);
    }

    pub fn current(&self) -> ThreadId {
        self.current
    }

    pub fn current_process(&self) -> Process {
        self.threads[self.current].process
    }

    pub fn own_process(&mut self) -> &mut ProcessState {
        self.process(self.current_process())
    }

    pub fn process(&mut self, process: Process) -> &mut ProcessState {
        &mut self.processes[process.0]
    }

    pub fn add_process(&mut self, name: String) -> Process {
        self.processes.push(ProcessState {
            name,
            ..ProcessState::default()
        });
        Process(self.processes.len() - 1)
    }

    pub fn put_next_thread_into(&mut self, process: Process) {
        self.process_of_next_thread = Some(process);
    }

    pub fn add(&mut self, handle: usize) -> ThreadId {
        let process = self
            .process_of_next_thread
            .take()
            .unwrap_or_else(|| self.current_process());
        let id = self.threads.len();
        self.threads.push(Thread {
            process,
            handle: Some(handle),
            wait: None,
            wake_up: WakeUp::Event,
            random: Random(self.random.number()),
        });
        self.runnable.push(id);
        id
    }

    /// `None` if the thread has ended.
    pub fn find(&self, handle: usize) -> Option<ThreadId> {
        self.threads
            .iter()
            .rposition(|it| it.handle == Some(handle))
    }

    pub fn exit(&mut self) {
        self.threads[self.current].handle = None;
        self.wake(Queue::Exit(self.current), 1);
    }

    /// Ends all its threads except the current one.
    pub fn kill(&mut self, process: Process) {
        self.process(process).suspended.clear();
        self.runnable
            .retain(|id| self.threads[*id].process != process);
        for id in 0..self.threads.len() {
            if self.threads[id].process == process {
                self.end_wait(id);
            }
        }
    }

    pub fn set_paused(&mut self, process: Process, is_paused: bool) {
        let state = &mut self.processes[process.0];
        state.is_paused = is_paused;
        self.runnable.append(&mut state.suspended);
    }

    pub fn wait(&mut self, queue: Queue, limit: Option<Duration>) {
        self.arrivals += 1;
        let place = (queue, self.arrivals);
        let deadline = limit.map(|limit| self.now.saturating_add(limit));
        self.queues.insert(place, self.current);
        self.deadlines.extend(deadline.map(|it| (it, self.current)));
        let earlier = self.threads[self.current]
            .wait
            .replace(Wait { place, deadline });
        assert!(earlier.is_none(), "a running thread does not wait");
    }

    /// Why the last wait of the current thread has ended.
    pub fn wake_up(&self) -> WakeUp {
        self.threads[self.current].wake_up
    }

    /// Returns the number of woken threads.
    pub fn wake(&mut self, queue: Queue, limit: usize) -> usize {
        for woken in 0..limit {
            let Some((_, &id)) = self.queues.range((queue, 0)..(queue, u64::MAX)).next() else {
                return woken;
            };
            self.make_runnable(id, WakeUp::Event);
            if let Queue::Parked(_) = queue {
                self.unparked = self.runnable.pop();
            }
        }
        limit
    }

    fn make_runnable(&mut self, id: ThreadId, wake_up: WakeUp) {
        self.end_wait(id);
        self.threads[id].wake_up = wake_up;
        self.runnable.push(id);
    }

    fn end_wait(&mut self, id: ThreadId) {
        if let Some(wait) = self.threads[id].wait.take() {
            self.queues.remove(&wait.place);
            if let Some(deadline) = wait.deadline {
                self.deadlines.remove(&(deadline, id));
            }
        }
    }

    /// The current thread gives up its turn, and can have another one.
    pub fn requeue(&mut self) {
        self.runnable.push(self.current);
    }

    pub fn is_preempted(&mut self) -> bool {
        self.now += self.call_time;
        self.unparked.is_some() || self.random.chance(PREEMPT_ONE_IN)
    }

    pub fn stall(&mut self) -> Option<Duration> {
        let stalls = self.random.chance(STALL_ONE_IN);
        stalls.then(|| Duration::from_micros(self.random.below(LONGEST_STALL_MICROS)))
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Makes a thread the current one, if any can run now.
    pub fn choose(&mut self) -> Option<ThreadId> {
        while let Some(&(deadline, id)) = self.deadlines.first()
            && deadline <= self.now
        {
            self.make_runnable(id, WakeUp::Timeout);
        }
        loop {
            let id = self.unparked.take().or_else(|| self.take_runnable())?;
            let process = self.process(self.threads[id].process);
            if !process.is_paused {
                self.current = id;
                self.now += self.call_time;
                return Some(id);
            }
            process.suspended.push(id);
        }
    }

    fn take_runnable(&mut self) -> Option<ThreadId> {
        if self.runnable.is_empty() && self.wake(Queue::Idle, 1) == 0 {
            return None;
        }
        let position = self.random.below(self.runnable.len() as u64);
        Some(self.runnable.swap_remove(position as usize))
    }
}
