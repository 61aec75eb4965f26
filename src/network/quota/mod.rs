//! Client quotas: how fast users, client ids and addresses may send and receive
//! (`ClientQuotaManager`, `ControllerMutationQuotaManager`, `ConnectionQuotas`).
//!
//! Pure: the time is an argument. Each broker measures on its own, so a client that uses several
//! brokers has its quota on each of them.
//!
//! Invariants: while no quota is set, a request costs one atomic load; the number of measured
//! clients is bounded.

mod connections;
pub mod entity;
mod key;
mod limits;
mod meter;
mod rate;
mod recent;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

pub use connections::Arrival;
pub use key::{CONNECTION_CREATION_RATE, QuotaKind, check};
pub use limits::Client;

use self::connections::Connections;
use self::limits::Limits;
use self::meter::{Meter, Sharers, SharersRef};
use self::rate::Window;
use self::recent::Recent;
use klamm_base::config::def::quota::QuotaConfig;
use klamm_base::metadata::access::AccessImage;
use klamm_base::metrics::quota::{QuotaGauges, ThrottledClient};
use klamm_base::time::Mono;

/// The quotas of a cluster, and what the clients of this broker use.
#[derive(Debug)]
pub struct Quotas {
    /// Whether a quota of clients is set.
    is_set: AtomicBool,
    limits: ArcSwap<Limits>,
    meters: [Mutex<Recent<Sharers, Meter>>; QuotaKind::ALL.len()],
    window: Window,
    mutation_window: Window,
    connections: Connections,
}

/// How a fetch response is limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchVerdict {
    /// Send it. The client is throttled afterwards if the time is not zero.
    Send(Duration),
    /// Send an empty response in its place, and throttle the client.
    Withhold(Duration),
}

fn ms(now: Mono) -> u64 {
    now.as_nanos() / 1_000_000
}

impl Quotas {
    pub fn new(config: &QuotaConfig) -> Self {
        let window = Window::new(config.quota_window_num, config.quota_window_size_seconds);
        Self {
            is_set: AtomicBool::new(false),
            limits: ArcSwap::default(),
            meters: Default::default(),
            window,
            mutation_window: Window::new(
                config.controller_quota_window_num,
                config.controller_quota_window_size_seconds,
            ),
            connections: Connections::new(window, config.max_connection_creation_rate),
        }
    }

    /// Applies changed quotas and the current configuration.
    pub fn follow(&self, access: &AccessImage, config: &QuotaConfig) {
        let mut limits = Limits::clone(&self.limits.load());
        limits.follow(access.quotas_by_entity());
        let is_set = limits.has_clients();
        self.connections
            .configure(config.max_connection_creation_rate, limits.has_addresses());
        self.limits.store(limits.into());
        self.is_set.store(is_set, Relaxed);
    }

    /// Whether a quota of clients is set, so that requests must be charged.
    pub fn is_set(&self) -> bool {
        self.is_set.load(Relaxed)
    }

    /// Calls `measure` with the quota of a client, if it has one.
    fn with<T>(
        &self,
        kind: QuotaKind,
        client: Client<'_>,
        now_ms: u64,
        measure: impl FnOnce(&mut Meter, f64) -> T,
    ) -> Option<T> {
        let limits = self.limits.load();
        let (sharers, limit) = limits.of_client(kind, client)?;
        let sharers = SharersRef::of(sharers);
        let mut meters = self.meters[kind as usize].lock();
        let meter = meters.entry(&sharers, now_ms, || sharers.to_owned());
        Some(measure(meter, limit))
    }

    /// Charges the bytes of a produce request. Returns how long the client is throttled.
    pub fn produced(&self, client: Client<'_>, bytes: usize, now: Mono) -> Duration {
        self.charge(QuotaKind::Produce, client, bytes as f64, u64::MAX, now)
    }

    /// Charges the time of a request handler. Returns how long the client is throttled, which is at
    /// most one sample, as in Kafka.
    pub fn handled(&self, client: Client<'_>, took: Duration, now: Mono) -> Duration {
        let percent = took.as_secs_f64() * 100.0;
        let most_ms = self.window.sample_ms();
        self.charge(QuotaKind::Request, client, percent, most_ms, now)
    }

    /// How long a client is still throttled. For clients without a connection that could be muted.
    pub fn remaining_throttle(&self, kind: QuotaKind, client: Client<'_>, now: Mono) -> Duration {
        let now_ms = ms(now);
        let remaining = |meter: &mut Meter, _| meter.remaining_throttle_ms(now_ms);
        Duration::from_millis(self.with(kind, client, now_ms, remaining).unwrap_or(0))
    }

    fn charge(
        &self,
        kind: QuotaKind,
        client: Client<'_>,
        value: f64,
        most_ms: u64,
        now: Mono,
    ) -> Duration {
        let now_ms = ms(now);
        let throttle_ms = self.with(kind, client, now_ms, |meter, limit| {
            meter.rate.record(self.window, value, now_ms);
            let excess = meter.rate.excess_ms(self.window, limit, now_ms);
            let throttle_ms = excess.min(most_ms);
            meter.throttled(throttle_ms, now_ms);
            throttle_ms
        });
        Duration::from_millis(throttle_ms.unwrap_or(0))
    }

