//! The states of this broker in the cluster: registered, alive by heartbeats, fenced or unfenced.
//!
//! A single node goes through the same states as a node of a cluster: `registered and fenced →
//! caught up → unfenced → … → shut down`. The active controller may be on any node and may change
//! at any time.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use uuid::Uuid;

use crate::cluster_view::topics::is_internal_topic;
use crate::{Broker, replication::directories, replication::reports};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::concerns::Concern;
use klamm_base::ids::Offset;
use klamm_base::metadata::features::{LOWEST_KLAMM_VERSION, SUPPORTED};
use klamm_base::metadata::{BrokerRegistration, MetadataImage, Roles};
use klamm_base::tasks::step_aside;
use klamm_base::time::Mono;
use klamm_network::peer::COPY_ADVICE;

/// Pause before the next attempt when the controller cannot decide yet.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Least interval of the heartbeats of a broker that is alone in its cluster. They only show that
/// the two halves of the process still talk to each other.
const ALONE: Duration = Duration::from_secs(2);

/// The data of a registration.
pub struct Registration {
    pub incarnation_id: Uuid,
    /// Listener name, host and port.
    pub listeners: Vec<(String, String, u16)>,
    pub rack: Option<String>,
    pub log_dirs: Vec<Uuid>,
    /// The previous epoch of this broker, if it was stopped in order or at least its page cache
    /// survived. Otherwise −1, and the controller removes it from all ISRs (KIP-966).
    pub previous_epoch: i64,
}

impl Broker {
    /// Whether the cluster has a topic besides the internal ones.
    pub fn has_topics(&self) -> bool {
        let image = self.controller.image();
        let mut topics = image.topics().iter_by_id();
        topics.any(|topic| !is_internal_topic(topic))
    }

    /// Whether clients may use this cluster. An empty single node may be a former member of another
    /// one, so it first waits a moment for a call ([`klamm_network::peer::recall`]).
    pub async fn is_intended_cluster(&self) -> bool {
        if !self.has_topics() {
            self.peers.recall().wait_for_calls().await;
        }
        self.peers.recall().objection().is_none()
    }
}

/// Registers and sends heartbeats until unfenced. Returns the broker epoch.
///
/// # Errors
/// POLICY_VIOLATION if this node is more open than it may be, or has lost a retention; the errors of the registration.
pub async fn join(broker: &Broker, registration: &Registration) -> Result<i64, ApiError> {
    let check_protection = || {
        let checked = broker.check_own_protection();
        let checked = checked.and_then(|()| broker.check_own_retention());
        checked.map_err(|why| ApiError::new(ErrorCode::PolicyViolation, why))
    };
    loop {
        let epoch = register(broker, registration).await?;
        let is_registered = reports::prove(broker, epoch).await;
        if is_registered {
            // From here on, the logs forget what they have lost: the controller knows it.
            step_aside(|| broker.replicas.logs.set_broker_epoch(epoch));
            // Before this broker gets partitions to lead. Only the second check has all metadata.
            check_protection()?;
        }
        if is_registered && become_unfenced(broker, epoch).await {
            broker.catch_up().await;
            check_protection()?;
            let level = broker.metadata.image().klamm_version();
            assert!(
                level >= LOWEST_KLAMM_VERSION,
                "a broker serves only from converted metadata"
            );
            broker.membership.joined.set();
            return Ok(epoch);
        }
        // A request of the previous process can arrive after that of this one.
        info!("another process of this node has replaced its registration; registering again");
        sleep(RETRY_AFTER).await;
    }
}

/// Sends heartbeats until this broker is unfenced. `false` if its registration has been replaced.
async fn become_unfenced(broker: &Broker, epoch: i64) -> bool {
    loop {
        // If one batch has this registration and the one that replaces it, no metadata is applied.
        let _ = timeout(interval(broker), broker.catch_up()).await;
        match heartbeat(broker, epoch, HeartbeatIntent::Run).await {
            Ok(beat) if !beat.is_fenced => return true,
            Err(error) if is_replaced(&error) => return false,
            _ => sleep(RETRY_AFTER).await,
        }
    }
}

