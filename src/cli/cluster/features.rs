//! `klamm cluster features`: the data of `kafka-features describe`.

use std::collections::BTreeSet;

use clap::Args;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use crate::error::Result;
use crate::output::{Format, Table, or_dash};
use klamm_client::Client;
use klamm_network::connection::ClientError;
use klamm_network::connection::versions::ServerVersions;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm cluster features
  klamm cluster features --upgrade    # after all nodes run a new version")]
pub struct Features {
    /// Raise all features to the highest supported level. Older versions of klamm may not be able to
    /// read the cluster's metadata afterwards
    #[arg(long)]
    upgrade: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Row {
    feature: String,
    supported_min: Option<i16>,
    supported_max: Option<i16>,
    /// Null if the cluster has no finalized level.
    finalized: Option<i16>,
}

impl Features {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut rows = rows(client.any().await?.versions());
        if self.upgrade {
            upgrade(client, &mut rows).await?;
        }
        format.print(&rows, || {
            let mut table =
                Table::new(&["FEATURE", ">SUPPORTED-MIN", ">SUPPORTED-MAX", ">FINALIZED"]);
            for row in &rows {
                let levels = [row.supported_min, row.supported_max, row.finalized].map(or_dash);
                table.row([vec![row.feature.clone()], levels.to_vec()].concat());
            }
            table.render()
        })
    }
}

/// Finalizes the highest supported level of each feature.
async fn upgrade(client: &Client, rows: &mut [Row]) -> Result {
    let mut updates = Vec::new();
    for row in rows {
        if let Some(max) = row.supported_max
            && row.finalized.unwrap_or(0) < max
        {
            let feature = StrBytes::from_string(row.feature.clone());
            let update = FeatureUpdateKey::default().with_feature(feature);
            updates.push(update.with_max_version_level(max));
            row.finalized = Some(max);
        }
    }
    if updates.is_empty() {
        return Ok(());
    }
    let request = UpdateFeaturesRequest::default().with_feature_updates(updates);
    let response = client.send_controller(&request).await?;
    match response.error_code.err() {
        None => Ok(()),
        Some(code) => {
            let message = response.error_message.as_deref();
            Err(ClientError::refused_with("the features", code, message).into())
        }
    }
}

fn rows(versions: &ServerVersions) -> Vec<Row> {
    let names: BTreeSet<&String> = versions
        .supported_features
        .keys()
        .chain(versions.finalized_features.keys())
        .collect();
    names
        .into_iter()
        .map(|name| {
            let supported = versions.supported_features.get(name);
            Row {
                feature: name.clone(),
                supported_min: supported.map(|levels| levels.min),
                supported_max: supported.map(|levels| levels.max),
                finalized: versions
                    .finalized_features
                    .get(name)
                    .map(|levels| levels.max),
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_network::connection::versions::Levels;

    #[test]
    fn supported_features_can_be_unfinalized() {
        let mut versions = ServerVersions::default();
        versions
            .supported_features
            .insert("a.version".into(), Levels { min: 0, max: 2 });
        versions
            .supported_features
            .insert("b.version".into(), Levels { min: 1, max: 30 });
        versions
            .finalized_features
            .insert("b.version".into(), Levels { min: 29, max: 29 });
        let found: Vec<_> = rows(&versions)
            .into_iter()
            .map(|r| (r.feature, r.supported_max, r.finalized))
            .collect();
        assert_eq!(
            found,
            [
                ("a.version".into(), Some(2), None),
                ("b.version".into(), Some(30), Some(29))
            ]
        );
    }
}
