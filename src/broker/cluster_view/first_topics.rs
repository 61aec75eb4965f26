//! The topics that a node creates at its start, unless they exist (decision 77).
//!
//! Invariant: an existing topic is never changed, and one that has existed since the start is not created again.

use std::str::FromStr;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use tokio::time::timeout;

use crate::Broker;
use klamm_base::config::def::TOPIC;
use klamm_base::topic_name::validate_topic_name;
use klamm_base::{ApiError, ErrorCode, coordinator_topics};

const POLICY: &str = "cleanup.policy";
const TIMEOUT: Duration = Duration::from_secs(10);

/// `NAME[:PARTITIONS[:REPLICAS[:CLEANUP-POLICY]]]`, as in the variable `KAFKA_CREATE_TOPICS` of Kafka's images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstTopic {
    pub name: String,
    partitions: Option<i32>,
    replicas: Option<i16>,
    cleanup_policy: Option<String>,
}

impl FromStr for FirstTopic {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut fields = text.splitn(4, ':').map(str::trim);
        let name = fields.next().unwrap_or_default();
        validate_topic_name(name).map_err(|error| error.message.unwrap_or_default().to_string())?;
        if coordinator_topics::content(name).is_some() {
            return Err(format!(
                "{name} is an internal topic, which the cluster creates itself"
            ));
        }
        let mut next = || fields.next().filter(|field| !field.is_empty());
        let (partitions, replicas) = (count(next(), "partitions")?, count(next(), "replicas")?);
        let policy = TOPIC.find(POLICY).expect("topics have this config");
        let cleanup_policy = next().map(|value| policy.check(value)).transpose();
        Ok(Self {
            name: name.to_owned(),
            partitions,
            replicas,
            cleanup_policy: cleanup_policy.map_err(|error| format!("{POLICY}: {}", error.why))?,
        })
    }
}

fn count<T: FromStr + Default + PartialOrd>(
    field: Option<&str>,
    what: &str,
) -> Result<Option<T>, String> {
    let Some(text) = field else {
        return Ok(None);
    };
    match text.parse() {
        Ok(count) if count > T::default() => Ok(Some(count)),
        _ => Err(format!(
            "{text:?} is not a number of {what}; write NAME:PARTITIONS, such as orders:3"
        )),
    }
}

impl FirstTopic {
    fn to_request(&self) -> CreatableTopic {
        let configs = self.cleanup_policy.iter().map(|policy| {
            CreatableTopicConfig::default()
                .with_name(POLICY.into())
                .with_value(Some(policy.clone().into()))
        });
        CreatableTopic::default()
            .with_name(TopicName(self.name.clone().into()))
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replicas.unwrap_or(-1))
            .with_configs(configs.collect())
    }
}

impl Broker {
    /// Tries once to create the missing ones. Returns those that are still missing, each with the reason.
    pub async fn create_first_topics(&self) -> Vec<(String, ApiError)> {
        let missing = self.missing_first_topics();
        if missing.is_empty() {
            return Vec::new();
        }
        let request = CreateTopicsRequest::default()
            .with_topics(missing.iter().map(FirstTopic::to_request).collect())
            .with_timeout_ms(TIMEOUT.as_millis() as i32);
        let creating = async {
            if !self.is_intended_cluster().await {
                let objection = self.peers.recall().objection().unwrap_or_default();
                return Err(ApiError::new(ErrorCode::PolicyViolation, objection));
            }
            let response = self.controller.create_topics(request).await?;
            self.catch_up().await;
            Ok(response.topics)
        };
        let timed_out =
            || ApiError::new(ErrorCode::RequestTimedOut, "the controller does not answer");
        let results = timeout(TIMEOUT, creating)
            .await
            .unwrap_or_else(|_| Err(timed_out()));
        let reason = |name: &str| {
            let results = results.as_ref().map_err(Clone::clone)?;
            let result = results.iter().find(|result| **result.name == *name);
            let result = result.ok_or_else(timed_out)?;
            match ErrorCode::try_from_code(result.error_code) {
                None | Some(ErrorCode::TopicAlreadyExists) => Ok(()),
                Some(code) => Err(ApiError::new(
                    code,
                    result.error_message.as_deref().unwrap_or_default(),
                )),
            }
        };
        let mut failed = Vec::new();
        self.first_topics.lock().retain(|topic| {
            let error = reason(&topic.name).err();
            let is_missing = error.is_some();
            failed.extend(error.map(|error| (topic.name.clone(), error)));
            is_missing
        });
        failed
    }

    pub(super) fn is_first_topic(&self, name: &str) -> bool {
        self.first_topics
            .lock()
            .iter()
            .any(|topic| topic.name == name)
    }

    pub fn missing_first_topics(&self) -> Vec<FirstTopic> {
        let image = self.metadata.image();
        let mut topics = self.first_topics.lock();
        topics.retain(|topic| image.topic(&topic.name).is_none());
        topics.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_numbers_are_the_defaults_of_the_cluster() {
        for (text, partitions, replicas, policy) in [
            ("orders", -1, -1, None),
            (" orders:3 ", 3, -1, None),
            ("orders::2", -1, 2, None),
            ("orders:1:1:compact", 1, 1, Some("compact")),
            ("orders:1:1:compact,delete", 1, 1, Some("compact,delete")),
        ] {
            let topic = text.parse::<FirstTopic>().unwrap().to_request();
            let config = topic.configs.first().and_then(|it| it.value.as_deref());
            assert_eq!(&**topic.name, "orders");
            assert_eq!(
                (topic.num_partitions, topic.replication_factor, config),
                (partitions, replicas, policy)
            );
        }
    }

    #[test]
    fn mistakes_are_rejected_before_the_start() {
        for text in [
            "",
            "a b",
            "a:0",
            "a:x",
            "a:1:-1",
            "a:1:1:compacted",
            "a,b",
            "__consumer_offsets",
        ] {
            assert!(text.parse::<FirstTopic>().is_err(), "{text}");
        }
    }
}
