//! Fences brokers whose process has ended, long before their session expires.
//!
//! A running broker keeps a connection to the active controller. If the broker closes it, or if the
//! controller is new, the controller probes the broker. A refused connection proves that the process
//! has ended. A broker that closed its connection and cannot be reached counts as ended, too, if it
//! does not return: the address of a stopped container does not refuse connections. Silence alone
//! proves nothing, so it is left to the session timeout.

use crate::Controller;
use crate::decision::Decision;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{BrokerRegistration, MetadataImage};
use klamm_base::metrics::controller::FencingCause;
use klamm_base::time::Mono;
use klamm_network::peer::Probe;

/// A broker that may have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspect {
    pub id: BrokerId,
    /// The epoch of the incarnation that may have ended.
    pub epoch: i64,
    /// When the broker closed its connection; `None` if this controller never had one.
    pub disconnected: Option<Mono>,
}

impl Controller {
    /// The brokers that a new active controller must probe: they may have ended together with the
    /// previous controller.
    pub fn suspects(&self, image: &MetadataImage) -> Vec<Suspect> {
        let unfenced = image.brokers().values().filter(|b| self.may_end(b));
        unfenced
            .map(|broker| Suspect {
                id: broker.id,
                epoch: broker.epoch,
                disconnected: None,
            })
            .collect()
    }

    /// The broker to probe after node `id` has closed its connection to this controller.
    pub fn suspect(&self, image: &MetadataImage, id: BrokerId, now: Mono) -> Option<Suspect> {
        let broker = image.broker(id).filter(|b| self.may_end(b))?;
        Some(Suspect {
            id,
            epoch: broker.epoch,
            disconnected: Some(now),
        })
    }

    /// Decides about a broker after the result of its probe.
    pub fn on_probed(
        &mut self,
        draft: &MetadataImage,
        suspect: Suspect,
        found: Probe,
    ) -> Decision<()> {
        let Suspect {
            id,
            epoch,
            disconnected,
        } = suspect;
        let mut records = Vec::new();
        let is_same = draft
            .broker(id)
            .is_some_and(|b| b.epoch == epoch && self.may_end(b));
        let has_ended = match found {
            Probe::Alive => false,
            Probe::Gone => true,
            Probe::Silent => disconnected.is_some_and(|at| self.heartbeats.is_silent(id, at)),
        };
        if is_same && has_ended {
            tracing::info!(broker = id, probe = ?found, "fencing a broker: its process has ended");
            self.because(match found {
                Probe::Gone => format!("the process of node {id} has ended"),
                _ => {
                    format!("node {id} closed its connection to the controller and does not answer")
                }
            });
            self.fence(draft, id, &mut records);
            self.metrics.fenced(FencingCause::Ended);
            self.heartbeats.fence_until_read(id, draft.offset());
            if let Some(at) = disconnected {
                self.failures.note(id, at);
            }
        }
        Decision::divisible(records, ())
    }

    fn may_end(&self, broker: &BrokerRegistration) -> bool {
        !broker.fenced && broker.id != self.node_id
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::{World, heartbeat};

    fn probed(world: &mut World, suspect: Suspect, found: Probe) -> bool {
        let decision = world.controller.on_probed(&world.image, suspect, found);
        world.take(decision);
        world.image.broker(suspect.id).unwrap().fenced
    }

    fn disconnect(world: &World, id: BrokerId) -> Suspect {
        let suspect = world.controller.suspect(&world.image, id, world.now);
        suspect.unwrap()
    }

    #[test]
    fn refused_connection_fences_a_broker_and_moves_its_leads() {
        let mut world = World::new(&[1, 2, 3]);
        world.create_on("t", &[&[2, 3]]);
        let suspect = disconnect(&world, 2);
        assert!(!probed(&mut world, suspect, Probe::Alive));
        assert!(probed(&mut world, suspect, Probe::Gone));
        assert_eq!(world.image.topic("t").unwrap().partitions[0].leader, 3);
        assert_eq!(
            world.controller.suspect(&world.image, 2, world.now),
            None,
            "fenced already"
        );
    }

    #[test]
    fn broker_that_refuses_connections_returns_only_with_the_newest_metadata() {
        let mut world = World::new(&[1, 2, 3]);
        let outdated = heartbeat(2, world.epoch_of(2), world.image.offset());
        let suspect = disconnect(&world, 2);
        let mut draft = world.image.clone();
        draft.skip_to(draft.offset() + 1);
        let decision = world.controller.on_probed(&draft, suspect, Probe::Gone);
        world.take(decision);
        for _ in 0..2 {
            let controller = &mut world.controller;
            let decision = controller.broker_heartbeat(&world.image, world.now, &outdated);
            assert!(world.take(decision).is_fenced);
        }
        assert!(!world.beat(2, false, false).is_fenced);
    }

    #[test]
    fn silent_broker_is_fenced_unless_it_returned() {
        let mut world = World::new(&[1, 2, 3]);
        let (second, third) = (disconnect(&world, 2), disconnect(&world, 3));
        world.now = world.now + Duration::from_millis(1);
        world.beat(3, false, false);
        assert!(!probed(&mut world, third, Probe::Silent));
        assert!(probed(&mut world, second, Probe::Silent));
    }

    #[test]
    fn new_controller_probes_all_other_unfenced_brokers_and_ignores_silence() {
        let mut world = World::new(&[1, 2, 3]);
        let suspect = disconnect(&world, 3);
        probed(&mut world, suspect, Probe::Gone);
        let suspects = world.controller.suspects(&world.image);
        assert_eq!(suspects.iter().map(|s| s.id).collect::<Vec<_>>(), [2]);
        assert!(!probed(&mut world, suspects[0], Probe::Silent));
        assert!(probed(&mut world, suspects[0], Probe::Gone));
    }

    #[test]
    fn probe_of_an_earlier_incarnation_has_no_effect() {
        let mut world = World::new(&[1, 2]);
        let suspect = disconnect(&world, 2);
        world.start(2, 99);
        assert!(!probed(&mut world, suspect, Probe::Gone));
    }
}
