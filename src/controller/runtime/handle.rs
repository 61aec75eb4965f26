//! The interface of the controller for the rest of the node: one method per request. Each asks the
//! active controller, in this process or on another node, and returns after the decision is
//! committed.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterClientQuotasRequest,
    AlterClientQuotasResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterPartitionRequest,
    AlterPartitionResponse, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
    CreateAclsRequest, CreateAclsResponse, CreateDelegationTokenRequest,
    CreateDelegationTokenResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    ElectLeadersRequest, ElectLeadersResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use tokio::sync::{mpsc, watch};

use super::mailbox::Post;
use crate::quorum::QuorumPort;
use crate::request::ControllerRequest;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::events::Actor;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::controller::ControllerMetrics;
use klamm_network::peer::Peers;
use klamm_protocol::agreement::{PublishDefaultsRequest, PublishDefaultsResponse};
use klamm_protocol::balance::{BalanceRequest, BalanceResponse};
use klamm_protocol::bucket::{ChangeBucketRequest, ChangeBucketResponse};
use klamm_protocol::links::{ChangeLinksRequest, ChangeLinksResponse};
use klamm_protocol::replicas::{ReportReplicasRequest, ReportReplicasResponse};
use klamm_protocol::restores::{
    BeginRestoreRequest, BeginRestoreResponse, ReportRestoreRequest, ReportRestoreResponse,
};
use klamm_protocol::schema_ids::{KeepSchemaIdsRequest, KeepSchemaIdsResponse};
use klamm_protocol::trash::{EmptyTrashRequest, EmptyTrashResponse};
use klamm_protocol::voters::{AlterVoterRequest, AlterVoterResponse};

/// Sends requests to the active controller. Cheap to clone.
///
/// `Err` applies to the whole request: the error of the decision; NOT_CONTROLLER if no controller
/// became active in time, and nothing was decided; REQUEST_TIMED_OUT if the controller was lost
/// before it answered, so that a change may have taken effect. Requests that may be decided twice
/// without harm are repeated instead.
#[derive(Clone)]
pub struct ControllerHandle {
    pub(super) shared: Arc<Shared>,
    /// The client whose requests this handle sends.
    pub(super) client: Option<Arc<Actor>>,
}

pub(super) struct Shared {
    /// The id of this node.
    pub id: BrokerId,
    /// To the controller of this node.
    pub post: Post,
    pub quorum: QuorumPort,
    pub peers: Arc<Peers>,
    metrics: Arc<ControllerMetrics>,
    disconnect: mpsc::UnboundedSender<BrokerId>,
    images: watch::Receiver<Arc<MetadataImage>>,
    decided: AtomicI64,
}

