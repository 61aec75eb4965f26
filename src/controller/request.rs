//! The requests that the active controller decides, in one table. Requests of this node and
//! requests that other nodes forward are decided by the same row. Pure.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterClientQuotasRequest, AlterConfigsRequest,
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AlterUserScramCredentialsRequest,
    AssignReplicasToDirsRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest,
    CreateAclsRequest, CreateDelegationTokenRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteAclsRequest, DeleteTopicsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    ExpireDelegationTokenRequest, IncrementalAlterConfigsRequest,
    ListPartitionReassignmentsRequest, RenewDelegationTokenRequest, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
};

use super::Controller;
use super::brokers::registration::Origin;
use super::cluster::bucket::change_bucket;
use super::cluster::describe_quorum::describe_quorum;
use super::cluster::schema_ids::keep_schema_ids;
use super::decision::Decision;
use crate::quorum::QuorumDescription;
use crate::topics::restores::report_restore;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;
use klamm_protocol::agreement::PublishDefaultsRequest;
use klamm_protocol::balance::BalanceRequest;
use klamm_protocol::bucket::ChangeBucketRequest;
use klamm_protocol::links::ChangeLinksRequest;
use klamm_protocol::peer::Purpose;
use klamm_protocol::replicas::ReportReplicasRequest;
use klamm_protocol::restores::{BeginRestoreRequest, ReportRestoreRequest};
use klamm_protocol::schema_ids::KeepSchemaIdsRequest;
use klamm_protocol::trash::EmptyTrashRequest;
use klamm_protocol::voters::AlterVoterRequest;
use klamm_protocol::{ApiMessage, ApiRequest, decode_request, encode_response};

/// What a decision depends on beside the request and the controller's own state.
pub struct Moment<'a> {
    /// The metadata with all earlier decisions. Its offset is that of the next batch.
    pub draft: &'a MetadataImage,
    pub now: Mono,
    pub wall_ms: TimestampMs,
    pub quorum: &'a dyn Fn() -> QuorumDescription,
}

/// How a request reached the controller.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The API version of the request.
    pub version: i16,
    pub origin: Origin,
}

/// What a request is for. This decides how it travels to a remote controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Keeps the sending broker alive in the cluster. Decided before all other requests.
    Vital,
    /// Reports or asks something for the sending broker itself.
    Broker,
    /// Changes nothing.
    Question,
    /// A change that a client has requested.
    Change,
}

impl Kind {
    pub fn purpose(self) -> Purpose {
        match self {
            Kind::Vital | Kind::Broker => Purpose::Control,
            Kind::Question | Kind::Change => Purpose::Requests,
        }
    }

    /// Whether the request may be sent again if the response to the first one was lost. A client
    /// would get a wrong error for the second decision of a change.
    pub fn is_repeatable(self) -> bool {
        self != Kind::Change
    }
}

/// A request that the active controller decides.
pub trait ControllerRequest: ApiRequest<Response: Send + 'static> + Send + Sync + 'static {
    const KIND: Kind;

    /// The broker that sends the request for itself; `None` if every node may send it.
    fn sender(&self) -> Option<BrokerId>;

    /// # Errors
    /// An error of the whole request.
    fn decide(
        &self,
        controller: &mut Controller,
        at: &Moment<'_>,
        call: Call,
    ) -> Result<Decision<Self::Response>, ApiError>;

    /// The highest version in which both the request and its response can be encoded.
    fn highest_version() -> i16 {
        let response = <Self::Response as ApiMessage>::VERSIONS;
        Self::VERSIONS.max.min(response.max)
    }
}

/// A request that another node has forwarded. The response of its decision is encoded.
pub struct Forwarded {
    pub kind: Kind,
    /// The broker that must have sent the request, if it is not a request of every node.
    pub sender: Option<BrokerId>,
    pub decide: Decide<Bytes>,
}

