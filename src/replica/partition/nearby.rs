//! Reads of consumers that a follower may serve (KIP-392).
//!
//! Invariants:
//! - a follower serves only while it is in sync, and only below a high watermark that a leader has
//!   confirmed since this process started. Only an unclean election can remove such records
//! - a follower never decides that an offset is out of range, or that records are lost. It sends the
//!   consumer to the leader instead

use std::sync::Arc;

use super::Partition;
use super::lock::Locked;
use super::read::{PartitionRead, ReadRequest, divergence};
use super::role::Role;
use super::state::State;
use crate::fetch_route::Route;
use klamm_base::ErrorCode;
use klamm_base::ids::NO_LEADER;

/// For this many appends after a consumer's read, a follower asks for each new high watermark at once.
const APPENDS_WITH_READERS: u8 = 8;

impl Partition {
    /// Like [`Self::read`], but the result may name another replica, and a follower may serve it.
    pub fn read_nearby(
        self: &Arc<Self>,
        request: &ReadRequest,
        route: &Route,
    ) -> Result<PartitionRead, ErrorCode> {
        let state = self.state.lock();
        let leadership = match state.role.check_epoch(request.current_leader_epoch) {
            Err(ErrorCode::NotLeaderOrFollower) => return self.serve(state, request, route),
            checked => checked?,
        };
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (id, offset) = ((self.topic_id, self.name.partition), request.offset);
        if divergence(log, request) == Ok(None)
            && offset >= log.hidden_before()
            && let Some(followers) = &leadership.followers
            && let Some(follower) = route.choose(id, offset, followers.tracker.in_sync_with(offset))
        {
            let mut read = self.start_read(log, None);
            read.preferred_replica = Some(follower);
            return Ok(read);
        }
        self.read_committed_records(state, request)
    }