// The requests return boxed futures, or each crate that calls one would compile it again (decision 29).
impl ControllerHandle {
    pub(super) fn new(
        id: BrokerId,
        post: Post,
        disconnect: mpsc::UnboundedSender<BrokerId>,
        images: watch::Receiver<Arc<MetadataImage>>,
        quorum: QuorumPort,
        peers: Arc<Peers>,
        metrics: Arc<ControllerMetrics>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                id,
                post,
                quorum,
                peers,
                metrics,
                disconnect,
                images,
                decided: AtomicI64::new(-1),
            }),
            client: None,
        }
    }

    /// A handle whose changes are recorded as those of this client.
    pub fn on_behalf_of(&self, client: Actor) -> Self {
        Self {
            shared: self.shared.clone(),
            client: Some(Arc::new(client)),
        }
    }

    /// Counters of the decisions that this node has made as the active controller.
    pub fn metrics(&self) -> &ControllerMetrics {
        &self.shared.metrics
    }

    /// The latest metadata of this node.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shared.images.borrow().clone()
    }

    /// Notifies of changes to [`image`](Self::image).
    pub fn images(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.shared.images.clone()
    }

    /// The metadata quorum.
    pub fn quorum(&self) -> &QuorumPort {
        &self.shared.quorum
    }

    /// Whether this node is the active controller, as far as it knows.
    pub fn is_active(&self) -> bool {
        self.shared.quorum.leader() == Some(self.shared.id)
    }

    /// The metadata offset up to which this node must apply the log to see every decision that it
    /// has received an answer for.
    pub fn decided_offset(&self) -> Offset {
        self.shared.decided.load(Ordering::Acquire)
    }

    pub(super) fn saw(&self, offset: Offset) {
        self.shared.decided.fetch_max(offset, Ordering::AcqRel);
    }

    /// Reports that a node has closed its [`Control`](klamm_protocol::peer::Purpose::Control)
    /// connection to this one. The active controller finds out whether its process has ended.
    pub fn node_disconnected(&self, id: BrokerId) {
        if self.is_active() {
            // The controller may be stopping.
            let _ = self.shared.disconnect.send(id);
        }
    }

    pub fn create_topics(
        &self,
        request: CreateTopicsRequest,
    ) -> BoxFuture<'_, Result<CreateTopicsResponse, ApiError>> {
        Box::pin(async move {
            if let Some(why) = self.shared.peers.recall().objection() {
                return Err(ApiError::new(ErrorCode::PolicyViolation, why));
            }
            self.ask(request).await
        })
    }

    /// `version` is the API version of the request.
    pub fn delete_topics(
        &self,
        request: DeleteTopicsRequest,
        version: i16,
    ) -> BoxFuture<'_, Result<DeleteTopicsResponse, ApiError>> {
        Box::pin(async move { self.ask_version(request, version).await })
    }

    pub fn create_partitions(
        &self,
        request: CreatePartitionsRequest,
    ) -> BoxFuture<'_, Result<CreatePartitionsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn incremental_alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> BoxFuture<'_, Result<IncrementalAlterConfigsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn alter_configs(
        &self,
        request: AlterConfigsRequest,
    ) -> BoxFuture<'_, Result<AlterConfigsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn elect_leaders(
        &self,
        request: ElectLeadersRequest,
    ) -> BoxFuture<'_, Result<ElectLeadersResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn alter_partition_reassignments(
        &self,
        request: AlterPartitionReassignmentsRequest,
    ) -> BoxFuture<'_, Result<AlterPartitionReassignmentsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn balance(
        &self,
        request: BalanceRequest,
    ) -> BoxFuture<'_, Result<BalanceResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn change_links(
        &self,
        request: ChangeLinksRequest,
    ) -> BoxFuture<'_, Result<ChangeLinksResponse, ApiError>> {
        Box::pin(async move {
            if let Some(why) = self.shared.peers.recall().objection() {
                return Err(ApiError::new(ErrorCode::PolicyViolation, why));
            }
            self.ask(request).await
        })
    }

    pub fn list_partition_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
    ) -> BoxFuture<'_, Result<ListPartitionReassignmentsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    /// `version` is the API version of the request.
    pub fn update_features(
        &self,
        request: UpdateFeaturesRequest,
        version: i16,
    ) -> BoxFuture<'_, Result<UpdateFeaturesResponse, ApiError>> {
        Box::pin(async move { self.ask_version(request, version).await })
    }

    pub fn describe_quorum(
        &self,
        request: DescribeQuorumRequest,
    ) -> BoxFuture<'_, Result<DescribeQuorumResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn unregister_broker(
        &self,
        request: UnregisterBrokerRequest,
    ) -> BoxFuture<'_, Result<UnregisterBrokerResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn alter_voter(
        &self,
        request: AlterVoterRequest,
    ) -> BoxFuture<'_, Result<AlterVoterResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn create_acls(
        &self,
        request: CreateAclsRequest,
    ) -> BoxFuture<'_, Result<CreateAclsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn delete_acls(
        &self,
        request: DeleteAclsRequest,
    ) -> BoxFuture<'_, Result<DeleteAclsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn alter_user_scram_credentials(
        &self,
        request: AlterUserScramCredentialsRequest,
    ) -> BoxFuture<'_, Result<AlterUserScramCredentialsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn alter_client_quotas(
        &self,
        request: AlterClientQuotasRequest,
    ) -> BoxFuture<'_, Result<AlterClientQuotasResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn create_delegation_token(
        &self,
        request: CreateDelegationTokenRequest,
    ) -> BoxFuture<'_, Result<CreateDelegationTokenResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn renew_delegation_token(
        &self,
        request: RenewDelegationTokenRequest,
    ) -> BoxFuture<'_, Result<RenewDelegationTokenResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn expire_delegation_token(
        &self,
        request: ExpireDelegationTokenRequest,
    ) -> BoxFuture<'_, Result<ExpireDelegationTokenResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    /// Registers the broker of this process.
    pub fn register_broker(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BoxFuture<'_, Result<BrokerRegistrationResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn broker_heartbeat(
        &self,
        request: BrokerHeartbeatRequest,
    ) -> BoxFuture<'_, Result<BrokerHeartbeatResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> BoxFuture<'_, Result<AlterPartitionResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn report_replicas(
        &self,
        request: ReportReplicasRequest,
    ) -> BoxFuture<'_, Result<ReportReplicasResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn assign_replicas_to_dirs(
        &self,
        request: AssignReplicasToDirsRequest,
    ) -> BoxFuture<'_, Result<AssignReplicasToDirsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn publish_defaults(
        &self,
        request: PublishDefaultsRequest,
    ) -> BoxFuture<'_, Result<PublishDefaultsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn begin_restore(
        &self,
        request: BeginRestoreRequest,
    ) -> BoxFuture<'_, Result<BeginRestoreResponse, ApiError>> {
        Box::pin(async move {
            if let Some(why) = self.shared.peers.recall().objection() {
                return Err(ApiError::new(ErrorCode::PolicyViolation, why));
            }
            self.ask(request).await
        })
    }

    pub fn report_restore(
        &self,
        request: ReportRestoreRequest,
    ) -> BoxFuture<'_, Result<ReportRestoreResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn empty_trash(
        &self,
        request: EmptyTrashRequest,
    ) -> BoxFuture<'_, Result<EmptyTrashResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn keep_schema_ids(
        &self,
        request: KeepSchemaIdsRequest,
    ) -> BoxFuture<'_, Result<KeepSchemaIdsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn change_bucket(
        &self,
        request: ChangeBucketRequest,
    ) -> BoxFuture<'_, Result<ChangeBucketResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    pub fn allocate_producer_ids(
        &self,
        request: AllocateProducerIdsRequest,
    ) -> BoxFuture<'_, Result<AllocateProducerIdsResponse, ApiError>> {
        Box::pin(async move { self.ask(request).await })
    }

    async fn ask<R: ControllerRequest>(&self, request: R) -> Result<R::Response, ApiError> {
        self.ask_version(request, R::highest_version()).await
    }
}
