//! The checks of a broker before it forwards changed configurations to the controller
//! (`ConfigAdminManager.preprocess`), and the assembly of the response: one result per resource, in
//! request order.

use std::collections::{HashMap, HashSet};

use kafka_protocol::protocol::StrBytes;

use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::ResourceType;

/// The type and name of a resource.
pub type Key = (i8, StrBytes);
/// The error code and message for a resource.
pub type Outcome = (i16, Option<StrBytes>);

/// Builds the response of either API from the controller's. Their types are alike, but have no trait in
/// common.
macro_rules! respond {
    ($preprocessed:ident, $decided:ident, $response:ident, $result:ident) => {{
        let outcome = |it: $result| {
            let key = (it.resource_type, it.resource_name);
            (key, (it.error_code, it.error_message))
        };
        let decided = $decided.map(|it: $response| it.responses.into_iter().map(outcome).collect());
        let results = $preprocessed.reassemble(decided);
        let results = results.map(|((kind, name), (code, message))| {
            $result::default()
                .with_resource_type(kind)
                .with_resource_name(name)
                .with_error_code(code)
                .with_error_message(message)
        });
        $response::default().with_responses(results.collect())
    }};
}
pub(super) use respond;

/// The resources of a request in order, with the results of those that the controller does not
/// decide.
pub struct Preprocessed(Vec<(Key, Option<Result<(), ApiError>>)>);

impl Preprocessed {
    /// `keys` returns the changed keys of a resource, and for each whether a required value is
    /// missing. `own` applies changes that belong to this broker alone. `check` returns an error if
    /// the client may not change a resource.
    pub fn new<'a, R, K>(
        node: BrokerId,
        resources: &'a [R],
        key: impl Fn(&R) -> Key,
        keys: impl Fn(&'a R) -> K,
        check: impl Fn(ResourceType, &str) -> Result<(), ErrorCode>,
        own: impl Fn(&R) -> Option<Result<(), ApiError>>,
    ) -> Self
    where
        K: Iterator<Item = (&'a str, bool)>,
    {
        let mut times: HashMap<Key, usize> = HashMap::new();
        for resource in resources {
            *times.entry(key(resource)).or_default() += 1;
        }
        let judged = resources.iter().map(|resource| {
            let key = key(resource);
            let settled = match times[&key] {
                1 => match malformed(keys(resource)) {
                    Some(error) => Some(Err(error)),
                    None => {
                        let refused = || {
                            let kind = ResourceType::from_code(key.0)?;
                            check(kind, &key.1).err().map(ApiError::from)
                        };
                        own(resource).or_else(|| refusal(node, &key).or_else(refused).map(Err))
                    }
                },
                _ => Some(Err(invalid("Each resource must appear at most once."))),
            };
            (key, settled)
        });
        Self(judged.collect())
    }

    /// Keeps only the resources that the controller must decide. `complete` may change or reject each
    /// of them.
    pub fn retain<R>(
        &mut self,
        resources: &mut Vec<R>,
        complete: impl Fn(&mut R) -> Result<(), ApiError>,
    ) {
        let mut judged = self.0.iter_mut();
        resources.retain_mut(|resource| {
            let (_, settled) = judged.next().expect("each resource was judged");
            if settled.is_none() {
                *settled = complete(resource).err().map(Err);
            }
            settled.is_none()
        });
    }

    /// Returns the result of each resource. `decided` has the controller's results in any order, or
    /// its error for all of them.
    pub fn reassemble(
        self,
        decided: Result<HashMap<Key, Outcome>, ApiError>,
    ) -> impl Iterator<Item = (Key, Outcome)> {
        self.0.into_iter().map(move |(key, settled)| {
            let outcome = match (settled, &decided) {
                (Some(Ok(())), _) => (0, None),
                (Some(Err(error)), _) => (error.code.code(), error.text()),
                (None, Err(error)) => (error.code.code(), error.text()),
                (None, Ok(decided)) => decided
                    .get(&key)
                    .cloned()
                    .unwrap_or((ErrorCode::UnknownServerError.code(), None)),
            };
            (key, outcome)
        })
    }
}

fn malformed<'a>(keys: impl Iterator<Item = (&'a str, bool)>) -> Option<ApiError> {
    let keys: Vec<(&str, bool)> = keys.collect();
    let mut seen = HashSet::new();
    if !keys.iter().all(|(name, _)| seen.insert(name)) {
        return Some(invalid("Error due to duplicate config keys"));
    }
    let nulls: Vec<&str> = keys
        .iter()
        .filter(|(_, null)| *null)
        .map(|(name, _)| *name)
        .collect();
    (!nulls.is_empty()).then(|| {
        invalid(format!(
            "Null value not supported for : {}",
            nulls.join(", ")
        ))
    })
}

