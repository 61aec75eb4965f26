//! Shows which nodes vote in the metadata quorum, and changes that by hand.

use std::collections::BTreeSet;

use kafka_protocol::error::ParseResponseErrorCode;

use super::cluster::Client;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Voting;
use klamm_network::connection::ClientError;
use klamm_protocol::peer::VERSION;
use klamm_protocol::voters::{AlterVoterRequest, AlterVoterResponse};

impl Client {
    /// The nodes that vote after the last complete change.
    pub async fn voters(&self) -> Result<BTreeSet<BrokerId>, ClientError> {
        let described = self.retrying(|| self.describe_quorum()).await?;
        let voters = described.into_iter().flat_map(|it| it.current_voters);
        Ok(voters.map(|voter| voter.replica_id.0).collect())
    }

    /// Stores the decision whether a node votes. The cluster then changes its voters by itself. It is
    /// safe to repeat this.
    pub async fn alter_voter(
        &self,
        node_id: BrokerId,
        voting: Voting,
        validate_only: bool,
    ) -> Result<AlterVoterResponse, ClientError> {
        let refused = |code, why: Option<&str>| {
            ClientError::refused_with(format!("the vote of node {node_id}"), code, why)
        };
        let connection = self.any().await?;
        if !connection.versions().is_klamm() {
            let why = "the broker is Kafka, or an older klamm";
            return Err(refused(ErrorCode::UnsupportedVersion, Some(why)));
        }
        let request = AlterVoterRequest {
            node_id,
            voting: voting as i8,
            validate_only,
            ..AlterVoterRequest::default()
        };
        let response = connection.send_version(&request, VERSION).await?;
        match response.error_code.err() {
            Some(code) => Err(refused(code, response.error_message.as_deref())),
            None => Ok(response),
        }
    }
}
