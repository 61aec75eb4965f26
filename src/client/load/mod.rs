//! A load generator for any broker that speaks Kafka's protocol; `klamm bench` is its command.
//!
//! It measures brokers, not client libraries: requests are encoded once and patched in place,
//! responses are read up to their error codes, and the first error ends the run. [`engine`] drives
//! connections, and [`exchange`] defines what is sent on them. [`measure`] opens all connections,
//! starts all threads at one moment, and reads the broker's CPU time at both ends of the window.
//!
//! TLS, SASL and compression are not supported, because they cost the same with every broker.

pub mod admin;
mod answer;
pub mod batch;
pub mod blocking;
mod connection;
mod engine;
pub mod error;
pub mod exchange;
pub mod figure;
pub mod frame;
mod pace;
pub mod process;
pub mod series;
pub mod transactions;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Barrier, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use self::connection::Connection;
use self::engine::{Lane, drive};
use self::error::Result;
use self::exchange::Exchange;
use self::figure::{Cpu, Figure};
use self::pace::Pace;
use self::process::{Process, Usage};
use self::series::{Series, Window};

/// Default number of requests in flight on a connection, as with Kafka's producers.
pub const DEPTH: usize = 5;
/// The same at a fixed rate, where a stalled broker must not slow the generator down.
pub const DEPTH_AT_RATE: usize = 64;

/// A broker under measurement.
#[derive(Clone, Debug)]
pub struct Broker {
    pub name: String,
    pub address: String,
    /// `None` if it runs on another machine or as another user: then only the connections are
    /// measured.
    pub process: Option<Process>,
    /// The other nodes of its cluster on this machine. CPU time and memory are those of the whole
    /// cluster.
    pub others: Vec<Process>,
}

impl Broker {
    /// CPU time of the cluster since its start.
    fn cpu(&self) -> Result<Option<Duration>> {
        let all = self.process.iter().chain(&self.others);
        let cpu: Vec<Duration> = all.map(Process::cpu).collect::<Result<_>>()?;
        Ok(self.process.map(|_| cpu.iter().sum()))
    }

    /// Memory and other resources of the cluster.
    pub fn usage(&self) -> Result<Option<Usage>> {
        let Some(process) = self.process else {
            return Ok(None);
        };
        let mut usage = process.usage()?;
        for other in &self.others {
            usage.add(&other.usage()?);
        }
        Ok(Some(usage))
    }
}

/// How to measure.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Threads of the generator.
    pub threads: usize,
    /// Load before the window.
    pub warmup: Duration,
    /// Length of the window.
    pub seconds: Duration,
    /// Whether to write dirty pages of earlier figures to disk first. They slow the same broker
    /// down to a fraction.
    pub sync_first: bool,
}

impl Plan {
    /// Waits until the disks are calm.
    pub fn settle(&self) {
        if self.sync_first {
            rustix::fs::sync();
        }
    }
}

/// The rate of a connection; becomes a [`Pace`] once the start time is known.
#[derive(Clone, Copy, Debug)]
pub enum Tempo {
    Closed,
    /// Lane `lane` of `lanes` that share `rate` requests per second.
    Rate {
        rate: f64,
        lane: usize,
        lanes: usize,
    },
    Follow,
}

/// An open connection with its exchange.
pub struct Seat {
    pub connection: Connection,
    pub exchange: Box<dyn Exchange>,
    pub tempo: Tempo,
    pub series: usize,
}

impl Seat {
    pub fn open(
        address: &str,
        depth: usize,
        exchange: impl Into<Box<dyn Exchange>>,
        tempo: Tempo,
        series: usize,
    ) -> Result<Self> {
        let exchange = exchange.into();
        let connection = Connection::open(address, depth, exchange.template())?;
        Ok(Self {
            connection,
            exchange,
            tempo,
            series,
        })
    }

    fn into_lane(self, start: Instant, window: Window) -> Lane {
        let pace = match self.tempo {
            Tempo::Closed => Pace::Closed { left: None },
            Tempo::Rate { rate, lane, lanes } => Pace::rate(rate, lane, lanes, start, window.to),
            Tempo::Follow => Pace::Follow,
        };
        Lane {
            connection: self.connection,
            exchange: self.exchange,
            pace,
            series: self.series,
        }
    }
}

/// Lets threads wait for each other and for the start time.
struct StartingLine {
    barrier: Barrier,
    start: OnceLock<(Instant, Window)>,
    /// A thread could not open its connections, or has ended.
    over: AtomicBool,
}