    /// Reads as a follower. An offset between the high watermark and the log end offset gets no
    /// records, so the fetch waits: the leader may have a higher high watermark already.
    fn serve(
        self: &Arc<Self>,
        mut state: Locked<'_, State>,
        request: &ReadRequest,
        route: &Route,
    ) -> Result<PartitionRead, ErrorCode> {
        let (
            &Role::Follower {
                leader, in_sync, ..
            },
            Some(log),
        ) = (&state.role, &state.log)
        else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        if leader == NO_LEADER {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut back = self.start_read(log, None);
        (back.leader, back.preferred_replica) = (Some(leader), Some(leader));
        let may_serve = in_sync
            && state.is_high_watermark_confirmed
            && !(state.is_stranded || state.repair_has_failed)
            && state.is_online()
            && log.incomplete().is_none()
            && divergence(log, request) == Ok(None)
            && route.permits_follower(self.topic_id, self.name.partition);
        if !may_serve {
            return Ok(back);
        }
        state.appends_with_readers = APPENDS_WITH_READERS;
        let read = self.read_committed_records(state, request);
        Ok(read.map_or(back, |read| PartitionRead {
            leader: Some(leader),
            ..read
        }))
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::fetch::PartitionFetch;
    use crate::fetch_route::RemoteConsumer;
    use crate::isolation::Isolation;
    use crate::partition::FetchedRecords;
    use crate::testing::{NOW, OWN, Replicas, append, fetch, registration, replica_manager};
    use crate::waiters::Signal;
    use klamm_base::ids::{BrokerId, Offset};
    use klamm_base::metadata::{MetadataImage, MetadataRecord, testing};

    const NEAR: BrokerId = 2;

    /// The route at a broker, for a consumer in the rack of [`NEAR`].
    fn route(replicas: &Replicas, broker_id: BrokerId) -> Route {
        let mut near = testing::broker(NEAR);
        near.rack = Some("near".into());
        let partition = MetadataRecord::Partition {
            topic_id: crate::testing::TOPIC,
            partition: 0,
            registration: replicas.partitions[0].clone(),
        };
        let mut image = MetadataImage::default();
        let broker = MetadataRecord::RegisterBroker(Box::new(near));
        for record in [broker, testing::topic(7, "t"), partition] {
            image.replay(&record, &mut Default::default()).unwrap();
        }
        Route {
            image: Arc::new(image),
            broker_id,
            is_isolated: false,
            consumer: Some(RemoteConsumer {
                rack: "near".into(),
                listener: "PLAINTEXT".into(),
                redirects: Arc::default(),
                now: Default::default(),
            }),
        }
    }

    /// The number of batches that a consumer gets, or the replica that it is sent to.
    fn consume(replicas: &Replicas, route: &Route, offset: Offset) -> Result<usize, BrokerId> {
        let request = ReadRequest {
            offset,
            max_bytes: 10_000,
            at_least_one_batch: true,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            isolation: Isolation::ReadCommitted,
        };
        let read = replicas.partition(0).read_nearby(&request, route).unwrap();
        let read = PartitionFetch::Read(Box::new(read)).load(request.isolation);
        let PartitionFetch::Read(read) = read else {
            panic!("the read has failed")
        };
        let count = klamm_protocol::record::batches::batches(&read.records).count();
        read.preferred_replica.map_or(Ok(count), Err)
    }

    /// A leader with three records, and a follower that has them and knows that two are committed.
    fn pair() -> (Replicas, Replicas) {
        let partitions = vec![registration(OWN, &[1, 2, 3])];
        let leader = Replicas::new(partitions.clone());
        let follower = Replicas::on(replica_manager(NEAR), partitions);
        for offset in 0..3 {
            append(&leader.partition(0));
            let read = fetch(&leader.partition(0), NEAR, offset, -1).unwrap().read;
            let read = PartitionFetch::Read(Box::new(read));
            if let PartitionFetch::Read(read) = read.load(Isolation::ReadUncommitted) {
                answer(&follower, offset, read.records, offset, 0);
            }
        }
        (leader, follower)
    }

    fn answer(to: &Replicas, at: Offset, records: bytes::Bytes, committed: Offset, start: Offset) {
        let fetched = FetchedRecords {
            arrival: None,
            records,
            high_watermark: committed,
            log_start: start,
            purged_to: None,
        };
        let partition = to.partition(0);
        partition.append_as_follower(0, at, &fetched, NOW).unwrap();
    }

    fn remove_near(replicas: &mut Replicas) {
        replicas.change(|it| it.set_rare([].into(), [].into(), [].into(), [NEAR].into()));
    }

    #[test]
    fn leader_names_only_an_in_sync_follower_that_has_the_offset_and_stays() {
        let (mut leader, _) = pair();
        let at = |leader: &Replicas, offset| consume(leader, &route(leader, OWN), offset);
        assert_eq!(
            [0, 2, 3].map(|it| at(&leader, it)),
            [Err(NEAR), Err(NEAR), Ok(0)]
        );
        leader.change(|partition| partition.isr = [1, 3].into());
        assert_eq!(at(&leader, 0), Ok(0));
        leader.change(|partition| partition.isr = [1, 2, 3].into());
        assert_eq!(at(&leader, 0), Err(NEAR));
        remove_near(&mut leader);
        assert_eq!(at(&leader, 0), Ok(0));
    }

    #[test]
    fn follower_serves_committed_records_and_wakes_its_consumers() {
        let (_, follower) = pair();
        let (route, partition) = (route(&follower, NEAR), follower.partition(0));
        assert_eq!(
            partition
                .fetch_position(0, &Default::default())
                .unwrap()
                .read_to,
            None
        );
        let at = |offset| consume(&follower, &route, offset);
        assert_eq!([0, 2, 3, 4].map(at), [Ok(2), Ok(0), Ok(0), Err(OWN)]);
        assert_eq!(
            partition
                .fetch_position(0, &Default::default())
                .unwrap()
                .read_to,
            Some(2)
        );
        let signals = [Isolation::ReadUncommitted, Isolation::ReadCommitted].map(|isolation| {
            let signal = Arc::new(Signal::default());
            partition.watch_readable(isolation, signal.clone());
            signal
        });
        answer(&follower, 3, Default::default(), 3, 1);
        assert_eq!(signals.map(|signal| signal.take()), [true; 2]);
        assert_eq!([0, 2].map(at), [Err(OWN), Ok(1)]);
    }

    #[test]
    fn follower_in_doubt_sends_consumers_to_the_leader() {
        let troubles: [fn(&mut Replicas); 4] = [
            |it| drop(it.change(|partition| partition.isr = [1, 3].into())),
            remove_near,
            |it| it.partition(0).set_repair_has_failed(true),
            |it| it.partition(0).state.lock().is_stranded = true,
        ];
        for trouble in troubles {
            let (_, mut follower) = pair();
            trouble(&mut follower);
            assert_eq!(consume(&follower, &route(&follower, NEAR), 0), Err(OWN));
        }
        let (_, follower) = pair();
        let mut route = route(&follower, NEAR);
        route.is_isolated = true;
        assert_eq!(consume(&follower, &route, 0), Err(OWN));
    }

    #[test]
    fn high_watermark_from_before_a_restart_is_not_trusted() {
        let (_, mut follower) = pair();
        let mut log = follower.partition(0).take_log().unwrap();
        log.set_high_watermark(3);
        *follower.partition(0).state.lock() = State::new(Some(log), Role::unknown(-1));
        follower.apply();
        let route = route(&follower, NEAR);
        answer(&follower, 3, Default::default(), 2, 0);
        assert_eq!(consume(&follower, &route, 0), Err(OWN));
        answer(&follower, 3, Default::default(), 3, 0);
        assert_eq!(consume(&follower, &route, 0), Ok(3));
    }
}
