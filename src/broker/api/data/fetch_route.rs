//! The part of Fetch for consumers that read from followers (KIP-392), from version 11 on.

use kafka_protocol::messages::FetchRequest;

use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_replica::fetch::PartitionFetch;
use klamm_replica::fetch_route::{RemoteConsumer, Route};
use klamm_replica::fetch_session::FetchPartition;

const SINCE: i16 = 11;

/// The route of one request.
pub(super) struct FetchRoute {
    pub(super) route: Route,
    has_rack: bool,
}

impl FetchRoute {
    /// `None` if only leaders serve this request.
    pub(super) fn of(cx: &Context, request: &FetchRequest) -> Option<Self> {
        let (broker, rack) = (cx.broker(), request.rack_id.as_str());
        let has_selector = broker.config().replication.replica_selector.is_some();
        if cx.version() < SINCE || (!has_selector && rack.is_empty()) {
            return None;
        }
        let image = broker.metadata.image().clone();
        let own_rack = image.broker(broker.id).and_then(|own| own.rack.as_deref());
        let is_near = own_rack == Some(rack);
        // A follower serves its own rack without the selector, which the leader may have got first.
        if !has_selector && !is_near {
            return None;
        }
        let is_isolated = broker.is_isolated();
        let may_redirect = !rack.is_empty() && !is_near && !is_isolated;
        let consumer = may_redirect.then(|| RemoteConsumer {
            rack: rack.into(),
            listener: cx.session.listener.clone(),
            redirects: cx.session.redirects.get_or_init(Default::default).clone(),
            now: broker.clock.mono(),
        });
        Some(Self {
            route: Route {
                image,
                broker_id: broker.id,
                is_isolated,
                consumer,
            },
            has_rack: !rack.is_empty(),
        })
    }

    /// Call it for each result of a response that is sent.
    pub(super) fn finish(&self, wanted: &FetchPartition, fetch: &mut PartitionFetch) {
        let PartitionFetch::Read(read) = fetch else {
            return;
        };
        if read.preferred_replica.is_none() {
            return;
        }
        if !self.has_rack {
            // Such a client may ignore the preferred replica.
            *fetch = PartitionFetch::Failed(ErrorCode::NotLeaderOrFollower);
        } else if let (None, Some(consumer)) = (read.leader, &self.route.consumer) {
            let partition = (read.partition.topic_id(), wanted.partition);
            let mut redirects = consumer.redirects.lock();
            redirects.sent(partition, wanted.fetch_offset, consumer.now);
        }
    }
}
