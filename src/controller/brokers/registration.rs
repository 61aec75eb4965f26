//! BrokerRegistration and UnregisterBroker (`ClusterControlManager.registerBroker`).
//!
//! A broker registers once per start. A new incarnation gets a new epoch and starts fenced; before
//! that, the previous incarnation loses its leaderships. The same incarnation may register again,
//! which updates its endpoints and features and keeps the rest.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use kafka_protocol::messages::broker_registration_request::Feature;
use kafka_protocol::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse,
};

use crate::Controller;
use crate::balance_notes::{note_registration, note_removal};
use crate::decision::{Decision, code_and_text};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{
    BrokerRegistration, Endpoint, METADATA_VERSION, MetadataImage, MetadataRecord, Roles,
    VersionRange, uuid64,
};
use klamm_base::time::Mono;

/// Where a registration comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The broker runs in the controller's process. It holds the lock of its log directories, so an
    /// older incarnation cannot be alive, even if its session is still valid. A killed node can
    /// therefore register again immediately.
    SameProcess,
    /// The registration arrived over the network. If another incarnation has a valid session, the
    /// broker is a second process with the same id and is rejected.
    Network,
}

impl Controller {
    pub fn register_broker(
        &mut self,
        draft: &MetadataImage,
        now: Mono,
        request: &BrokerRegistrationRequest,
        origin: Origin,
    ) -> Decision<BrokerRegistrationResponse> {
        if self.must_wait_for_absent(draft, request.broker_id.0) {
            let later = BrokerRegistrationResponse::default().with_broker_epoch(-1);
            return Decision::reply(later.with_error_code(ErrorCode::RequestTimedOut.code()));
        }
        match self.try_register(draft, now, request, origin) {
            Ok(decision) => decision,
            Err(error) => {
                tracing::warn!(broker = request.broker_id.0, %error, "rejected the registration of a broker");
                Decision::reply(
                    BrokerRegistrationResponse::default()
                        .with_error_code(error.code.code())
                        .with_broker_epoch(-1),
                )
            }
        }
    }

    fn try_register(
        &mut self,
        draft: &MetadataImage,
        now: Mono,
        request: &BrokerRegistrationRequest,
        origin: Origin,
    ) -> Result<Decision<BrokerRegistrationResponse>, ApiError> {
        let id = request.broker_id.0;
        let cluster_id = draft.cluster().map_or("", |c| &c.cluster_id);
        if *cluster_id != *request.cluster_id {
            let message = format!(
                "Expected cluster ID {cluster_id}, but got cluster ID {}",
                &*request.cluster_id
            );
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
        }
        let existing = draft.broker(id);
        let same_incarnation = existing.is_some_and(|b| b.incarnation_id == request.incarnation_id);
        if !same_incarnation
            && origin == Origin::Network
            && self.heartbeats.has_valid_session(id, now)
            && !existing.is_some_and(|existing| replaces(existing, request))
        {
            return Err(ApiError::new(
                ErrorCode::DuplicateBrokerRegistration,
                "Another broker is registered with that broker id. If the broker was recently restarted this should self-resolve once the \
                 heartbeat manager expires the broker's session.",
            ));
        }
        if request.is_migrating_zk_broker {
            return Err(ApiError::new(
                ErrorCode::BrokerIdNotRegistered,
                "Controller does not support registering ZK brokers.",
            ));
        }
        check_log_dirs(draft, id, request)?;
        let features = check_features(draft, &request.features)?;

        let mut broker = BrokerRegistration {
            id,
            epoch: draft.next_broker_epoch(),
            incarnation_id: request.incarnation_id,
            endpoints: request
                .listeners
                .iter()
                .map(|l| Endpoint {
                    name: (*l.name).into(),
                    host: (*l.host).into(),
                    port: l.port,
                    security_protocol: l.security_protocol,
                })
                .collect(),
            features,
            rack: request.rack.as_ref().map(|rack| (**rack).into()),
            log_dirs: request.log_dirs.clone(),
            fenced: true,
            in_controlled_shutdown: false,
            registered_at: -1,
            last_served_epoch: existing.map(|b| *b.complete_epochs().start()),
            roles: check_roles(draft, request)?,
            voting: existing.map(|b| b.voting).unwrap_or_default(),
        };
        let mut records = Vec::new();
        match existing {
            Some(existing) if same_incarnation => {
                broker.epoch = existing.epoch;
                broker.last_served_epoch = existing.last_served_epoch;
                broker.fenced = existing.fenced;
                broker.in_controlled_shutdown = existing.in_controlled_shutdown;
            }
            _ => {
                let clean = existing
                    .is_some_and(|b| b.complete_epochs().contains(&request.previous_broker_epoch));
                let how = if clean {
                    "with complete logs"
                } else {
                    "after an unclean shutdown"
                };
                self.because(format!("node {id} started again {how}"));
                match clean {
                    true => self.restarts.started_cleanly(id, now),
                    false => self.restarts.crashed(id),
                }
                self.end_incarnation(draft, id, clean, &mut records);
                self.heartbeats.remove(id);
                tracing::info!(
                    broker = id,
                    epoch = broker.epoch,
                    clean,
                    changes = records.len(),
                    "registering a new incarnation of a broker"
                );
            }
        }
        let response = BrokerRegistrationResponse::default().with_broker_epoch(broker.epoch);
        records.extend(note_registration(draft, &broker));
        records.push(MetadataRecord::RegisterBroker(Box::new(broker)));
        // Not atomic, unlike in Kafka, which cannot register a broker that was in more than 10,000
        // ISRs. The registration is the last record, so it is written only after the others.
        Ok(Decision::divisible(records, response))
    }