/// Registers this broker, or changes the addresses of its registration. Returns its epoch.
pub async fn register(broker: &Broker, registration: &Registration) -> Result<i64, ApiError> {
    let session = session_timeout(broker);
    // The session of the previous incarnation may still be valid. If it stays valid for much longer
    // under one controller, it is that of another process.
    let mut duplicate_since: Option<Instant> = None;
    loop {
        let answer = broker
            .controller
            .register_broker(request(broker, registration));
        let code = match timeout(session, answer).await {
            Ok(Ok(response)) => match ErrorCode::try_from_code(response.error_code) {
                None => return Ok(response.broker_epoch),
                Some(code) => code,
            },
            Ok(Err(error)) if !error.code.is_retriable() => return Err(error),
            Ok(Err(error)) => error.code,
            Err(_) => ErrorCode::RequestTimedOut,
        };
        match code {
            ErrorCode::DuplicateBrokerRegistration
                if duplicate_since.is_none_or(|since| since.elapsed() < 3 * session) =>
            {
                if duplicate_since.is_none() {
                    duplicate_since = Some(Instant::now());
                    info!("waiting until the session of this node's previous process has expired");
                }
            }
            ErrorCode::DuplicateBrokerRegistration => {
                let message = format!(
                    "another running process is node {} of this cluster. {COPY_ADVICE}",
                    broker.id
                );
                return Err(ApiError::new(code, message));
            }
            code if code.is_retriable() => duplicate_since = None,
            code => return Err(ApiError::new(code, why_rejected(code))),
        }
        sleep(RETRY_AFTER).await;
    }
}

fn roles(broker: &Broker) -> Roles {
    Roles::of(&broker.config().node.process_roles)
}

/// The response to a registration has no message.
fn why_rejected(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnsupportedVersion => {
            "this release does not support the feature levels of the cluster, which `klamm cluster features` shows. If klamm.version is below 4, a node of release 0.5 or earlier is still registered. Start this node with release 0.6, and upgrade or remove that node first. Or stop all nodes, and start them with the new binary"
        }
        ErrorCode::InvalidReplicaAssignment => {
            "this node has process.roles=controller, but still has replicas. Start it without that config, and move its replicas to other nodes first"
        }
        _ => "the controller rejected the registration of this broker",
    }
}

/// Sends heartbeats until `stop`, or until the broker [leaves](super::leaving) the cluster. It runs on the thread for heartbeats,
/// so it must use no disk and lock no partition.
pub async fn keep_alive(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) {
    let (mut fenced, mut is_lost) = (false, false);
    let mut reported = broker.metadata.image().offset();

    loop {
        // The long interval of a single broker must end when a second one registers.
        let was_single = broker.metadata.image().brokers().len() == 1;
        let is_due = |image: &MetadataImage| {
            (was_single && image.brokers().len() > 1) || is_awaited(&broker, image, reported)
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(interval(&broker)) => {}
            _ = broker.metadata.wait_until(is_due) => {}
        }
        let is_leaving = broker.membership.leaving.lock().await;
        if *is_leaving {
            return;
        }
        reported = broker.metadata.image().offset();
        let beat = heartbeat(&broker, epoch, HeartbeatIntent::Run).await;
        drop(is_leaving);
        match &beat {
            Ok(beat) if beat.is_fenced && !fenced && beat.wanted_fence => {
                warn!("this broker is fenced, because the other nodes cannot connect to it")
            }
            Ok(beat) if beat.is_fenced && !fenced => {
                warn!("this broker is fenced, because the controller received no heartbeat in time")
            }
            Ok(beat) if !beat.is_fenced && fenced => info!("this broker is no longer fenced"),
            Ok(_) if is_lost => info!("the active controller answers again"),
            Ok(_) => {}
            Err(error) if !is_lost => {
                warn!(%error, "cannot send heartbeats to the active controller; retrying")
            }
            Err(_) => {}
        }
        if beat.as_ref().is_err_and(is_replaced) {
            report_replaced(&broker);
        }
        is_lost = beat.is_err();
        fenced = broker
            .metadata
            .image()
            .broker(broker.id)
            .is_some_and(|b| b.fenced);
    }
}

/// Whether the controller no longer has the registration of this process.
pub(super) fn is_replaced(error: &ApiError) -> bool {
    error.code == ErrorCode::StaleBrokerEpoch
}

fn report_replaced(broker: &Broker) {
    let id = broker.id;
    let concern = Concern {
        problem: format!(
            "Node {id} runs, but it was unregistered, or another process has registered with its id."
        ),
        advice: format!("Stop any other process with this id, and restart node {id}."),
    };
    let notices = broker.peers.notices();
    notices.raise("registration-lost", id, concern);
}

pub(super) fn session_timeout(broker: &Broker) -> Duration {
    let timeout = broker.config().replication.broker_session_timeout_ms;
    Duration::from_millis(timeout.max(1) as u64)
}

