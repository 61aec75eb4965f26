//! What the error codes of a response say about the resources of a change. Pure.
//!
//! Invariant: a resource counts as failed only if nothing of it can have changed.

use std::collections::HashMap;

use klamm_base::ErrorCode::{self, *};
use klamm_base::audit::{Effect, Outcome, Resource};
use klamm_network::connection::kafka_name;

/// One error code in a response, with what it is about.
#[derive(Clone, Copy, Default)]
pub(in crate::api) struct Row<'a> {
    /// `None` if the row is about a part of every resource.
    pub name: Option<&'a str>,
    /// `None` if all resources of the request have the same type.
    pub kind: Option<&'static str>,
    pub partition: Option<i32>,
    pub code: i16,
}

impl<'a> Row<'a> {
    pub fn of(name: &'a str, code: i16) -> Self {
        Self {
            name: Some(name),
            code,
            ..Self::default()
        }
    }
}

fn effect_of(code: i16) -> Effect {
    match ErrorCode::try_from_code(code) {
        None => Effect::Done,
        // The change may be in a log already, and can still be committed.
        Some(
            RequestTimedOut
            | NetworkException
            | UnknownServerError
            | KafkaStorageError
            | NotEnoughReplicasAfterAppend
            | NotController
            | NotLeaderOrFollower
            | NotCoordinator
            | CoordinatorNotAvailable,
        ) => Effect::Unknown,
        Some(_) => Effect::Failed,
    }
}

pub(in crate::api) fn set(resource: &mut Resource, code: i16) {
    let name = ErrorCode::try_from_code(code).map(kafka_name);
    (resource.effect, resource.error) = (effect_of(code), name.unwrap_or_default().into());
}

pub(in crate::api) fn set_all(resources: &mut [Resource], rows: Vec<Row<'_>>) {
    let mut by_name: HashMap<Option<Box<str>>, Vec<Row<'_>>> = HashMap::new();
    for row in rows {
        // The names of resources are shortened.
        let name = row.name.map(|name| Resource::new("", name).name);
        by_name.entry(name).or_default().push(row);
    }
    by_name
        .values_mut()
        .for_each(|rows| rows.sort_by_key(|it| it.partition));
    for resource in resources {
        let rows = by_name
            .get(&Some(resource.name.clone()))
            .or(by_name.get(&None));
        let mut rows = rows.map_or(&[][..], Vec::as_slice);
        if let own @ Some(_) = resource.partition {
            rows = &rows[rows.partition_point(|it| it.partition < own)
                ..rows.partition_point(|it| it.partition <= own)];
        }
        let kind = resource.kind;
        let rows = rows
            .iter()
            .filter(|it| it.kind.is_none_or(|own| own == kind));
        let first = |effect: Effect| rows.clone().find(|it| effect_of(it.code) == effect);
        let Some(wrong) = first(Effect::Unknown).or(first(Effect::Failed)) else {
            continue;
        };
        set(resource, wrong.code);
        if first(Effect::Done).is_some() {
            resource.effect = Effect::Partial;
            if let Some(partition) = wrong.partition {
                resource.error = format!("{} in partition {partition}", resource.error).into();
            }
        }
    }
}

pub(in crate::api) fn outcome(resources: &[Resource]) -> Outcome {
    let has = |effect: Effect| resources.iter().any(|it| it.effect == effect);
    if has(Effect::Done) || has(Effect::Partial) {
        Outcome::Done
    } else if has(Effect::Unknown) {
        Outcome::Unknown
    } else {
        Outcome::Failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(mut resource: Resource, rows: &[Row<'_>]) -> (Effect, Outcome, String) {
        let resources = std::slice::from_mut(&mut resource);
        set_all(resources, rows.to_vec());
        (
            resources[0].effect,
            outcome(resources),
            resources[0].error.to_string(),
        )
    }

    #[test]
    fn error_of_one_partition_does_not_fail_the_others() {
        let row = |partition, code| Row {
            partition: Some(partition),
            ..Row::of("t", code)
        };
        let rows = [row(1, OffsetOutOfRange.code()), row(0, 0)];
        let whole = result(Resource::new("topic", "t"), &rows);
        assert_eq!(
            whole,
            (
                Effect::Partial,
                Outcome::Done,
                "OFFSET_OUT_OF_RANGE in partition 1".into()
            )
        );
        let of = |partition| Resource {
            partition: Some(partition),
            ..Resource::new("topic", "t")
        };
        assert_eq!(
            [0, 1].map(|it| result(of(it), &rows).0),
            [Effect::Done, Effect::Failed]
        );
    }

    #[test]
    fn error_of_a_group_does_not_fail_the_topic_of_that_name() {
        let row = |kind, code| Row {
            kind: Some(kind),
            ..Row::of("x", code)
        };
        let rows = [
            row("group", GroupAuthorizationFailed.code()),
            row("topic", 0),
        ];
        assert_eq!(result(Resource::new("topic", "x"), &rows).1, Outcome::Done);
        assert_eq!(
            result(Resource::new("group", "x"), &rows).1,
            Outcome::Failed
        );
    }

    #[test]
    fn result_after_a_timeout_is_unknown() {
        let rows = [
            Row::of("t", InvalidRequest.code()),
            Row::of("t", RequestTimedOut.code()),
        ];
        let expected = (
            Effect::Unknown,
            Outcome::Unknown,
            "REQUEST_TIMED_OUT".into(),
        );
        assert_eq!(result(Resource::new("topic", "t"), &rows), expected);
    }
}
