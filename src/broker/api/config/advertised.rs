//! Checks a new value of `advertised.listeners` against the listeners of this broker, which the
//! controller does not know.

use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use klamm_base::config::check::elements_of;
use klamm_base::metadata::ResourceType;
use klamm_base::{ApiError, ErrorCode};

const KEY: &str = "advertised.listeners";

/// `values` are the keys that a request sets for a resource.
pub fn check<'a>(
    broker: &Broker,
    resource_type: i8,
    mut values: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>,
) -> Result<(), ApiError> {
    if ResourceType::from_code(resource_type) != Some(ResourceType::Broker) {
        return Ok(());
    }
    let Some((_, Some(value))) = values.find(|(name, _)| name.as_str() == KEY) else {
        return Ok(());
    };
    let elements: Vec<String> = elements_of(value).map(str::to_owned).collect();
    let new = broker.config().network.advertised_by(&elements);
    let is_alone = broker.metadata.image().brokers().len() <= 1;
    match broker.endpoints.advertised.objection(&new, is_alone) {
        None => Ok(()),
        Some(why) => {
            let message = format!("Invalid value for configuration {KEY}: {why}");
            Err(ApiError::new(ErrorCode::InvalidRequest, message))
        }
    }
}
