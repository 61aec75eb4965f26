//! DescribeClientQuotas v0–1: the quotas that match a filter (KIP-546).
//!
//! - v1: flexible

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{AccessImage, QuotaEntity, QuotaLimits, QuotaName};

pub fn handle(
    cx: &Context,
    request: DescribeClientQuotasRequest,
) -> Reply<DescribeClientQuotasResponse> {
    if let Err(code) = cx.check_api() {
        return Reply::Now(refused(&code.into()));
    }
    let image = cx.broker().metadata.image();
    Reply::Now(match describe(image.access(), &request) {
        Ok(entries) => DescribeClientQuotasResponse::default().with_entries(Some(entries)),
        Err(error) => refused(&error),
    })
}

/// `DescribeClientQuotasRequest.getErrorResponse`.
fn refused(error: &ApiError) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse::default()
        .with_error_code(error.code.code())
        .with_error_message(error.text())
        .with_entries(None)
}

/// Which names of one part of an entity match.
enum Wanted {
    Name(QuotaName),
    Any,
}

fn describe(
    access: &AccessImage,
    request: &DescribeClientQuotasRequest,
) -> Result<Vec<EntryData>, ApiError> {
    let mut filter = BTreeMap::new();
    for component in &request.components {
        let kind = &*component.entity_type;
        if kind.is_empty() {
            return Err(invalid("Invalid empty entity type."));
        }
        if filter.contains_key(kind) {
            return Err(invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            )));
        }
        let Some(kind) = QuotaEntity::TYPES.into_iter().find(|known| *known == kind) else {
            let message = format!("Unsupported entity type {kind}");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        };
        filter.insert(kind, wanted(component)?);
    }
    if filter.contains_key("ip") && filter.len() > 1 {
        return Err(invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.",
        ));
    }
    let matches = |entity: &QuotaEntity| {
        let set: BTreeMap<_, _> = entity.set_parts().collect();
        let has = |(kind, wanted): (&&str, &Wanted)| match (set.get(kind), wanted) {
            (Some(name), Wanted::Name(wanted)) => *name == wanted,
            (Some(_), Wanted::Any) => true,
            (None, _) => false,
        };
        (!request.strict || set.len() == filter.len()) && filter.iter().all(has)
    };
    let matching = access.quotas().filter(|(entity, _)| matches(entity));
    Ok(matching
        .map(|(entity, limits)| entry(entity, limits))
        .collect())
}

fn wanted(component: &ComponentData) -> Result<Wanted, ApiError> {
    let without_name = |name: &str, wanted| match component._match {
        None => Ok(wanted),
        Some(_) => Err(invalid(format!(
            "Request specified {name}, but also specified a match string."
        ))),
    };
    match component.match_type {
        0 if component._match.is_none() => Err(invalid(
            "Request specified MATCH_TYPE_EXACT, but set match string to null.",
        )),
        0 => Ok(Wanted::Name(QuotaName::of(component._match.as_deref()))),
        1 => without_name("MATCH_TYPE_DEFAULT", Wanted::Name(QuotaName::Default)),
        2 => without_name("MATCH_TYPE_SPECIFIED", Wanted::Any),
        other => Err(invalid(format!("Unknown match type {other}"))),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn entry(entity: &QuotaEntity, limits: &QuotaLimits) -> EntryData {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let parts = entity.set_parts().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(StrBytes::from_static_str(kind))
            .with_entity_name(name.name().map(text))
    });
    let values = limits
        .iter()
        .map(|(key, limit)| ValueData::default().with_key(text(key)).with_value(limit.0));
    EntryData::default()
        .with_entity(parts.collect())
        .with_values(values.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::metadata::access::QuotaLimit;
    use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};

    fn image() -> MetadataImage {
        let name = |name: &str| match name {
            "" => None,
            "*" => Some(QuotaName::Default),
            name => Some(QuotaName::Named(name.into())),
        };
        let entities = [
            ("alice", "", ""),
            ("alice", "app", ""),
            ("*", "", ""),
            ("", "", "::1"),
        ];
        let records = entities.map(|(user, client_id, ip)| MetadataRecord::ClientQuota {
            entity: QuotaEntity {
                user: name(user),
                client_id: name(client_id),
                ip: name(ip),
            },
            key: "producer_byte_rate".into(),
            limit: Some(QuotaLimit(7.0)),
        });
        let mut image = MetadataImage::default();
        for record in records {
            image
                .replay(&record, &mut MetadataDelta::default())
                .unwrap();
        }
        image
    }

    fn component(kind: &str, match_type: i8, name: Option<&str>) -> ComponentData {
        ComponentData::default()
            .with_entity_type(StrBytes::from_string(kind.to_owned()))
            .with_match_type(match_type)
            .with_match(name.map(|name| StrBytes::from_string(name.to_owned())))
    }

    fn found(strict: bool, components: Vec<ComponentData>) -> Result<usize, ApiError> {
        let request = DescribeClientQuotasRequest::default()
            .with_strict(strict)
            .with_components(components);
        describe(image().access(), &request).map(|entries| entries.len())
    }

    #[test]
    fn filter_selects_entities() {
        let alice = || component("user", 0, Some("alice"));
        for (strict, components, count) in [
            (false, vec![], 4),
            (true, vec![], 0),
            (false, vec![alice()], 2),
            (true, vec![alice()], 1),
            (true, vec![alice(), component("client-id", 2, None)], 1),
            (false, vec![component("user", 1, None)], 1),
            (false, vec![component("user", 2, None)], 3),
            (false, vec![component("ip", 2, None)], 1),
        ] {
            assert_eq!(
                found(strict, components.clone()),
                Ok(count),
                "{components:?}"
            );
        }
    }

    #[test]
    fn invalid_filters_get_kafkas_errors() {
        let user = || component("user", 2, None);
        for (components, code) in [
            (vec![component("", 2, None)], ErrorCode::InvalidRequest),
            (
                vec![component("group", 2, None)],
                ErrorCode::UnsupportedVersion,
            ),
            (vec![user(), user()], ErrorCode::InvalidRequest),
            (
                vec![user(), component("ip", 2, None)],
                ErrorCode::InvalidRequest,
            ),
            (vec![component("user", 0, None)], ErrorCode::InvalidRequest),
            (
                vec![component("user", 1, Some("x"))],
                ErrorCode::InvalidRequest,
            ),
            (vec![component("user", 3, None)], ErrorCode::InvalidRequest),
        ] {
            let error = found(false, components.clone()).expect_err("invalid");
            assert_eq!(error.code, code, "{components:?}");
        }
    }
}
