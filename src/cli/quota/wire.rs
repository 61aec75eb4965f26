//! Quotas in Kafka's requests and responses, and in JSON output.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use super::whose::{argument, words};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{QuotaEntity, QuotaName};
use klamm_client::Client;
use klamm_network::connection::ClientError;

/// The limits of an entity by Kafka's key.
pub type Limits = BTreeMap<String, f64>;

/// An entity with its limits. `*` is the default.
#[derive(Serialize)]
pub struct Row {
    pub user: Option<String>,
    pub client_id: Option<String>,
    pub ip: Option<String>,
    pub limits: Limits,
}

impl Row {
    pub fn new(entity: &QuotaEntity, limits: Limits) -> Self {
        let [user, client_id, ip] = entity.parts().map(|part| argument(part).map(str::to_owned));
        Self {
            user,
            client_id,
            ip,
            limits,
        }
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// All quotas of the cluster, sorted.
pub async fn all(client: &Client) -> Result<BTreeMap<QuotaEntity, Limits>, ClientError> {
    let request = DescribeClientQuotasRequest::default();
    let response = client
        .retrying(async || client.send_any(&request).await)
        .await?;
    if let Some(code) = ErrorCode::try_from_code(response.error_code) {
        let message = response.error_message.as_deref();
        return Err(ClientError::refused_with("quotas", code, message));
    }
    let mut all = BTreeMap::new();
    for entry in response.entries.unwrap_or_default() {
        let mut entity = QuotaEntity::default();
        for part in &entry.entity {
            let kind = &*part.entity_type;
            let place = entity
                .part_mut(kind)
                .ok_or_else(|| ClientError::Incomplete {
                    api: "DescribeClientQuotas",
                    missing: format!("a type of entity that klamm knows, but {kind}"),
                })?;
            *place = Some(QuotaName::of(part.entity_name.as_deref()));
        }
        let limits = entry.values.iter();
        let limits = limits.map(|limit| (limit.key.to_string(), limit.value));
        all.insert(entity, limits.collect());
    }
    Ok(all)
}

/// Sets limits of an entity, or removes them if the value is `None`.
pub async fn alter<'a>(
    client: &Client,
    entity: &QuotaEntity,
    limits: impl Iterator<Item = (&'a str, Option<f64>)>,
) -> Result<(), ClientError> {
    let parts = entity.set_parts().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(StrBytes::from_static_str(kind))
            .with_entity_name(name.name().map(text))
    });
    let ops = limits.map(|(key, value)| {
        OpData::default()
            .with_key(text(key))
            .with_value(value.unwrap_or(0.0))
            .with_remove(value.is_none())
    });
    let entry = EntryData::default()
        .with_entity(parts.collect())
        .with_ops(ops.collect());
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let response = client.send_controller(&request).await?;
    let of = || format!("quota of {}", words(entity));
    let Some(result) = response.entries.first() else {
        return Err(ClientError::Incomplete {
            api: "AlterClientQuotas",
            missing: of(),
        });
    };
    match ErrorCode::try_from_code(result.error_code) {
        None => Ok(()),
        Some(code) => {
            let message = result.error_message.as_deref();
            Err(ClientError::refused_with(of(), code, message))
        }
    }
}
