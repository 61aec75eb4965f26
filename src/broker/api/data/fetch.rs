//! Fetch v4–18: reads records for consumers.
//!
//! - v4: isolation level, last stable offset, aborted transactions (KIP-98)
//! - v5: log start offset
//! - v7: sessions (KIP-227)
//! - v9: leader epoch (KIP-320)
//! - v10: zstd
//! - v11: rack and preferred replica (KIP-392)
//! - v12: flexible, last fetched epoch and diverging epoch (KIP-595)
//! - v13: topic ids (KIP-516)
//! - v15: replica state (KIP-903)
//! - v16: leader hints (KIP-951)
//! - v17, v18: fields for followers
//!
//! Followers do not fetch; they receive a stream. A fetch with a replica id is refused.
//!
//! Steps:
//! 1. Resolve the fetch session. Its idle partitions are left out until they have progress.
//! 2. Read the partitions. Respond if there is enough data or an error, or if the client does not
//!    want to wait.
//! 3. Otherwise, wait for new data in all partitions, read again and respond.
//!
//! Records that are not in memory are loaded on the thread pool for blocking work first.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{LeaderIdAndEpoch, NodeEndpoint};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse};

use super::denied_fetch::{DeniedFetch, may_read};
use super::fetch_messages::{session_request, topic_responses};
use super::fetch_route::FetchRoute;
use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::api::throttle::fetch::FetchQuota;
use crate::doctor::causes::records::out_of_range;
use klamm_base::ErrorCode;
use klamm_base::config::topic::CompressionType;
use klamm_base::time::Mono;
use klamm_replica::fetch::{self, FetchLimits, PartitionFetch};
use klamm_replica::fetch_route::Route;
use klamm_replica::fetch_session::{
    Circumstances, FetchPartition, FetchPlan, FetchTopic, PartitionResult,
};
use klamm_replica::isolation::Isolation;
use klamm_replica::manager::HostedTopic;

/// First version that may return zstd (KIP-110).
const ZSTD_SINCE: i16 = 10;
/// Longest pause of a client whose fetch has no memory to wait for new records.
const PAUSE_FOR_RECORDS: Duration = Duration::from_millis(500);
/// The pause if it has none to wait for the disk.
const PAUSE_FOR_DISK: Duration = Duration::from_millis(100);

