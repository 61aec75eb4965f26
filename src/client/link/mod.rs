//! Links: the requests of their commands, and what commands and nodes read from both clusters.

pub mod batches;
pub mod groups;
pub mod inventory;
pub mod likeness;
pub mod selection;
pub mod sizes;
pub mod source;
pub mod status;
pub mod verify;

use kafka_protocol::error::ParseResponseErrorCode;

use crate::Client;
use klamm_base::ErrorCode;
use klamm_network::connection::ClientError;
use klamm_protocol::ApiRequest;
use klamm_protocol::links::{
    AlterLinksRequest, AlterLinksResponse, DescribeLinksRequest, DescribeLinksResponse,
};
use klamm_protocol::peer::VERSION;

const SUBJECT: &str = "the links of the cluster";

impl Client {
    /// One attempt, because the source may be slow. The response may have an error.
    pub async fn alter_links(
        &self,
        request: &AlterLinksRequest,
    ) -> Result<AlterLinksResponse, ClientError> {
        self.send_about_links(request).await
    }

    pub async fn describe_links(
        &self,
        request: &DescribeLinksRequest,
    ) -> Result<DescribeLinksResponse, ClientError> {
        self.retrying(async || {
            let response = self.send_about_links(request).await?;
            match response.error_code.err() {
                None => Ok(response),
                Some(code) => {
                    let message = Some(&*response.error_message).filter(|it| !it.is_empty());
                    let group = request
                        .group
                        .as_ref()
                        .filter(|_| code == ErrorCode::GroupAuthorizationFailed);
                    let subject = group.map_or(SUBJECT.into(), |group| format!("group {group}"));
                    Err(ClientError::refused_with(subject, code, message))
                }
            }
        })
        .await
    }

    async fn send_about_links<R: ApiRequest>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let connection = self.any().await?;
        if !connection.versions().is_klamm() {
            let why = "the broker is Kafka, or an older klamm; --bootstrap-server must specify the destination cluster";
            return Err(ClientError::refused_with(
                SUBJECT,
                ErrorCode::UnsupportedVersion,
                Some(why),
            ));
        }
        connection.send_version(request, VERSION).await
    }
}
