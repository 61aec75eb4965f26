//! Limits the rate of new connections, from one address and in total. Pure.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::rate::{SampledRate, Window};
use super::recent::Recent;

/// What happens to a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    Accept,
    /// Accept it, and no further one, after this time: there are too many in total.
    AcceptAfter(Duration),
    /// Close it after this time, without reading from it: there are too many from its address. A
    /// client whose connection is closed at once would only connect again.
    CloseAfter(Duration),
}

/// The rate in total that means no limit.
const NO_LIMIT: i32 = i32::MAX;

#[derive(Debug)]
pub struct Connections {
    window: Window,
    /// Whether any limit is set.
    is_limited: AtomicBool,
    /// Limit for all addresses together.
    total_limit: AtomicI32,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    total: SampledRate,
    addresses: Recent<IpAddr, SampledRate>,
}

impl Connections {
    pub fn new(window: Window, total_limit: i32) -> Self {
        let connections = Self {
            window,
            is_limited: AtomicBool::new(false),
            total_limit: AtomicI32::new(NO_LIMIT),
            state: Mutex::default(),
        };
        connections.configure(total_limit, false);
        connections
    }

    pub fn configure(&self, total_limit: i32, limits_addresses: bool) {
        self.total_limit.store(total_limit, Relaxed);
        self.is_limited
            .store(limits_addresses || total_limit != NO_LIMIT, Relaxed);
    }

    /// `address_limit` returns the limit of the address, if there is one.
    pub fn arrived(
        &self,
        address: IpAddr,
        address_limit: impl FnOnce() -> Option<f64>,
        now_ms: u64,
    ) -> Arrival {
        if !self.is_limited.load(Relaxed) {
            return Arrival::Accept;
        }
        let (address_limit, window) = (address_limit(), self.window);
        let record = |rate: &mut SampledRate, limit| {
            rate.record(window, 1.0, now_ms);
            // At most one sample, as in Kafka.
            let wait_ms = rate
                .excess_ms(window, limit, now_ms)
                .min(window.sample_ms());
            (wait_ms > 0).then(|| Duration::from_millis(wait_ms))
        };
        let mut state = self.state.lock();
        if let Some(limit) = address_limit {
            let rate = state.addresses.entry(&address, now_ms, || address);
            if let Some(wait) = record(rate, limit) {
                rate.record(window, -1.0, now_ms);
                return Arrival::CloseAfter(wait);
            }
        }
        match self.total_limit.load(Relaxed) {
            NO_LIMIT => Arrival::Accept,
            limit => {
                record(&mut state.total, limit.into()).map_or(Arrival::Accept, Arrival::AcceptAfter)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn one_address_cannot_connect_faster_than_its_limit() {
        let connections = Connections::new(Window::new(11, 1), NO_LIMIT);
        assert_eq!(
            connections.arrived(from(1), || Some(1.0), 0),
            Arrival::Accept
        );
        connections.configure(NO_LIMIT, true);
        let arrive = |address, now| connections.arrived(from(address), || Some(2.0), now);
        // Two per second in a window of ten seconds.
        for _ in 0..20 {
            assert_eq!(arrive(1, 0), Arrival::Accept);
        }
        for _ in 0..3 {
            let wait = Duration::from_millis(500);
            assert_eq!(
                arrive(1, 0),
                Arrival::CloseAfter(wait),
                "refused ones do not count"
            );
        }
        assert_eq!(arrive(2, 0), Arrival::Accept);
        assert_eq!(arrive(1, 11_000), Arrival::Accept);
    }

    #[test]
    fn too_many_connections_in_total_are_accepted_later() {
        let connections = Connections::new(Window::new(11, 1), 1);
        let arrive = |address| connections.arrived(from(address), || None, 0);
        for address in 0..10 {
            assert_eq!(arrive(address), Arrival::Accept);
        }
        assert_eq!(arrive(10), Arrival::AcceptAfter(Duration::from_secs(1)));
        assert_eq!(arrive(11), Arrival::AcceptAfter(Duration::from_secs(1)));
    }
}
