//! Other brokers that are failing or have just failed. Metadata responses take them into account, so
//! that clients find the new leaders with their first request (decision 0013).

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;

/// A killed broker is fenced within this time, even if a new controller must be elected first.
const FENCED_WITHIN: Duration = Duration::from_millis(500);
/// librdkafka asks for the leaders of unavailable partitions once a second.
const NOTICED_WITHIN: Duration = Duration::from_millis(1500);

#[derive(Default)]
pub struct Failovers {
    /// When this broker lost its connection to a leader.
    disconnected: BTreeMap<BrokerId, Mono>,
    /// When a broker was fenced without a controlled shutdown.
    failed: BTreeMap<BrokerId, Mono>,
}

impl Failovers {
    pub fn disconnected(&mut self, leader: BrokerId, now: Mono) {
        self.disconnected.insert(leader, now);
    }

    pub fn connected(&mut self, leader: BrokerId) {
        self.disconnected.remove(&leader);
    }

    /// Notes the brokers that a change of the metadata has fenced.
    pub fn follow(&mut self, old: &MetadataImage, new: &MetadataImage, now: Mono) {
        for broker in new.brokers().values() {
            if broker.fenced && old.is_active(broker.id) {
                self.failed.insert(broker.id, now);
            }
        }
    }

    /// How long to wait for new leaders, if `image` still has a broker that seems to have failed.
    pub fn pending(&self, image: &MetadataImage, now: Mono) -> Option<Duration> {
        let unfenced = self
            .disconnected
            .iter()
            .filter(|(id, _)| image.is_active(**id));
        let until = unfenced.map(|(_, since)| *since + FENCED_WITHIN).max()?;
        (now < until).then(|| until - now)
    }

    /// Whether clients may still take this fenced broker for the leader of their partitions.
    pub fn has_just_failed(&self, id: BrokerId, now: Mono) -> bool {
        self.failed
            .get(&id)
            .is_some_and(|at| now < *at + NOTICED_WITHIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::metadata::testing::{broker, claim, replay_all};
    use klamm_base::metadata::{BrokerRegistration, MetadataRecord};

    fn with_broker_2(change: impl Fn(&mut BrokerRegistration)) -> MetadataImage {
        let (mut batch, mut registration) = (claim(1), broker(2));
        change(&mut registration);
        batch
            .records
            .push(MetadataRecord::RegisterBroker(Box::new(registration)));
        replay_all(MetadataImage::default(), &[batch])
    }

    #[test]
    fn waiting_ends_when_the_leader_is_fenced_or_answers_or_the_time_is_over() {
        let (active, fenced) = (with_broker_2(|_| {}), with_broker_2(|it| it.fenced = true));
        let (mut failovers, at) = (Failovers::default(), Mono::from_millis);
        failovers.disconnected(2, at(1000));
        assert_eq!(
            failovers.pending(&active, at(1100)),
            Some(Duration::from_millis(400))
        );
        assert_eq!(failovers.pending(&active, at(1500)), None);
        assert_eq!(failovers.pending(&fenced, at(1100)), None);
        failovers.connected(2);
        assert_eq!(failovers.pending(&active, at(1100)), None);
    }

    #[test]
    fn only_a_broker_without_a_controlled_shutdown_counts_as_failed() {
        let fenced = with_broker_2(|it| it.fenced = true);
        let (mut failovers, at) = (Failovers::default(), Mono::from_millis);
        failovers.follow(
            &with_broker_2(|it| it.in_controlled_shutdown = true),
            &fenced,
            at(0),
        );
        assert!(!failovers.has_just_failed(2, at(0)));
        failovers.follow(&with_broker_2(|_| {}), &fenced, at(0));
        failovers.follow(&fenced, &fenced, at(1000));
        assert!(failovers.has_just_failed(2, at(1499)));
        assert!(!failovers.has_just_failed(2, at(1500)));
    }
}
