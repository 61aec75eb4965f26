//! The entities of quotas in AlterClientQuotas. Pure.

use std::net::IpAddr;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData};
use kafka_protocol::messages::alter_client_quotas_response as response;
use kafka_protocol::protocol::StrBytes;

use klamm_base::metadata::access::{QuotaEntity, QuotaName};

/// Reads and checks an entity.
///
/// # Errors
/// The message for the client.
pub fn of(parts: &[EntityData]) -> Result<QuotaEntity, String> {
    let mut entity = QuotaEntity::default();
    for part in parts {
        let (kind, name) = (&*part.entity_type, part.entity_name.as_deref());
        let Some(place) = entity.part_mut(kind) else {
            return Err(format!("Unhandled client quota entity type: {kind}"));
        };
        if place.is_some() {
            return Err(format!(
                "Invalid client quota entity, duplicate entity entry {kind}"
            ));
        }
        if name == Some("") {
            return Err(format!("Empty {kind} not supported"));
        }
        *place = Some(QuotaName::of(name));
    }
    match &entity.ip {
        _ if parts.is_empty() => Err("Invalid empty client quota entity".into()),
        Some(_) if entity.user.is_some() || entity.client_id.is_some() => Err(
            "Invalid quota entity combination, IP entity should not be combined with User or ClientId"
                .into(),
        ),
        // Kafka also looks up host names.
        Some(QuotaName::Named(ip)) if ip.parse::<IpAddr>().is_err() => {
            Err(format!("{ip} is not a valid IP address."))
        }
        _ => Ok(entity),
    }
}

/// The response to an entry of the request.
pub fn altered(
    entry: &EntryData,
    error_code: i16,
    error_message: Option<StrBytes>,
) -> response::EntryData {
    let entity = entry.entity.iter().map(|part| {
        response::EntityData::default()
            .with_entity_type(part.entity_type.clone())
            .with_entity_name(part.entity_name.clone())
    });
    response::EntryData::default()
        .with_error_code(error_code)
        .with_error_message(error_message)
        .with_entity(entity.collect())
}
