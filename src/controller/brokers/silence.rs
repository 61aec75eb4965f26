//! Which silence counts against the session of a broker (decision 0045). The metadata quorum knows
//! more about that than the heartbeats of brokers show.

use std::time::Duration;

use crate::Controller;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_base::time::Mono;

impl Controller {
    /// Counts the time for which the previous controller was silent before this one became active.
    pub(crate) fn count_silence(&mut self, previous: BrokerId, silence: Duration, now: Mono) {
        self.heartbeats.shorten(previous, silence, now);
    }

    /// If no node reaches this controller, the cause is probably its own port. It then keeps the
    /// sessions of the nodes that are `running`: they still answer its own messages. Call this before
    /// sessions expire. Returns whether the controller should hand over.
    pub(crate) fn keep_sessions(
        &mut self,
        since_last_request: Duration,
        running: impl FnOnce() -> Vec<BrokerId>,
        now: Mono,
    ) -> bool {
        !has_bug(Bug::UnreachableControllerLeads)
            && self
                .heartbeats
                .keep_sessions(since_last_request, running, now)
    }

    /// No heartbeat is answered while the controller waits for its disk. After such a wait, it keeps the
    /// sessions of the `running` nodes.
    pub(crate) fn excuse_silence(
        &mut self,
        waited: Duration,
        running: impl FnOnce() -> Vec<BrokerId>,
        now: Mono,
    ) {
        self.heartbeats.excuse(waited, running, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    const STEP: Duration = Duration::from_millis(50);

    /// Lets time pass on the controller, node 1. Only the `beating` brokers send heartbeats, and the
    /// `running` ones answer the quorum. Returns the fenced brokers, and whether it should hand over.
    fn pass(
        world: &mut World,
        time: Duration,
        beating: &[BrokerId],
        running: &[BrokerId],
    ) -> (Vec<BrokerId>, bool) {
        let (begun, mut transfers_leadership) = (world.now, false);
        while world.now.since(begun) < time {
            world.now = world.now + STEP;
            for id in beating {
                world.beat(*id, false, false);
            }
            let (controller, now) = (&mut world.controller, world.now);
            let last_request = if beating == [1] { begun } else { now };
            transfers_leadership |=
                controller.keep_sessions(now.since(last_request), || running.into(), now);
            while world.controller.next_stale(now).is_some() {
                let decision = world.controller.on_time(&world.image, now);
                world.take(decision);
            }
        }
        let fenced = world.image.brokers().values().filter(|it| it.fenced);
        (fenced.map(|it| it.id).collect(), transfers_leadership)
    }

    fn world() -> (World, Duration) {
        let world = World::new(&[1, 2, 3]);
        let config = &world.controller.config.replication;
        let session = klamm_base::time::millis(config.broker_session_timeout_ms);
        (world, session)
    }

    #[test]
    fn controller_that_no_node_reaches_fences_only_silent_nodes_and_transfers_leadership() {
        let (mut world, session) = world();
        assert_eq!(pass(&mut world, session * 3, &[1], &[2]), (vec![3], true));
    }

    #[test]
    fn broker_without_heartbeats_is_fenced_while_another_one_reaches_the_controller() {
        let (mut world, session) = world();
        let outcome = pass(&mut world, session + STEP, &[1, 2], &[2, 3]);
        assert_eq!(outcome, (vec![3], false));
    }

    #[test]
    fn controller_that_has_waited_for_its_disk_fences_only_silent_nodes() {
        let (mut world, session) = world();
        world.now = world.now + session;
        let now = world.now;
        world.controller.excuse_silence(session, || vec![2], now);
        assert_eq!(pass(&mut world, STEP, &[1], &[]), (vec![3], false));
    }

    #[test]
    fn previous_controller_gets_only_the_rest_of_its_session() {
        for (thirds_passed, rest_in_sixths) in [(2, 2), (30, 1)] {
            let (mut world, session) = world();
            let silence = session / 3 * thirds_passed;
            world.controller.count_silence(3, silence, world.now);
            let rest = session / 6 * rest_in_sixths;
            assert!(pass(&mut world, rest, &[1, 2], &[2]).0.is_empty());
            assert_eq!(pass(&mut world, STEP, &[1, 2], &[2]).0, [3]);
        }
    }
}