    /// Removes a broker from the cluster. Its node also leaves the metadata quorum, unless it still
    /// runs. That may fail, so repeating the request tries it again.
    pub fn unregister_broker(
        &mut self,
        draft: &MetadataImage,
        request: &UnregisterBrokerRequest,
    ) -> Decision<UnregisterBrokerResponse> {
        let id = request.broker_id.0;
        let mut records = Vec::new();
        if draft.broker(id).is_none_or(|broker| broker.fenced) {
            self.departed.push(id);
        }
        let outcome = match draft.broker(id) {
            Some(broker) => {
                self.because(format!("node {id} was removed"));
                self.end_incarnation(draft, id, false, &mut records);
                // A running node registers again, and may need its configuration.
                if broker.fenced {
                    records.extend(note_removal(draft, id));
                }
                records.push(MetadataRecord::UnregisterBroker {
                    broker_id: id,
                    broker_epoch: broker.epoch,
                });
                Ok(())
            }
            None => Err(ApiError::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("Broker ID {id} is not currently registered"),
            )),
        };
        let (code, text) = code_and_text(&outcome);
        Decision::divisible(
            records,
            UnregisterBrokerResponse::default()
                .with_error_code(code)
                .with_error_message(text),
        )
    }
}

/// Whether the registered incarnation has ended for certain: two running processes can neither lock
/// the same directories nor listen on the same addresses. So a killed broker can return at once.
/// It must know the epoch, because a late request of an even older process has the same addresses.
fn replaces(existing: &BrokerRegistration, request: &BrokerRegistrationRequest) -> bool {
    let is_listening = |e: &Endpoint| {
        let mut listeners = request.listeners.iter();
        listeners.any(|l| *l.host == *e.host && l.port == e.port)
    };
    existing.epoch == request.previous_broker_epoch
        && !existing.endpoints.is_empty()
        && existing.endpoints.iter().all(is_listening)
        && existing
            .log_dirs
            .iter()
            .any(|dir| request.log_dirs.contains(dir))
}

/// The roles of a node. One that has replicas cannot become a node without partitions.
fn check_roles(
    draft: &MetadataImage,
    request: &BrokerRegistrationRequest,
) -> Result<Roles, ApiError> {
    let roles = match request.unknown_tagged_fields.get(&Roles::REQUEST_TAG) {
        None => Some(Roles::Both),
        Some(field) => field.first().copied().and_then(Roles::from_code),
    };
    let roles =
        roles.ok_or_else(|| ApiError::new(ErrorCode::InvalidRegistration, "Unknown roles"))?;
    let id = request.broker_id.0;
    let mut partitions = draft.topics().iter_by_id().flat_map(|it| &it.partitions);
    if roles == Roles::Controller
        && draft.broker(id).is_none_or(|node| node.holds_partitions())
        && partitions.any(|partition| partition.replicas.contains(&id))
    {
        let message = "The node has process.roles=controller, but still has replicas";
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(roles)
}

fn check_log_dirs(
    draft: &MetadataImage,
    id: BrokerId,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    let dirs = &request.log_dirs;
    if dirs.is_empty() {
        return refuse("No directories specified in request".into());
    }
    if dirs.iter().any(|dir| uuid64::is_reserved_directory(*dir)) {
        return refuse("Reserved directory ID in request".into());
    }
    if dirs.iter().collect::<HashSet<_>>().len() != dirs.len() {
        return refuse("Duplicate directory ID in request".into());
    }
    for other in draft.brokers().values().filter(|b| b.id != id) {
        if let Some(dir) = other.log_dirs.iter().find(|dir| dirs.contains(dir)) {
            return refuse(format!(
                "Broker {} is already registered with directory {}",
                other.id,
                uuid64::to_string(*dir)
            ));
        }
    }
    Ok(())
}

/// Checks that the broker supports the finalized level of every feature. It does not support
/// features that it does not list.
fn check_features(
    draft: &MetadataImage,
    offered: &[Feature],
) -> Result<BTreeMap<Arc<str>, VersionRange>, ApiError> {
    let features: BTreeMap<Arc<str>, VersionRange> = offered
        .iter()
        .map(|f| {
            (
                (*f.name).into(),
                VersionRange {
                    min: f.min_supported_version,
                    max: f.max_supported_version,
                },
            )
        })
        .collect();
    if !features.contains_key(METADATA_VERSION) {
        return Err(ApiError::new(
            ErrorCode::InvalidRegistration,
            "Request features do not contain 'metadata.version'",
        ));
    }
    let known = features
        .iter()
        .map(|(name, range)| (&**name, *range, draft.feature_level(name)));
    let unknown = draft
        .features()
        .filter(|(name, _)| !features.contains_key(*name));
    for (name, range, finalized) in
        known.chain(unknown.map(|(name, level)| (name, VersionRange::DISABLED, level)))
    {
        if !range.contains(finalized) {
            let VersionRange { min, max } = range;
            let message = format!(
                "Unable to register because the broker does not support finalized version {finalized} of {name}. The broker wants a version \
                 between {min} and {max}, inclusive."
            );
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
    }
    Ok(features)
}