pub(super) fn interval(broker: &Broker) -> Duration {
    let interval = broker.config().replication.broker_heartbeat_interval_ms;
    let interval = Duration::from_millis(interval.max(1) as u64);
    match is_alone(broker, &broker.metadata.image()) {
        true => interval.max(ALONE),
        false => interval,
    }
}

/// Whether the controller cannot fence this broker, because no other one could take over.
fn is_alone(broker: &Broker, image: &MetadataImage) -> bool {
    image.brokers().len() == 1 && broker.controller.is_active()
}

/// Whether the controller waits for a heartbeat with the offset of this image: another broker may
/// stop only after this one knows the new leaders.
fn is_awaited(broker: &Broker, image: &MetadataImage, reported: Offset) -> bool {
    let is_leaving =
        |b: &BrokerRegistration| b.id != broker.id && b.in_controlled_shutdown && !b.fenced;
    image.offset() > reported && image.brokers().values().any(|b| is_leaving(b))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HeartbeatIntent {
    Run,
    /// To stop after all leadership transfers.
    Stop,
    /// To be replaced like a broker that has failed.
    StopNow,
}

pub(super) struct Beat {
    wanted_fence: bool,
    is_fenced: bool,
    pub should_shut_down: bool,
}

/// Notes that the controller has accepted a heartbeat. After a gap, the broker may have been fenced and
/// unfenced, so it must first learn what it still leads.
async fn renew_session(broker: &Broker, until: Mono) {
    let has_gap = broker.clock.mono() >= *broker.membership.session_until.lock();
    if !has_gap || timeout(interval(broker), broker.catch_up()).await.is_ok() {
        *broker.membership.session_until.lock() = until;
    }
}

/// Sends one heartbeat. Its timeout leaves time for another one before the session expires.
pub(super) async fn heartbeat(
    broker: &Broker,
    epoch: i64,
    intent: HeartbeatIntent,
) -> Result<Beat, ApiError> {
    let image = broker.metadata.image();
    let quorum = broker.controller.quorum();
    let wanted_fence = intent == HeartbeatIntent::StopNow || quorum.is_unreachable();
    let request = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(broker.id))
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(image.offset())
        .with_offline_log_dirs(directories::failed(&broker.replicas, &image))
        .with_want_fence(wanted_fence)
        .with_want_shut_down(intent != HeartbeatIntent::Run);
    // If this node is the controller, its successor counts the session from the last contact with the
    // voters.
    let session = session_timeout(broker).saturating_sub(quorum.since_confirmation());
    let until = broker.clock.mono() + session;
    let answer = broker.controller.broker_heartbeat(request);
    let response = timeout(session_timeout(broker) / 2, answer)
        .await
        .map_err(|_| {
            ApiError::new(
                ErrorCode::RequestTimedOut,
                "no active controller answered in time",
            )
        })??;
    if response.error_code == 0 && !response.is_fenced {
        renew_session(broker, until).await;
    }
    match ErrorCode::try_from_code(response.error_code) {
        None => Ok(Beat {
            wanted_fence,
            is_fenced: response.is_fenced,
            should_shut_down: response.should_shut_down,
        }),
        Some(code @ ErrorCode::StaleBrokerEpoch) => {
            let message = "this node was removed, or another process has registered with its node.id; restart it to join again";
            Err(ApiError::new(code, message))
        }
        Some(code) => Err(ApiError::new(code, "the controller rejected a heartbeat")),
    }
}

fn request(broker: &Broker, registration: &Registration) -> BrokerRegistrationRequest {
    let text = |t: &str| StrBytes::from_string(t.to_owned());
    let listeners = registration.listeners.iter().map(|(name, host, port)| {
        Listener::default()
            .with_name(text(name))
            .with_host(text(host))
            .with_port(*port)
            .with_security_protocol(0)
    });
    let roles = roles(broker);
    let role_field = (roles != Roles::Both).then(|| (Roles::REQUEST_TAG, vec![roles as u8].into()));
    let features = SUPPORTED.iter().map(|f| {
        Feature::default()
            .with_name(text(f.name))
            .with_min_supported_version(f.min)
            .with_max_supported_version(f.max)
    });
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(broker.id))
        .with_cluster_id(text(broker.replicas.logs.cluster_id()))
        .with_incarnation_id(registration.incarnation_id)
        .with_listeners(listeners.collect())
        .with_features(features.collect())
        .with_rack(registration.rack.as_deref().map(text))
        .with_log_dirs(registration.log_dirs.clone())
        .with_previous_broker_epoch(registration.previous_epoch)
        .with_unknown_tagged_fields(role_field.into_iter().collect())
}