fn refusal(node: BrokerId, (resource_type, name): &Key) -> Option<ApiError> {
    match ResourceType::from_code(*resource_type) {
        Some(ResourceType::Broker) if !name.is_empty() => match name.parse::<BrokerId>() {
            Err(_) => Some(invalid(format!(
                "Node id must be an integer, but it is: {}",
                name
            ))),
            Ok(id) if id != node => Some(invalid(format!(
                "Unexpected broker id, expected {node}, but received {}",
                name
            ))),
            Ok(_) => None,
        },
        Some(
            ResourceType::Topic
            | ResourceType::Broker
            | ResourceType::Group
            | ResourceType::ClientMetrics,
        ) => None,
        _ => Some(invalid(format!("Unknown resource type {}", resource_type))),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resources by type and name, each with one key that is set.
    fn preprocessed(resources: &[(i8, &'static str)]) -> Preprocessed {
        let key = |(kind, name): &(i8, &'static str)| (*kind, StrBytes::from_static_str(name));
        Preprocessed::new(
            1,
            resources,
            key,
            |_| std::iter::once(("k", false)),
            |_, _| Ok(()),
            |_| None,
        )
    }

    fn told(outcomes: impl Iterator<Item = (Key, Outcome)>) -> Vec<(String, Option<ErrorCode>)> {
        outcomes
            .map(|((_, name), (code, _))| (name.to_string(), ErrorCode::try_from_code(code)))
            .collect()
    }

    #[test]
    fn controller_gets_only_resources_without_a_result() {
        let mut resources = vec![(2, "a"), (4, "9"), (2, "b"), (2, "b"), (4, "")];
        preprocessed(&resources.clone()).retain(&mut resources, |_| Ok(()));
        assert_eq!(resources, [(2, "a"), (4, "")]);
    }

    #[test]
    fn controller_error_is_returned_for_every_forwarded_resource() {
        let outcomes = preprocessed(&[(2, "a"), (4, "9"), (2, "b")])
            .reassemble(Err(ErrorCode::NotController.into()));
        let of = |name: &str, code| (name.to_owned(), Some(code));
        assert_eq!(
            told(outcomes),
            [
                of("a", ErrorCode::NotController),
                of("9", ErrorCode::InvalidRequest),
                of("b", ErrorCode::NotController)
            ]
        );
    }

    #[test]
    fn results_are_in_request_order() {
        let key = |name| (2, StrBytes::from_static_str(name));
        let decided = HashMap::from([
            (key("b"), (0, None)),
            (key("a"), (ErrorCode::InvalidConfig.code(), None)),
        ]);
        let outcomes = preprocessed(&[(2, "a"), (2, "b"), (2, "c")]).reassemble(Ok(decided));
        assert_eq!(
            told(outcomes),
            [
                ("a".to_owned(), Some(ErrorCode::InvalidConfig)),
                ("b".to_owned(), None),
                // A missing result of the controller is a bug and returns an error.
                ("c".to_owned(), Some(ErrorCode::UnknownServerError)),
            ]
        );
    }
}
