//! The checker: many clients produce, read, commit and run transactions at random while the broker
//! is killed. Their results are compared with Kafka's guarantees, by code that shares nothing with
//! the broker.
//!
//! One seed decides what each client does and when the broker is killed. `benches/checker.rs` runs
//! it for any length of time.

mod analysis;
mod classes;
mod faults;
mod history;
mod nemesis;
mod proxy;
mod trial;
// As in `benches/checker.rs`, so that its modules are found beside it.
mod workload;

use crate::support;

use nemesis::{OF_NETWORK, OF_PROCESSES};
use support::process::network::Network;
use trial::check;

#[test]
fn guarantees_hold_while_the_broker_is_killed() {
    check(1, None, &OF_PROCESSES, 1);
}

#[test]
fn guarantees_hold_while_brokers_of_a_cluster_are_killed() {
    check(
        3,
        None,
        &OF_PROCESSES.repeat(klamm_base::skip::repetitions(2) as usize),
        11,
    );
}

#[test]
fn guarantees_hold_while_the_network_fails() {
    if let Some(network) = Network::enter(3) {
        check(3, Some(&network), &OF_NETWORK, 2);
    }
}
