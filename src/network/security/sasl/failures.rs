//! Slows down failed logins from the same address, so that passwords cannot be tried quickly. Pure.
//!
//! Only failures wait. Users with the right password are never delayed, even if another program at
//! their address fails.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use klamm_base::time::Mono;

/// Failures are forgotten this long after the last one.
const MEMORY: Duration = Duration::from_secs(60);
/// Longest delay. A client must be able to read the reason before its time for the login is over.
const LONGEST: Duration = Duration::from_secs(5);
/// Maximum number of addresses.
const ADDRESSES: usize = 10_000;

#[derive(Debug, Default)]
pub struct Failures {
    recent: HashMap<IpAddr, Recent>,
}

#[derive(Debug)]
struct Recent {
    count: u32,
    last: Mono,
}

impl Failures {
    /// Records a failure. Returns how long its response must wait: `delay` for the first failures,
    /// then twice as long for each further one.
    pub fn add(&mut self, address: IpAddr, delay: Duration, now: Mono) -> Duration {
        const FREE: u32 = 3;
        let address = network(address);
        if self.recent.len() >= ADDRESSES && !self.recent.contains_key(&address) {
            self.recent
                .retain(|_, recent| now.since(recent.last) < MEMORY);
            if self.recent.len() >= ADDRESSES {
                return LONGEST.max(delay);
            }
        }
        let recent = self.recent.entry(address).or_insert(Recent {
            count: 0,
            last: now,
        });
        if now.since(recent.last) >= MEMORY {
            recent.count = 0;
        }
        (recent.count, recent.last) = (recent.count.saturating_add(1), now);
        let doublings = recent.count.saturating_sub(FREE).min(16);
        delay.saturating_mul(1 << doublings).min(LONGEST.max(delay))
    }
}

/// A host can have all IPv6 addresses with the same first half.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64)),
        ip => ip,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_millis(100);

    fn add(failures: &mut Failures, address: &str, second: u64) -> u128 {
        let now = Mono::from_millis(second * 1000);
        failures
            .add(address.parse().unwrap(), DELAY, now)
            .as_millis()
    }

    #[test]
    fn failures_from_one_address_take_longer_and_longer() {
        let mut failures = Failures::default();
        let delays: Vec<_> = (0..12)
            .map(|at| add(&mut failures, "10.0.0.1", at))
            .collect();
        assert_eq!(delays[..6], [100, 100, 100, 200, 400, 800]);
        assert_eq!(delays[11], 5000);
        assert_eq!(add(&mut failures, "10.0.0.2", 12), 100);
        assert_eq!(add(&mut failures, "10.0.0.1", 71), 100, "forgotten");
    }

    #[test]
    fn addresses_of_one_network_count_together() {
        let mut failures = Failures::default();
        for host in 0..4 {
            add(&mut failures, &format!("2001:db8::{host}"), 0);
        }
        assert_eq!(add(&mut failures, "2001:db8::ffff", 0), 400);
        assert_eq!(add(&mut failures, "2001:db8:1::1", 0), 100);
    }

    #[test]
    fn number_of_addresses_is_limited() {
        let mut failures = Failures::default();
        for number in 0..ADDRESSES as u32 + 5 {
            failures.add(IpAddr::from(number.to_be_bytes()), DELAY, Mono::ZERO);
        }
        assert_eq!(failures.recent.len(), ADDRESSES);
        assert_eq!(add(&mut failures, "1.1.1.1", 0), 5000);
        assert_eq!(add(&mut failures, "1.1.1.1", 61), 100);
    }
}
