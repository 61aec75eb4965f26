//! ApiVersions v0–5: the APIs of this broker, and the supported and finalized features.
//!
//! - v3: client software name and version (KIP-511), flexible, features (KIP-584)
//! - v4: the range of a supported feature may start at 0
//! - v5: the cluster and node that the client expects at this address (KIP-1242)
//!
//! A request in an unknown version gets a response in version 0, with UNSUPPORTED_VERSION and the
//! supported versions (KIP-511). The response header always has version 0.

use std::sync::Arc;

use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::{ClientSoftware, Context, Session};
use crate::api::table;
use crate::api::{Answered, Handled, encode};
use klamm_base::ErrorCode;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::features::SUPPORTED;
use klamm_protocol::header::RequestHeader;
use klamm_protocol::outbox::Outbox;

/// The `node_id` of a client that expects no particular node.
const NO_NODE: i32 = -1;

pub fn handle(cx: &Context, request: ApiVersionsRequest) -> Reply<ApiVersionsResponse> {
    let refused =
        |code: ErrorCode| Reply::Now(ApiVersionsResponse::default().with_error_code(code.code()));
    if cx.version() >= 3 {
        let (name, version) = (
            &request.client_software_name,
            &request.client_software_version,
        );
        if !is_software(name) || !is_software(version) {
            return refused(ErrorCode::InvalidRequest);
        }
        cx.session.set_software(ClientSoftware {
            name: name.to_string(),
            version: version.to_string(),
        });
    }
    let node_id = Some(request.node_id).filter(|id| *id != NO_NODE);
    match (&request.cluster_id, node_id) {
        (Some(_), None) | (None, Some(_)) => refused(ErrorCode::InvalidRequest),
        // The client's metadata is outdated: another node has this address now.
        (Some(cluster), Some(node)) if !is_this_node(cx, cluster, node) => {
            refused(ErrorCode::RebootstrapRequired)
        }
        _ => Reply::Now(response(cx.session, cx.version())),
    }
}

fn is_this_node(cx: &Context, cluster: &str, node: i32) -> bool {
    let image = cx.broker().metadata.image();
    node == cx.broker().id && image.cluster().is_none_or(|it| *it.cluster_id == *cluster)
}

/// The response to a request in an unknown version of ApiVersions.
pub fn unsupported_version(
    session: &Arc<Session>,
    header: &RequestHeader,
    outbox: &mut Outbox,
) -> Handled {
    let response = response(session, 0).with_error_code(ErrorCode::UnsupportedVersion.code());
    match encode::<ApiVersionsRequest>(header.correlation_id, 0, &response, outbox) {
        Ok(()) => Handled::Done(Answered {
            error_code: response.error_code,
            ..Answered::default()
        }),
        Err(reason) => Handled::Close(reason),
    }
}

fn response(session: &Session, version: i16) -> ApiVersionsResponse {
    let has_telemetry = !session
        .broker
        .client_metrics
        .lock()
        .subscriptions
        .is_empty();
    versions(&session.broker.metadata.image(), has_telemetry, version)
}

/// The APIs and features of a node with this metadata.
pub fn versions(image: &MetadataImage, has_telemetry: bool, version: i16) -> ApiVersionsResponse {
    // Clients that see these APIs use them, and librdkafka then writes a line to its log.
    let telemetry = [
        ApiKey::GetTelemetrySubscriptions as i16,
        ApiKey::PushTelemetry as i16,
    ];
    let offered = table::for_clients().filter(|api| has_telemetry || !telemetry.contains(&api.key));
    let keys = offered.map(|api| {
        ApiVersion::default()
            .with_api_key(api.key)
            .with_min_version(api.advertised_min)
            .with_max_version(api.max)
    });
    let response = ApiVersionsResponse::default().with_api_keys(keys.collect());
    if version < 3 {
        return response;
    }
    let name = |n: &str| StrBytes::from_string(n.to_owned());
    let finalized = image
        .features()
        .filter(|(_, level)| *level > 0)
        .map(|(feature, level)| {
            FinalizedFeatureKey::default()
                .with_name(name(feature))
                .with_min_version_level(level)
                .with_max_version_level(level)
        });
    // Before version 4, clients fail if the range of a feature starts at 0 (KAFKA-17492).
    let supported = SUPPORTED
        .iter()
        .filter(|f| version >= 4 || f.min > 0)
        .map(|f| {
            SupportedFeatureKey::default()
                .with_name(name(f.name))
                .with_min_version(f.min)
                .with_max_version(f.max)
        });
    response
        .with_finalized_features(finalized.collect())
        .with_supported_features(supported.collect())
        .with_finalized_features_epoch(image.offset())
}

/// Matches `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`, like `ApiVersionsRequest.isValid`.
fn is_software(text: &str) -> bool {
    let bytes = text.as_bytes();
    let ends = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    ends(bytes.first())
        && ends(bytes.last())
        && bytes
            .iter()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::is_software;

    #[test]
    fn software_names_follow_kip_511() {
        for good in ["a", "librdkafka", "apache-kafka-java", "3.7.0", "v1.2-rc.1"] {
            assert!(is_software(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "ä", "a/b", "."] {
            assert!(!is_software(bad), "{bad}");
        }
    }
}