/// Decides a request, on the thread of the controller.
pub type Decide<T> =
    Box<dyn FnOnce(&mut Controller, &Moment<'_>) -> Result<Decision<T>, ApiError> + Send>;

macro_rules! requests {
    ($( $kind:ident $request:ident |$controller:pat_param, $asked:pat_param, $at:pat_param, $call:pat_param| $decision:expr; )*) => {
        $( impl ControllerRequest for $request {
            const KIND: Kind = Kind::$kind;

            fn sender(&self) -> Option<BrokerId> {
                requests!(@sender $kind self)
            }

            fn decide(
                &self,
                controller: &mut Controller,
                at: &Moment<'_>,
                call: Call,
            ) -> Result<Decision<Self::Response>, ApiError> {
                let ($controller, $asked, $at, $call) = (controller, self, at, call);
                $decision
            }
        } )*

        /// Reads a request that another node has forwarded.
        ///
        /// # Errors
        /// UNSUPPORTED_VERSION if this controller does not know the API, INVALID_REQUEST if the
        /// body is malformed.
        pub fn read_forwarded(
            api_key: i16,
            version: i16,
            body: Bytes,
        ) -> Result<Forwarded, ApiError> {
            match api_key {
                $( <$request as ApiRequest>::KEY => read::<$request>(version, body), )*
                _ => Err(ApiError::new(
                    ErrorCode::UnsupportedVersion,
                    format!("this controller does not decide requests with api key {api_key}"),
                )),
            }
        }
    };
    (@sender Vital $asked:ident) => { Some($asked.broker_id.0) };
    (@sender Broker $asked:ident) => { Some(BrokerId::from($asked.broker_id)) };
    (@sender $other:ident $asked:ident) => { None };
}

fn read<R: ControllerRequest>(version: i16, body: Bytes) -> Result<Forwarded, ApiError> {
    let request = decode_request::<R>(version, body).map_err(|error| {
        let message = format!(
            "malformed {} request, version {version}: {error}",
            R::name()
        );
        ApiError::new(ErrorCode::InvalidRequest, message)
    })?;
    let call = Call {
        version,
        origin: Origin::Network,
    };
    Ok(Forwarded {
        kind: R::KIND,
        sender: request.sender(),
        decide: Box::new(move |controller, at| {
            let Decision {
                records,
                response,
                atomic,
            } = request.decide(controller, at, call)?;
            Ok(Decision {
                records,
                response: encoded::<R>(&response, version)?,
                atomic,
            })
        }),
    })
}

fn encoded<R: ControllerRequest>(response: &R::Response, version: i16) -> Result<Bytes, ApiError> {
    let mut body = BytesMut::new();
    match encode_response(response, version, &mut body) {
        Ok(()) => Ok(body.freeze()),
        Err(error) => {
            tracing::error!(api = R::name(), version, %error, "a response of the controller could not be encoded; please report this");
            Err(ErrorCode::UnknownServerError.into())
        }
    }
}

requests! {
    Vital BrokerRegistrationRequest |c, request, at, call| Ok(c.register_broker(at.draft, at.now, request, call.origin));
    Vital BrokerHeartbeatRequest |c, request, at, _| Ok(c.broker_heartbeat(at.draft, at.now, request));
    Broker AlterPartitionRequest |c, request, at, call| Ok(c.alter_partition(at.draft, request, call.version));
    Broker AssignReplicasToDirsRequest |c, request, at, _| Ok(c.assign_replicas_to_dirs(at.draft, request));
    Broker ReportReplicasRequest |c, request, at, _| Ok(c.report_replicas(at.draft, at.now, request));
    Broker AllocateProducerIdsRequest |c, request, at, _| Ok(c.allocate_producer_ids(at.draft, request));
    Broker PublishDefaultsRequest |c, request, at, _| c.publish_defaults(at.draft, request);
    Broker KeepSchemaIdsRequest |_, request, at, _| keep_schema_ids(at.draft, request);
    Broker ChangeBucketRequest |_, request, at, _| change_bucket(at.draft, request);
    Question DescribeQuorumRequest |_, request, at, _| Ok(Decision::reply(describe_quorum(request, at.draft, &(at.quorum)(), at.wall_ms)));
    Change AlterPartitionReassignmentsRequest |c, request, at, _| Ok(c.alter_partition_reassignments(at.draft, request));
    Change BalanceRequest |c, request, at, _| c.balance(at.draft, request);
    Question ListPartitionReassignmentsRequest |c, request, at, _| Ok(c.list_partition_reassignments(at.draft, request));
    Change CreateTopicsRequest |c, request, at, _| c.create_topics(at.draft, request);
    Change ChangeLinksRequest |c, request, at, _| c.change_links(at.draft, request, at.wall_ms);
    Change BeginRestoreRequest |c, request, at, _| c.begin_restore(at.draft, request, at.wall_ms);
    Broker EmptyTrashRequest |c, request, at, _| c.empty_trash(at.draft, request);
    Broker ReportRestoreRequest |_, request, at, _| report_restore(at.draft, request);
    Change DeleteTopicsRequest |c, request, at, call| c.delete_topics(at.draft, request, call.version, at.wall_ms);
    Change CreatePartitionsRequest |c, request, at, _| c.create_partitions(at.draft, request);
    Change AlterConfigsRequest |c, request, at, _| c.alter_configs(at.draft, request);
    Change IncrementalAlterConfigsRequest |c, request, at, _| c.incremental_alter_configs(at.draft, request);
    Change ElectLeadersRequest |c, request, at, _| c.elect_leaders(at.draft, at.now, request);
    Change UpdateFeaturesRequest |c, request, at, call| Ok(c.update_features(at.draft, request, call.version));
    Change UnregisterBrokerRequest |c, request, at, _| Ok(c.unregister_broker(at.draft, request));
    Change AlterVoterRequest |c, request, at, _| c.alter_voter(at.draft, &(at.quorum)(), request);
    Change CreateAclsRequest |c, request, at, _| Ok(c.create_acls(at.draft, request));
    Change DeleteAclsRequest |c, request, at, _| Ok(c.delete_acls(at.draft, request));
    Change AlterUserScramCredentialsRequest |c, request, at, _| Ok(c.alter_user_scram_credentials(at.draft, request));
    Change AlterClientQuotasRequest |c, request, at, _| Ok(c.alter_client_quotas(at.draft, request));
    Change CreateDelegationTokenRequest |c, request, at, _| Ok(c.create_delegation_token(at, request));
    Change RenewDelegationTokenRequest |c, request, at, _| Ok(c.renew_delegation_token(at, request));
    Change ExpireDelegationTokenRequest |c, request, at, _| Ok(c.expire_delegation_token(at, request));
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{BrokerHeartbeatResponse, CreateTopicsResponse};

    use super::*;
    use crate::testing::{World, heartbeat, topic};

    fn body<R: ApiRequest>(request: &R, version: i16) -> Bytes {
        let mut body = BytesMut::new();
        request.write(&mut body, version).unwrap();
        body.freeze()
    }

    fn forward<R: ControllerRequest>(world: &mut World, request: &R) -> R::Response {
        let version = R::highest_version();
        let read = read_forwarded(R::KEY, version, body(request, version)).unwrap();
        let at = Moment {
            draft: &world.image,
            now: world.now,
            wall_ms: 0,
            quorum: &|| unreachable!("only DescribeQuorum needs it"),
        };
        let decision = (read.decide)(&mut world.controller, &at).unwrap();
        let mut response = world.take(decision);
        R::Response::read(&mut response, version).unwrap()
    }

    #[test]
    fn forwarded_requests_are_decided_like_local_ones() {
        let mut world = World::new(&[1, 2]);
        let beat = heartbeat(2, world.epoch_of(2), world.image.offset());
        let answer: BrokerHeartbeatResponse = forward(&mut world, &beat);
        assert_eq!((answer.error_code, answer.is_fenced), (0, false));
        let create = CreateTopicsRequest::default().with_topics(vec![topic("t")]);
        let created: CreateTopicsResponse = forward(&mut world, &create);
        assert_eq!(created.topics[0].error_code, 0);
        assert_eq!(
            created.topics[0].topic_id,
            world.image.topic("t").unwrap().id
        );
    }

    #[test]
    fn only_requests_of_brokers_for_themselves_have_a_sender() {
        let beat = body(&heartbeat(2, 7, 0), 1);
        let read = read_forwarded(BrokerHeartbeatRequest::KEY, 1, beat).unwrap();
        assert_eq!((read.sender, read.kind), (Some(2), Kind::Vital));
        let create = body(&CreateTopicsRequest::default(), 7);
        let read = read_forwarded(CreateTopicsRequest::KEY, 7, create).unwrap();
        assert_eq!((read.sender, read.kind), (None, Kind::Change));
    }

    #[test]
    fn malformed_and_unknown_forwarded_requests_are_errors() {
        let code = |key, version, body| read_forwarded(key, version, body).err().map(|e| e.code);
        let create = body(
            &CreateTopicsRequest::default().with_topics(vec![topic("t")]),
            7,
        );
        for length in 0..create.len() {
            let found = code(CreateTopicsRequest::KEY, 7, create.slice(..length));
            assert_eq!(found, Some(ErrorCode::InvalidRequest), "{length} bytes");
        }
        assert_eq!(
            code(CreateTopicsRequest::KEY, 99, create),
            Some(ErrorCode::InvalidRequest)
        );
        let unknown = code(0, 9, Bytes::new());
        assert_eq!(unknown, Some(ErrorCode::UnsupportedVersion));
    }
}
