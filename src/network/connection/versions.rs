//! Selects the version of an API that both sides support.
//!
//! The broker reports its versions in the ApiVersions response; each request type knows the
//! versions that klamm supports.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::protocol::VersionRange;

use klamm_base::metadata::features::{KLAMM_VERSION, LOWEST_KLAMM_VERSION};
use klamm_protocol::{ApiMessage, ApiRequest};

/// The levels of a feature, either supported by a broker or finalized in the cluster (KIP-584).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Levels {
    pub min: i16,
    pub max: i16,
}

/// The API versions and features of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerVersions {
    apis: BTreeMap<i16, (i16, i16)>,
    /// The features that the broker supports.
    pub supported_features: BTreeMap<String, Levels>,
    /// The finalized features of the cluster.
    pub finalized_features: BTreeMap<String, Levels>,
    /// Epoch of the finalized features; −1 if there are none.
    pub finalized_features_epoch: i64,
}

/// The versions in which klamm can write the request and read the response.
pub fn ours<R: ApiRequest>() -> VersionRange {
    R::VERSIONS.intersect(&<R::Response as ApiMessage>::VERSIONS)
}

impl ServerVersions {
    /// Whether the broker has klamm's own APIs. Releases before 0.6 count as other brokers.
    pub fn is_klamm(&self) -> bool {
        self.knows_level(LOWEST_KLAMM_VERSION)
    }

    /// Whether the server understands the messages of this level of `klamm.version`.
    pub fn knows_level(&self, level: i16) -> bool {
        let levels = self.supported_features.get(KLAMM_VERSION);
        levels.is_some_and(|it| it.max >= level)
    }

    pub fn new(response: &ApiVersionsResponse) -> Self {
        let levels = |min, max| Levels { min, max };
        Self {
            apis: response
                .api_keys
                .iter()
                .map(|api| (api.api_key, (api.min_version, api.max_version)))
                .collect(),
            supported_features: response
                .supported_features
                .iter()
                .map(|f| (f.name.to_string(), levels(f.min_version, f.max_version)))
                .collect(),
            finalized_features: response
                .finalized_features
                .iter()
                .map(|f| {
                    (
                        f.name.to_string(),
                        levels(f.min_version_level, f.max_version_level),
                    )
                })
                .collect(),
            finalized_features_epoch: response.finalized_features_epoch,
        }
    }

    /// All APIs of the broker: key, lowest and highest version.
    pub fn apis(&self) -> impl Iterator<Item = (i16, i16, i16)> {
        self.apis.iter().map(|(&key, &(min, max))| (key, min, max))
    }

    /// The versions of one API.
    pub fn range(&self, key: i16) -> Option<(i16, i16)> {
        self.apis.get(&key).copied()
    }

    /// The highest version of `R` that both sides support, at most `most`.
    pub fn choose<R: ApiRequest>(&self, most: i16) -> Option<i16> {
        let (min, max) = self.range(R::KEY)?;
        let common = ours::<R>().intersect(&VersionRange {
            min,
            max: max.min(most),
        });
        (!common.is_empty()).then_some(common.max)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::{
        FetchRequest, ListOffsetsRequest, OffsetFetchRequest, ProduceRequest,
    };

    use super::*;

    fn server(rows: &[(i16, i16, i16)]) -> ServerVersions {
        let row = |&(key, min, max): &(i16, i16, i16)| {
            ApiVersion::default()
                .with_api_key(key)
                .with_min_version(min)
                .with_max_version(max)
        };
        ServerVersions::new(
            &ApiVersionsResponse::default().with_api_keys(rows.iter().map(row).collect()),
        )
    }

    #[test]
    fn highest_common_version_is_selected() {
        let server = server(&[(0, 0, 9), (1, 4, 30), (2, 0, 0), (9, 1, 10)]);
        assert_eq!(server.choose::<ProduceRequest>(i16::MAX), Some(9));
        assert_eq!(
            server.choose::<FetchRequest>(i16::MAX),
            Some(ours::<FetchRequest>().max)
        );
        assert_eq!(
            server.choose::<ListOffsetsRequest>(i16::MAX),
            None,
            "the ranges do not overlap"
        );
        assert_eq!(
            server.choose::<OffsetFetchRequest>(9),
            Some(9),
            "the caller limits the version"
        );
        assert_eq!(server.choose::<OffsetFetchRequest>(0), None);
        assert_eq!(
            self::server(&[]).choose::<FetchRequest>(i16::MAX),
            None,
            "an unknown API"
        );
    }
}
