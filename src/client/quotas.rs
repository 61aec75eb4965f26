//! Reads and changes quotas, and has the words for them.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_protocol::protocol::StrBytes;

use crate::Client;
use crate::problem::outcome;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{QuotaEntity, QuotaName};
use klamm_base::units;
use klamm_base::visible::escaped;
use klamm_network::connection::ClientError;
use klamm_network::quota::{CONNECTION_CREATION_RATE, QuotaKind};

/// The default for all names without a quota of their own.
pub const ALL: &str = "*";

/// The names of the limits in commands and files, each with Kafka's key.
pub const LIMITS: [(&str, &str); 5] = [
    ("produce", QuotaKind::Produce.key()),
    ("fetch", QuotaKind::Fetch.key()),
    ("request-time", QuotaKind::Request.key()),
    ("mutations", QuotaKind::ControllerMutation.key()),
    ("connections", CONNECTION_CREATION_RATE),
];

/// The limits of an entity by Kafka's key.
pub type Limits = BTreeMap<String, f64>;

/// Kafka's key with a new limit, or with `None` to remove it.
pub type LimitChange = (String, Option<f64>);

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

/// Returns one result for each entity, in their order.
pub async fn alter(
    client: &Client,
    changes: &[(&QuotaEntity, &[LimitChange])],
    validate_only: bool,
) -> Result<Vec<Result<(), ClientError>>, ClientError> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let entry = |(entity, limits): &(&QuotaEntity, &[LimitChange])| {
        let parts = entity.set_parts().map(|(kind, name)| {
            EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(name.name().map(text))
        });
        let ops = limits.iter().map(|(key, value)| {
            OpData::default()
                .with_key(text(key))
                .with_value(value.unwrap_or(0.0))
                .with_remove(value.is_none())
        });
        EntryData::default()
            .with_entity(parts.collect())
            .with_ops(ops.collect())
    };
    let request = AlterClientQuotasRequest::default()
        .with_entries(changes.iter().map(entry).collect())
        .with_validate_only(validate_only);
    let mut rows = HashMap::new();
    for row in client.send_controller(&request).await?.entries {
        let mut entity = QuotaEntity::default();
        for part in &row.entity {
            if let Some(place) = entity.part_mut(&part.entity_type) {
                *place = Some(QuotaName::of(part.entity_name.as_deref()));
            }
        }
        rows.insert(entity, row);
    }
    let result = |(entity, _): &(&QuotaEntity, &[LimitChange])| {
        let subject = format!("quota of {}", words(entity));
        match rows.get(*entity) {
            Some(row) => outcome(&subject, row.error_code, &row.error_message),
            None => Err(ClientError::Incomplete {
                api: "AlterClientQuotas",
                missing: subject,
            }),
        }
    };
    Ok(changes.iter().map(result).collect())
}

/// A limit in words: `produce 10 MB/s`.
pub fn limit_words(key: &str, value: f64) -> String {
    match LIMITS
        .into_iter()
        .find(|(_, known)| *known == key)
        .map(|(name, _)| name)
    {
        Some(name @ ("produce" | "fetch")) => format!("{name} {}/s", whole(value)),
        Some("request-time") => format!("request time {value} %"),
        Some(name) => format!("{name} {value}/s"),
        None => format!("{key} {value}"),
    }
}

/// Bytes in the largest unit that divides them, so that the number is the one that was set.
pub fn whole(bytes: f64) -> String {
    const UNITS: [(&str, u64); 6] = [
        ("GiB", 1 << 30),
        ("GB", 1_000_000_000),
        ("MiB", 1 << 20),
        ("MB", 1_000_000),
        ("KiB", 1 << 10),
        ("kB", 1_000),
    ];
    let bytes = bytes as u64;
    let divides = |(_, unit): &&(&str, u64)| bytes > 0 && bytes.is_multiple_of(*unit);
    match UNITS.iter().find(divides) {
        Some((name, unit)) => format!("{} {name}", bytes / unit),
        None => format!("{bytes} B"),
    }
}

pub fn bytes(text: &str) -> Result<f64, String> {
    let text = text.strip_suffix("/s").unwrap_or(text);
    units::size(text).map(|bytes| bytes as f64)
}

pub fn percent(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('%').trim();
    number
        .parse()
        .map_err(|_| "expected a number such as 50; 200 is the time of two CPU cores".into())
}

/// A name without a type: ACLs call the same user `User:alice`.
pub fn user(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:").unwrap_or(text) {
        "" => Err("expected the name of a user, such as alice".into()),
        name => Ok(name.to_owned()),
    }
}

pub fn ip(text: &str) -> Result<String, String> {
    match text == ALL || text.parse::<IpAddr>().is_ok() {
        true => Ok(text.to_owned()),
        false => Err("expected an address such as 10.0.0.7, or '*'".into()),
    }
}

/// A name as the arguments have it. `None` if the part is not set.
pub fn argument(part: &Option<QuotaName>) -> Option<&str> {
    part.as_ref().map(|name| name.name().unwrap_or(ALL))
}

/// `user alice with client id app`.
pub fn words(entity: &QuotaEntity) -> String {
    let part = |part: &Option<QuotaName>, one: &str, every: &str| match part {
        None => None,
        Some(QuotaName::Named(name)) => Some(format!("{one} {}", escaped(name))),
        Some(QuotaName::Default) => Some(format!("every other {every}")),
    };
    let parts = [
        part(&entity.user, "user", "user"),
        part(&entity.client_id, "client id", "client id"),
        part(&entity.ip, "address", "address"),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    parts.join(" with ")
}