    /// How many bytes a client should fetch at most. `None` if it has no quota.
    ///
    /// This is what it can fetch now without being throttled, but at least the quota of 100 ms, so
    /// that it does not send very many requests. Kafka allows the quota of the whole window;
    /// clients with large fetches then reach only half of their quota.
    pub fn most_fetched(&self, client: Client<'_>, now: Mono) -> Option<usize> {
        let now_ms = ms(now);
        self.with(QuotaKind::Fetch, client, now_ms, |meter, limit| {
            let room = meter.rate.room(self.window, limit, now_ms);
            room.max(limit / 10.0).max(1.0) as usize
        })
    }

    /// Charges the bytes of a fetch response, if it may be sent.
    ///
    /// A single batch can be larger than the quota of a whole window. It is sent if the client has
    /// not fetched anything else in the window. Kafka never sends such a batch.
    pub fn fetched(&self, client: Client<'_>, bytes: usize, now: Mono) -> FetchVerdict {
        let (now_ms, bytes) = (ms(now), bytes as f64);
        let verdict = self.with(QuotaKind::Fetch, client, now_ms, |meter, limit| {
            let is_first = meter.rate.sum(self.window, now_ms) <= 0.0;
            meter.rate.record(self.window, bytes, now_ms);
            let throttle_ms = meter.rate.excess_ms(self.window, limit, now_ms);
            meter.throttled(throttle_ms, now_ms);
            let throttle = Duration::from_millis(throttle_ms);
            if throttle_ms == 0 || is_first {
                return FetchVerdict::Send(throttle);
            }
            meter.rate.record(self.window, -bytes, now_ms);
            FetchVerdict::Withhold(throttle)
        });
        verdict.unwrap_or(FetchVerdict::Send(Duration::ZERO))
    }

    /// Charges fetched bytes that must be sent, because a share consumer holds their locks.
    pub fn delivered(&self, client: Client<'_>, bytes: usize, now: Mono) -> Duration {
        let now_ms = ms(now);
        let throttle_ms = self.with(QuotaKind::Fetch, client, now_ms, |meter, limit| {
            meter.rate.record(self.window, bytes as f64, now_ms);
            let throttle_ms = meter.rate.excess_ms(self.window, limit, now_ms);
            meter.throttled(throttle_ms, now_ms);
            throttle_ms
        });
        Duration::from_millis(throttle_ms.unwrap_or(0))
    }

    /// Charges partitions that a client creates or deletes. Returns how long it is throttled.
    ///
    /// # Errors
    /// If `is_strict`, a client that has used up its quota is refused, and nothing is charged.
    /// Otherwise, it is only throttled. The error says for how long.
    pub fn mutated(
        &self,
        client: Client<'_>,
        partitions: usize,
        is_strict: bool,
        now: Mono,
    ) -> Result<Duration, Duration> {
        let (now_ms, window) = (ms(now), self.mutation_window);
        let charged = self.with(
            QuotaKind::ControllerMutation,
            client,
            now_ms,
            |meter, limit| {
                let debt_ms = meter.tokens.excess_ms(window, limit, now_ms);
                if is_strict && debt_ms > 0 {
                    meter.throttled(debt_ms, now_ms);
                    return Err(Duration::from_millis(debt_ms));
                }
                meter.tokens.take(window, limit, partitions as f64, now_ms);
                if is_strict {
                    return Ok(Duration::ZERO);
                }
                let throttle_ms = meter.tokens.excess_ms(window, limit, now_ms);
                meter.throttled(throttle_ms, now_ms);
                Ok(Duration::from_millis(throttle_ms))
            },
        );
        charged.unwrap_or(Ok(Duration::ZERO))
    }

    /// Takes back a charge for partitions that were not created or deleted.
    pub fn not_mutated(&self, client: Client<'_>, partitions: usize, now: Mono) {
        let (now_ms, window) = (ms(now), self.mutation_window);
        self.with(
            QuotaKind::ControllerMutation,
            client,
            now_ms,
            |meter, limit| {
                meter
                    .tokens
                    .take(window, limit, -(partitions as f64), now_ms)
            },
        );
    }

    /// Decides about a new connection, before anything is read from it.
    pub fn connected(&self, address: std::net::IpAddr, now: Mono) -> Arrival {
        let limit = || self.limits.load().of_address(address.to_canonical());
        self.connections
            .arrived(address.to_canonical(), limit, ms(now))
    }

    /// The state of one kind of quota, for the metrics.
    pub fn gauges(&self, kind: QuotaKind, now: Mono) -> QuotaGauges {
        let now_ms = ms(now);
        let mut gauges = QuotaGauges::default();
        for (sharers, meter) in self.meters[kind as usize].lock().iter_mut() {
            gauges.throttled += usize::from(meter.is_throttled(now_ms));
            let throttle_time_ms = meter.throttle_time_ms(now_ms);
            if throttle_time_ms > 0.0 {
                gauges.clients.push(ThrottledClient {
                    user: sharers.user.clone(),
                    client_id: sharers.client_id.clone(),
                    throttle_time_ms,
                });
            }
        }
        gauges
    }
}

#[cfg(test)]
mod tests;