/// Measures `broker` under the load that `seats` opens for each thread (by its number), and names
/// the series that the load counts for.
// Not generic, or the measuring threads would be compiled in the unoptimized caller.
pub fn measure(
    broker: &Broker,
    plan: &Plan,
    names: &[&'static str],
    seats: &(dyn Fn(usize) -> Result<Vec<Seat>> + Sync),
) -> Result<Figure> {
    measure_by(broker, plan, plan.threads, names, |thread| {
        let seats = seats(thread)?;
        Ok(move |start, window, series: &mut [Series]| {
            let lanes = seats
                .into_iter()
                .map(|seat| seat.into_lane(start, window))
                .collect();
            drive(lanes, Some(window), series)
        })
    })
}

/// As [`measure`], but with `threads` threads of another kind: `prepare` sets each one up and
/// returns a function that runs from the start to the end of the window and counts into the series.
fn measure_by<F, W>(
    broker: &Broker,
    plan: &Plan,
    threads: usize,
    names: &[&'static str],
    prepare: F,
) -> Result<Figure>
where
    F: Fn(usize) -> Result<W> + Sync,
    W: FnOnce(Instant, Window, &mut [Series]) -> Result<()>,
{
    plan.settle();
    let line = StartingLine {
        barrier: Barrier::new(threads + 1),
        start: OnceLock::new(),
        over: AtomicBool::new(false),
    };
    let main = thread::current();
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads)
            .map(|number| {
                let (line, prepare, main) = (&line, &prepare, &main);
                scope.spawn(move || {
                    let outcome = line.work(names, || prepare(number));
                    line.over.store(true, Ordering::SeqCst);
                    main.unpark();
                    outcome
                })
            })
            .collect();
        let cpu = line.watch(broker, plan);
        let mut series: Vec<Series> = names.iter().map(|name| Series::new(name)).collect();
        for worker in workers {
            let measured = worker
                .join()
                .expect("workers return errors and do not panic")?;
            series
                .iter_mut()
                .zip(&measured)
                .for_each(|(sum, part)| sum.absorb(part));
        }
        let seconds = plan.seconds.as_secs_f64();
        let mut figure = Figure::default();
        series
            .into_iter()
            .for_each(|series| figure.push_series(series, seconds));
        figure.push_cpu(cpu?, seconds);
        if let Some(usage) = broker.usage()? {
            figure.push_usage(&usage);
        }
        Ok(figure)
    })
}

impl StartingLine {
    /// The steps of a worker: prepare, wait for the others, run.
    fn work<W>(
        &self,
        names: &[&'static str],
        prepare: impl FnOnce() -> Result<W>,
    ) -> Result<Vec<Series>>
    where
        W: FnOnce(Instant, Window, &mut [Series]) -> Result<()>,
    {
        let ready = prepare();
        if ready.is_err() {
            self.over.store(true, Ordering::SeqCst);
        }
        self.barrier.wait();
        self.barrier.wait();
        let (work, mut series) = (
            ready?,
            names
                .iter()
                .map(|name| Series::new(name))
                .collect::<Vec<_>>(),
        );
        // Not set if another thread failed to prepare.
        if let Some((start, window)) = self.start.get() {
            work(*start, *window, &mut series)?;
        }
        Ok(series)
    }

    /// Sets the start time and reads CPU times at both ends of the window.
    fn watch(&self, broker: &Broker, plan: &Plan) -> Result<Cpu> {
        self.barrier.wait();
        let start = Instant::now();
        let window = Window::starting(start, plan.warmup, plan.seconds);
        if !self.over.load(Ordering::SeqCst) {
            self.start
                .set((start, window))
                .expect("only this thread sets the start");
        }
        self.barrier.wait();
        let read = || -> Result<_> { Ok((broker.cpu()?, klamm_base::system::cpu_time())) };
        self.sleep_until(window.from);
        let before: (Option<Duration>, Duration) = read()?;
        self.sleep_until(window.to);
        let after = read()?;
        let broker = before
            .0
            .zip(after.0)
            .map(|(before, after)| after.saturating_sub(before));
        Ok(Cpu {
            broker,
            generator: after.1.saturating_sub(before.1),
        })
    }

    /// Returns early if a worker ends: all of them end after the window unless there was an error.
    fn sleep_until(&self, until: Instant) {
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.over.load(Ordering::SeqCst) {
                return;
            }
            thread::park_timeout(left);
        }
    }
}

/// Sends `requests` requests on each connection as fast as possible, without measuring.
pub fn fill(seats: Vec<Seat>, requests: u64) -> Result<()> {
    let lane = |seat: Seat| Lane {
        connection: seat.connection,
        exchange: seat.exchange,
        pace: Pace::Closed {
            left: Some(requests),
        },
        series: seat.series,
    };
    drive(
        seats.into_iter().map(lane).collect(),
        None,
        &mut [Series::new("")],
    )
}