pub fn handle(cx: &Context, request: FetchRequest) -> Reply<FetchResponse> {
    let version = cx.version();
    let broker = cx.broker();
    let replica_id = if version >= 15 {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    if replica_id.0 >= 0 {
        let refused = ErrorCode::ClusterAuthorizationFailed;
        return Reply::Now(FetchResponse::default().with_error_code(refused.code()));
    }
    let quota = FetchQuota::of(cx, &request);
    let max_bytes = quota.at_most(
        request
            .max_bytes
            .clamp(0, broker.config().network.fetch_max_bytes),
    );
    let max_bytes = broker.response_memory.at_most(max_bytes);
    let limits = FetchLimits {
        isolation: if request.isolation_level == 1 {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        },
        // No response can be longer, so none waits to be.
        min_bytes: request.min_bytes.clamp(0, max_bytes) as usize,
        max_bytes: max_bytes as usize,
    };
    let max_wait = Duration::from_millis(request.max_wait_ms.max(0) as u64);
    let route = FetchRoute::of(cx, &request);
    let circumstances = Circumstances {
        metadata_offset: broker.metadata.image().offset(),
        reads_committed: limits.isolation == Isolation::ReadCommitted,
        is_isolated: route.as_ref().is_some_and(|it| it.route.is_isolated),
    };
    let has_session = request.session_epoch > 0;
    let planned = broker.fetch_sessions.plan(
        broker.clock.mono(),
        session_request(cx, request),
        circumstances,
    );
    let mut plan = match planned {
        Ok(plan) => plan,
        Err(code) => return Reply::Now(FetchResponse::default().with_error_code(code.code())),
    };
    let fetch = Fetch {
        session: cx.session.clone(),
        version,
        denied: DeniedFetch::take(cx.session, &mut plan),
        plan,
        has_session,
        route,
        quota,
    };
    fetch.reply(broker, limits, max_wait)
}

/// Calls `each` with the log slices in the response, in encoding order.
pub fn each_slice(response: &FetchResponse, each: &mut dyn FnMut(&Bytes)) {
    for records in response
        .responses
        .iter()
        .flat_map(|t| &t.partitions)
        .filter_map(|p| p.records.as_ref())
    {
        each(records);
    }
}

/// A fetch request with its resolved partitions.
struct Fetch {
    session: Arc<Session>,
    version: i16,
    /// Without the denied partitions until the response is built.
    plan: FetchPlan,
    has_session: bool,
    denied: DeniedFetch,
    route: Option<FetchRoute>,
    quota: FetchQuota,
}

impl Fetch {
    fn route(&self) -> Option<&Route> {
        self.route.as_ref().map(|it| &it.route)
    }

    fn reply(
        mut self,
        broker: &Broker,
        limits: FetchLimits,
        max_wait: Duration,
    ) -> Reply<FetchResponse> {
        let memory = &broker.response_memory;
        let partitions = self.plan.partitions.len();
        let (enough, held) = if fetch::is_stuck(&broker.replicas, &self.plan) {
            (None, memory.for_wait(partitions))
        } else {
            let fetched = fetch::read(&broker.replicas, &self.plan, self.route(), limits, None);
            let waits = !(max_wait.is_zero() || fetch::is_enough(&self.plan, &fetched, limits));
            if waits && let Some(held) = memory.for_wait(partitions) {
                (None, Some(held))
            } else if fetch::is_resident(&fetched) {
                let fetched = fetch::take(fetched, limits.isolation);
                let mut response = self.respond(fetched, limits.isolation);
                if waits {
                    let pause = max_wait.min(PAUSE_FOR_RECORDS).as_millis() as i32;
                    response.throttle_time_ms = response.throttle_time_ms.max(pause);
                }
                return Reply::Now(response);
            } else {
                (Some(fetched), memory.for_load(partitions))
            }
        };
        let Some(held) = held else {
            return Reply::Now(self.quota.withheld(PAUSE_FOR_DISK));
        };
        Reply::Detached(Box::pin(async move {
            let _held = held;
            let fetched = match enough {
                Some(fetched) => fetched,
                None => self.wait(limits, max_wait).await,
            };
            let fetched =
                fetch::load(&self.session.broker.replicas, fetched, limits.isolation).await;
            self.respond(fetched, limits.isolation)
        }))
    }

    async fn wait(&mut self, limits: FetchLimits, max_wait: Duration) -> Vec<PartitionFetch> {
        let Session {
            broker, sent_away, ..
        } = &*self.session;
        let is_allowed = |topic: &FetchTopic| may_read(&self.session, topic);
        let route = self.route.as_ref().map(|it| &it.route);
        let mut fetched = fetch::wait(
            &broker.replicas,
            &mut self.plan,
            &is_allowed,
            route,
            limits,
            max_wait,
        )
        .await;
        if fetched.iter().all(PartitionFetch::is_empty) && sent_away.fails_empty_fetch(broker) {
            self.plan.add_idle(true, &is_allowed);
            fetched.clear();
            fetched.resize_with(self.plan.partitions.len(), || {
                PartitionFetch::Failed(ErrorCode::NotLeaderOrFollower)
            });
        }
        fetched
    }

    fn respond(mut self, fetched: Vec<PartitionFetch>, isolation: Isolation) -> FetchResponse {
        let bytes = || fetched.iter().map(PartitionFetch::len).sum();
        let throttle_time_ms = match self.quota.charge(bytes) {
            Ok(throttle_time_ms) => throttle_time_ms,
            Err(empty) => return empty,
        };
        let fetched = std::mem::take(&mut self.denied).put_back(&mut self.plan, fetched);
        let broker = &self.session.broker;
        let mut fetched: Vec<PartitionFetch> = fetched
            .into_iter()
            .zip(&self.plan.partitions)
            .map(|(f, p)| self.refuse_zstd(f, p))
            .collect();
        if let Some(route) = &self.route {
            let results = self.plan.partitions.iter().zip(&mut fetched);
            results.for_each(|(wanted, fetch)| route.finish(wanted, fetch));
        }
        fetched
            .iter()
            .zip(&self.plan.partitions)
            .for_each(|(f, p)| self.count(f, p));
        let now = broker.clock.mono();
        self.note_reads(&fetched, now);
        let outcomes: Vec<PartitionResult> = fetched.iter().map(outcome).collect();
        let selected = broker
            .fetch_sessions
            .select(now, &self.plan, &outcomes, || broker.random_i32());
        let selection = match selected {
            Ok(selection) => selection,
            Err(code) => return FetchResponse::default().with_error_code(code.code()),
        };
        self.plan
            .set_idle(fetched.iter().map(PartitionFetch::as_read), isolation);
        let included = selection.included.into_iter();
        let included = included.map(|index| (&self.plan.partitions[index], &fetched[index]));
        let topics = topic_responses(self.version, included, isolation);
        let mut response = FetchResponse::default()
            .with_session_id(selection.session_id)
            .with_throttle_time_ms(throttle_time_ms)
            .with_responses(topics);
        let is_wrong = |it: &PartitionFetch| {
            matches!(it, PartitionFetch::Failed(ErrorCode::NotLeaderOrFollower))
        };
        let is_sent_away =
            fetched.iter().any(is_wrong) && self.session.sent_away.note_wrong_leader(broker);
        if self.version >= 16 && !is_sent_away {
            self.add_leader_hints(&mut response);
        }
        response
    }

    fn note_reads(&self, fetched: &[PartitionFetch], now: Mono) {
        let session = &self.session;
        let fetches = session.fetches.get_or_init(|| {
            let fetchers = &session.broker.doctor.fetchers;
            fetchers.add(session.client_id(), &session.actor().address)
        });
        let all = self.plan.partitions.iter().zip(fetched);
        let reads = all.filter_map(|(wanted, fetch)| Some((wanted, fetch.as_read()?)));
        fetches.note(reads, self.has_session, now);
    }

    fn count(&self, fetch: &PartitionFetch, wanted: &FetchPartition) {
        let replicas = &self.session.broker.replicas;
        match fetch {
            PartitionFetch::Read(read) => read.partition.metrics().fetched(read.len as u64),
            _ => match wanted.topic.name.as_deref().map_or_else(
                || replicas.live_topic(wanted.topic.id),
                |name| replicas.topic(name),
            ) {
                Some(topic) => {
                    topic.metrics().fetch_failed();
                    if let PartitionFetch::Failed(ErrorCode::OffsetOutOfRange) = fetch {
                        self.report_offset(&topic, wanted);
                    }
                }
                None => self.session.broker.metrics.topics.unknown().fetch_failed(),
            },
        }
    }

    /// A consumer that gets this error from a follower asks the leader.
    fn report_offset(&self, topic: &HostedTopic, wanted: &FetchPartition) {
        if !self.session.is_tool()
            && let Some(partition) = topic.partition(wanted.partition)
            && let Some(log) = partition
                .led_since()
                .ok()
                .and_then(|_| partition.readable())
            && let Some(incident) =
                out_of_range(topic.name(), wanted.partition, wanted.fetch_offset, log)
        {
            self.session.report(incident);
        }
    }

    /// Clients that do not support zstd get an error if the topic uses it (KIP-110).
    fn refuse_zstd(&self, fetch: PartitionFetch, wanted: &FetchPartition) -> PartitionFetch {
        if self.version >= ZSTD_SINCE || fetch.is_empty() {
            return fetch;
        }
        let topic = wanted
            .topic
            .name
            .as_deref()
            .and_then(|n| self.session.broker.replicas.topic(n));
        match topic.is_some_and(|t| matches!(t.config().compression, CompressionType::Zstd { .. }))
        {
            true => PartitionFetch::Failed(ErrorCode::UnsupportedCompressionType),
            false => fetch,
        }
    }

    /// Adds the current leaders to the response for clients that used the wrong broker (KIP-951).
    fn add_leader_hints(&self, response: &mut FetchResponse) {
        let hinted = [
            ErrorCode::NotLeaderOrFollower.code(),
            ErrorCode::FencedLeaderEpoch.code(),
        ];
        let image = self.session.broker.metadata.image();
        let mut leaders = Vec::new();
        for topic in &mut response.responses {
            for data in topic
                .partitions
                .iter_mut()
                .filter(|p| hinted.contains(&p.error_code))
            {
                let Some(partition) = image
                    .live_topic(topic.topic_id)
                    .and_then(|t| t.partition(data.partition_index))
                else {
                    continue;
                };
                data.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(BrokerId(partition.leader))
                    .with_leader_epoch(partition.leader_epoch);
                leaders.push(partition.leader);
            }
        }
        let endpoints = super::leaders(&self.session, &image, leaders).map(|leader| {
            NodeEndpoint::default()
                .with_node_id(BrokerId(leader.id))
                .with_host(leader.host)
                .with_port(leader.port)
                .with_rack(leader.rack)
        });
        response.node_endpoints = endpoints.collect();
    }
}

fn outcome(fetch: &PartitionFetch) -> PartitionResult {
    match fetch {
        PartitionFetch::Failed(_) => PartitionResult {
            high_watermark: -1,
            log_start_offset: -1,
            has_records: false,
            has_error: true,
            has_direction: false,
        },
        PartitionFetch::Read(read) => PartitionResult {
            high_watermark: read.high_watermark,
            log_start_offset: read.log_start_offset,
            has_records: !fetch.is_empty(),
            has_error: false,
            has_direction: read.diverging.is_some() || read.preferred_replica.is_some(),
        },
    }
}
