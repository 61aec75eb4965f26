//! Client quotas (`ClientQuotaControlManager`).

use std::collections::{BTreeMap, BTreeSet, HashSet};

use kafka_protocol::messages::alter_client_quotas_request::EntryData;
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::decision::{MAX_RECORDS_PER_USER_OP, code_and_text};
use crate::{Controller, Decision};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{QuotaEntity, QuotaLimit};
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_network::quota::{self, entity};

impl Controller {
    /// Entries of one request are independent of each other. Of an entity with several entries, none
    /// is applied; Kafka applies the first one and still reports an error.
    pub(crate) fn alter_client_quotas(
        &self,
        draft: &MetadataImage,
        request: &AlterClientQuotasRequest,
    ) -> Decision<AlterClientQuotasResponse> {
        let entities = request
            .entries
            .iter()
            .map(|entry| entity::of(&entry.entity));
        let entities: Vec<_> = entities.collect();
        let mut seen = HashSet::new();
        let valid = entities.iter().filter_map(|entity| entity.as_ref().ok());
        let repeated: BTreeSet<_> = valid.filter(|entity| !seen.insert(*entity)).collect();
        let mut records = Vec::new();
        let mut results: Vec<Result<(), ApiError>> = Vec::new();
        for (entry, entity) in request.entries.iter().zip(&entities) {
            let changes = match entity {
                Ok(entity) if repeated.contains(entity) => {
                    Err(invalid("Ignoring duplicate entity"))
                }
                Ok(entity) => changes(draft, entity, entry),
                Err(message) => Err(invalid(message)),
            };
            results.push(changes.map(|changes| records.extend(changes)));
        }
        if records.len() > MAX_RECORDS_PER_USER_OP {
            records.clear();
            results.fill(Err(ApiError::too_many_records()));
        }
        if request.validate_only {
            records.clear();
        }
        let entries = request.entries.iter().zip(&results);
        let entries = entries.map(|(entry, result)| {
            let (code, text) = code_and_text(result);
            entity::altered(entry, code, text)
        });
        let response = AlterClientQuotasResponse::default().with_entries(entries.collect());
        Decision::atomic(records, response)
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The records that change the quotas of an entity.
fn changes(
    draft: &MetadataImage,
    entity: &QuotaEntity,
    entry: &EntryData,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let mut wanted = BTreeMap::new();
    for op in &entry.ops {
        if !op.remove {
            quota::check(entity.ip.is_some(), &op.key, op.value).map_err(invalid)?;
        }
        let limit = (!op.remove).then_some(QuotaLimit(op.value));
        if wanted.insert(&*op.key, limit).is_some() {
            return Err(invalid(format!("Duplicate quota key {}", &*op.key)));
        }
    }
    let present = draft.access().quotas_of(entity);
    let present = |key: &str| present.and_then(|limits| limits.get(key).copied());
    let changed = wanted
        .into_iter()
        .filter(|(key, limit)| present(key) != *limit);
    let record = |(key, limit): (&str, _)| MetadataRecord::ClientQuota {
        entity: entity.clone(),
        key: key.into(),
        limit,
    };
    Ok(changed.map(record).collect())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_client_quotas_request::{EntityData, OpData};

    use super::*;
    use crate::testing::{World, code_and_message, text};
    use klamm_base::metadata::access::QuotaName;

    fn entry(entity: &[(&str, Option<&str>)], ops: &[(&str, Option<f64>)]) -> EntryData {
        let entity = entity.iter().map(|(kind, name)| {
            EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(name.map(text))
        });
        let ops = ops.iter().map(|(key, value)| {
            OpData::default()
                .with_key(text(key))
                .with_value(value.unwrap_or(0.0))
                .with_remove(value.is_none())
        });
        EntryData::default()
            .with_entity(entity.collect())
            .with_ops(ops.collect())
    }

    fn alter(world: &mut World, request: AlterClientQuotasRequest) -> (usize, Vec<String>) {
        let decision = world.controller.alter_client_quotas(&world.image, &request);
        let records = decision.records.len();
        let response = world.take(decision);
        let results = response.entries.iter();
        let results = results.map(|e| code_and_message(e.error_code, &e.error_message));
        (records, results.collect())
    }

    fn alter_one(world: &mut World, entry: EntryData) -> (usize, String) {
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let (records, mut results) = alter(world, request);
        (records, results.remove(0))
    }

    #[test]
    fn quotas_are_set_changed_and_removed() {
        let mut world = World::new(&[1]);
        let alice: &[(&str, Option<&str>)] = &[("user", Some("alice"))];
        let both = [
            ("producer_byte_rate", Some(100.0)),
            ("request_percentage", Some(12.5)),
        ];
        assert_eq!(alter_one(&mut world, entry(alice, &both)), (2, "0".into()));
        assert_eq!(alter_one(&mut world, entry(alice, &both)), (0, "0".into()));
        let changed = [
            ("producer_byte_rate", Some(7.0)),
            ("request_percentage", None),
        ];
        assert_eq!(
            alter_one(&mut world, entry(alice, &changed)),
            (2, "0".into())
        );
        let entity = QuotaEntity {
            user: Some(QuotaName::Named("alice".into())),
            ..QuotaEntity::default()
        };
        let limits = world.image.access().quotas_of(&entity).unwrap();
        assert_eq!(limits.len(), 1);
        assert_eq!(limits.get("producer_byte_rate"), Some(&QuotaLimit(7.0)));
        let request = AlterClientQuotasRequest::default()
            .with_entries(vec![entry(alice, &[("producer_byte_rate", None)])]);
        let dry = request.clone().with_validate_only(true);
        assert_eq!(alter(&mut world, dry), (0, vec!["0".into()]));
        assert_eq!(alter(&mut world, request), (1, vec!["0".into()]));
        assert_eq!(world.image.access().quotas().count(), 0);
    }

    #[test]
    fn invalid_entities_and_keys_get_kafkas_errors() {
        let mut world = World::new(&[1]);
        let rate = ("producer_byte_rate", Some(1.0));
        let connections = ("connection_creation_rate", Some(1.0));
        for (entity, op, message) in [
            (&[][..], rate, "Invalid empty client quota entity"),
            (
                &[("group", Some("g"))],
                rate,
                "Unhandled client quota entity type: group",
            ),
            (&[("user", Some(""))], rate, "Empty user not supported"),
            (
                &[("user", None), ("user", None)],
                rate,
                "duplicate entity entry user",
            ),
            (
                &[("user", None), ("ip", None)],
                connections,
                "Invalid quota entity combination",
            ),
            (
                &[("ip", Some("nowhere"))],
                connections,
                "nowhere is not a valid IP address.",
            ),
            (
                &[("ip", Some("::1"))],
                rate,
                "Invalid configuration key producer_byte_rate",
            ),
            (
                &[("user", None)],
                ("producer_byte_rate", Some(0.0)),
                "must be greater than 0",
            ),
        ] {
            let (records, result) = alter_one(&mut world, entry(entity, &[op]));
            assert!(
                result.starts_with("42: ") && result.contains(message),
                "{result}"
            );
            assert_eq!(records, 0);
        }
        let twice = entry(&[("user", None)], &[rate, rate]);
        assert!(
            alter_one(&mut world, twice)
                .1
                .contains("Duplicate quota key")
        );
    }

    #[test]
    fn repeated_entities_are_refused_and_others_applied() {
        let mut world = World::new(&[1]);
        let of = |name, rate| {
            entry(
                &[("client-id", name)],
                &[("consumer_byte_rate", Some(rate))],
            )
        };
        let entries = vec![of(Some("a"), 1.0), of(None, 2.0), of(Some("a"), 3.0)];
        let request = AlterClientQuotasRequest::default().with_entries(entries);
        let (records, results) = alter(&mut world, request);
        assert_eq!((records, &*results[1]), (1, "0"));
        assert!(results[0].contains("duplicate entity") && results[2] == results[0]);
    }
}
